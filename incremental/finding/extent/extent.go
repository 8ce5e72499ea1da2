// Package extent describes the damage in a copy: which files it affects, and which check shows whether it has gone.
// A finding stores an Extent, and an error can carry one to the command that records it.
package extent

import (
	"errors"
	"io/fs"
	"slices"
	"strings"

	"zodbrepl/internal/fault"
)

// Check is a way to examine a file. Each check shows all damage that the lower ones show. The numbers are stored.
type Check int

// The checks.
const (
	Size    Check = 1 // the name and the size
	Header  Check = 2 // what writer.key can read: of a delta or a blob, only the header
	Hash    Check = 3 // all bytes
	Content Check = 4 // what only verify does, such as comparing an increment with those before it
)

const (
	maxBytes = 24 << 10 // of the names: enough for some hundred files
	maxName  = 256
)

// Extent is a set of lost or damaged files, by their paths in a copy. The zero value is no damage.
type Extent struct {
	// Needs is the check that shows the damage of the named files.
	Needs Check
	// Unnamed, unless it is 0, is the check of the whole copy that shows whether further files are affected.
	Unnamed Check

	names string // sorted lines; a slice would make the type incomparable
}

// Of returns the extent of some files. If they are too many, it names only the first ones.
func Of(needs Check, names ...string) Extent {
	if len(names) == 0 {
		return Extent{}
	}
	sorted := slices.Compact(slices.Sorted(slices.Values(names)))
	e := Extent{Needs: needs, names: strings.Join(sorted, "\n")}
	if len(e.names) > maxBytes {
		end := max(strings.LastIndexByte(e.names[:maxBytes], '\n'), 0)
		e.names = e.names[:end]
		e.Unnamed = needs
	}
	return e
}

// CheckFor returns the check that shows the damage of an error, for a reader of all bytes.
func CheckFor(damage error) Check {
	isMissing := errors.Is(damage, fault.Gap) || errors.Is(damage, fs.ErrNotExist)
	if isMissing && !errors.Is(damage, fault.Corrupt) {
		return Size
	}
	return Hash
}

// Names returns the sorted names.
func (e Extent) Names() []string {
	if e.names == "" {
		return nil
	}
	return strings.Split(e.names, "\n")
}

// IsZero reports whether no damage is left.
func (e Extent) IsZero() bool { return e.names == "" && e.Unnamed == 0 }

// IsFull reports whether the extent may have no room for another name.
func (e Extent) IsFull() bool { return len(e.names) > maxBytes-maxName }

// NamesAll reports whether e names every file that other names, of which there must be some.
func (e Extent) NamesAll(other Extent) bool {
	names := e.Names()
	isNew := func(name string) bool {
		_, has := slices.BinarySearch(names, name)
		return !has
	}
	return other.names != "" && !slices.ContainsFunc(other.Names(), isNew)
}

// Partial returns the extent for a command that has not examined the rest of the copy.
func (e Extent) Partial() Extent {
	e.Unnamed = max(e.Unnamed, Size)
	return e
}

// With returns the union of two extents.
func (e Extent) With(other Extent) Extent {
	union := Of(max(e.Needs, other.Needs), append(e.Names(), other.Names()...)...)
	union.Unnamed = max(union.Unnamed, e.Unnamed, other.Unnamed)
	return union
}

// Without returns the extent without the named files that are good or gone.
func (e Extent) Without(isSettled func(name string) bool) Extent {
	left := Of(e.Needs, slices.DeleteFunc(e.Names(), isSettled)...)
	left.Unnamed = e.Unnamed
	return left
}

type marked struct {
	error
	extent Extent
}

func (m marked) Unwrap() error { return m.error }

// Mark returns an error that also has the extent of its damage, in place of any earlier one.
func Mark(damage error, e Extent) error {
	if m, ok := damage.(marked); ok { //nolint:errorlint // only a mark that would be hidden is dropped
		damage = m.error
	}
	return marked{damage, e}
}

// MarkFile is Mark for the damage of one file, and for that of its cause.
func MarkFile(damage error, name string) error {
	cause, _ := In(damage)
	return Mark(damage, cause.With(Of(CheckFor(damage), name)))
}

// In returns the extent of Mark, and whether the error has one.
func In(damage error) (Extent, bool) {
	m, ok := errors.AsType[marked](damage)
	return m.extent, ok
}
