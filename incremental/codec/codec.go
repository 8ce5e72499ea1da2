// Package codec stores an increment's raw bytes: as they are, in gzip members that repozo reads, or in zstd frames.
//
// Promises:
//
//   - A damaged gzip or zstd form is an error, and so is one that is cut within a member or frame. None cannot notice
//     damage, nor gzip a cut between two members: the caller compares size and hash.
//   - Memory is bounded by the number of jobs, and never depends on a size that the stored form claims.
//   - Encoding uses all cores, and so does decoding what this package wrote. Gzip of other programs is decoded on one.
//     No goroutine is left after Close.
//   - Gzip output is an ordinary gzip file: any gzip reader decodes it.
//
// The package works on readers and writers and leaves no files, so a crash leaves nothing of its own.
package codec

import (
	"fmt"
	"io"
	"runtime"

	"zodbrepl/internal/fault"
	"zodbrepl/internal/streams"
)

// Codec is a stored form of an increment's raw bytes. Codecs hold no state. Several goroutines may use one.
type Codec interface {
	// Name is what manifests and the command line call it.
	Name() string
	// Suffix is appended to ".fs" or ".deltafs" in file names.
	Suffix() string
	// Levels returns the range of levels, from the fastest to the smallest, and the default; zeros when there are
	// none.
	Levels() (first, last, usual int)
	// NewWriter encodes what is written to it into w. Close flushes; w stays open.
	NewWriter(w io.Writer, e Effort) io.WriteCloser
	// NewReader decodes r with so many jobs, 0 for as many as there are cores. A stored form that is cut or damaged
	// is an error, and memory does not depend on what it claims. r is read by the goroutine that reads the result,
	// which must be closed; no goroutine is left then.
	NewReader(r io.Reader, jobs int) (Reader, error)
}

// Reader returns the raw bytes of a stored form.
type Reader interface {
	io.ReadCloser
	// Piece returns the raw bytes that one of the jobs has decoded, valid until the next call, and the hashes that
	// streams.Tree.Add takes with them. It returns nil when the rest, or the error, can only be read. Whoever has read
	// a part of a piece does not get the remainder.
	Piece() ([]byte, []streams.Sum)
}

// Effort bounds the work of encoding. The zero value is the codec's default level on all cores.
type Effort struct {
	Level int // one of the codec's; 0: its default
	Jobs  int // pieces that are encoded at once; 0: as many as there are cores
}

// Jobs returns the number of pieces to work on at once: asked, or the number of cores if asked is 0 or less, and at
// most most, which bounds memory.
func Jobs(asked, most int) int {
	if asked <= 0 {
		asked = runtime.GOMAXPROCS(0)
	}
	return min(asked, most)
}

// All lists every codec. The first is the default.
var All = []Codec{Gzip{}, None{}, Zstd{}}

// ByName returns the codec of that name, or the default for "". An unknown name is an error that lists the known ones.
func ByName(name string) (Codec, error) {
	if name == "" {
		return All[0], nil
	}
	var names []string
	for _, c := range All {
		if c.Name() == name {
			return c, nil
		}
		names = append(names, c.Name())
	}
	return nil, fmt.Errorf("unknown codec %q; the codecs are %v", name, names)
}

// CheckLevel returns a usage error if c does not have that level. Level 0 is the default of every codec.
func CheckLevel(c Codec, level int) error {
	first, last, usual := c.Levels()
	switch {
	case level == 0 || first <= level && level <= last:
		return nil
	case last == 0:
		return fault.New(fault.Usage, "level %d: the codec %s has no levels", level, c.Name()).
			Keeping("nothing was done").Remedy("omit the level")
	}
	return fault.New(fault.Usage, "level %d: the codec %s has the levels %d (fastest) to %d (smallest), by default %d",
		level, c.Name(), first, last, usual).
		Keeping("nothing was done").Remedy("give a level in this range, or omit the level")
}

// Family is a set of codecs that may be mixed in one repository. repozo reads the codecs of its own family and ignores
// the others, so a chain of both would be two chains.
type Family string

const (
	RepozoFamily Family = "repozo"
	ZstdFamily   Family = "zstd"
)

// FamilyOf returns the family of c.
func FamilyOf(c Codec) Family {
	if c.Name() == (Zstd{}).Name() {
		return ZstdFamily
	}
	return RepozoFamily
}

// None stores the raw bytes.
type None struct{}

func (None) Name() string            { return "none" }
func (None) Suffix() string          { return "" }
func (None) Levels() (int, int, int) { return 0, 0, 0 }

func (None) NewWriter(w io.Writer, _ Effort) io.WriteCloser { return nopCloser{w} }
func (None) NewReader(r io.Reader, _ int) (Reader, error)   { return unpacked{r}, nil }

// unpacked has no pieces.
type unpacked struct{ io.Reader }

func (unpacked) Close() error                   { return nil }
func (unpacked) Piece() ([]byte, []streams.Sum) { return nil, nil }

type nopCloser struct{ io.Writer }

func (nopCloser) Close() error { return nil }
