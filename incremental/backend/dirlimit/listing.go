package dirlimit

import (
	"cmp"
	"io/fs"
	"iter"
	"os"
	"slices"
	"sort"
	"strings"
)

// Listing holds the entries of a directory. A regular file of the history takes 8 bytes, and 32 as an fs.DirEntry: a
// third of what one of package os does. Add all entries, then call Sort.
type Listing struct {
	Dir string // its path, for Info

	pattern  string   // of the packed names: digits order only the names of one pattern
	suffixes []string // of them
	keys     []uint64 // the digits of each, and the index of its suffix
	others   []fs.DirEntry

	shapes []shape // by the index of the suffix
	places []int   // of the others among all entries
}

const (
	suffixBits = 6
	suffixMask = 1<<suffixBits - 1
)

// shape is what many names have in common: all but their digits.
type shape struct{ dir, pattern, suffix string }

type packedFile struct {
	digits uint64
	*shape
}

// Add adds entries.
func (l *Listing) Add(entries []fs.DirEntry) {
	l.keys = slices.Grow(l.keys, len(entries))
	for _, e := range entries {
		if key, ok := l.pack(e); ok {
			l.keys = append(l.keys, key)
		} else {
			l.others = append(l.others, e)
		}
	}
}

func (l *Listing) pack(e fs.DirEntry) (digits uint64, ok bool) {
	if f, ok := e.(*packedFile); ok && f.pattern == l.pattern { // its name need not be spelled out
		if suffix := slices.Index(l.suffixes, f.suffix); suffix >= 0 {
			return f.digits<<suffixBits | uint64(suffix), true
		}
	}
	name := e.Name()
	if l.pattern == "" {
		l.pattern = patternOf(name)
	}
	if l.pattern == "" || !begins(name, l.pattern) || !e.Type().IsRegular() {
		return 0, false
	}
	suffix := slices.Index(l.suffixes, name[len(l.pattern):])
	if suffix < 0 {
		if suffix = len(l.suffixes); suffix == 1<<suffixBits {
			return 0, false
		}
		l.suffixes = append(l.suffixes, name[len(l.pattern):])
	}
	for i := range len(l.pattern) {
		if l.pattern[i] == '0' {
			digits = 10*digits + uint64(name[i]-'0')
		}
	}
	return digits<<suffixBits | uint64(suffix), true
}

// Sort puts the entries in the order of their names, and returns l.
func (l *Listing) Sort() *Listing {
	ranks := make([]uint64, len(l.suffixes))
	for rank, suffix := range slices.Sorted(slices.Values(l.suffixes)) {
		l.shapes = append(l.shapes, shape{l.Dir, l.pattern, suffix})
		ranks[slices.Index(l.suffixes, suffix)] = uint64(rank)
	}
	for i, key := range l.keys {
		l.keys[i] = key&^suffixMask | ranks[key&suffixMask]
	}
	slices.Sort(l.keys)
	slices.SortFunc(l.others, func(a, b fs.DirEntry) int { return cmp.Compare(a.Name(), b.Name()) })
	for n, other := range l.others {
		isLater := func(i int) bool { return new(l.file(i)).Name() > other.Name() }
		l.places = append(l.places, n+sort.Search(len(l.keys), isLater))
	}
	return l
}

func (l *Listing) file(key int) packedFile {
	return packedFile{l.keys[key] >> suffixBits, &l.shapes[l.keys[key]&suffixMask]}
}

// Len returns the number of entries.
func (l *Listing) Len() int { return len(l.keys) + len(l.others) }

// Name returns that of an entry.
func (l *Listing) Name(i int) string {
	others, isOther := slices.BinarySearch(l.places, i)
	if isOther {
		return l.others[others].Name()
	}
	f := l.file(i - others)
	return f.Name()
}

// Search returns the index of the first entry whose name is not before a text.
func (l *Listing) Search(text string) int {
	return sort.Search(l.Len(), func(i int) bool { return l.Name(i) >= text })
}

// Has reports whether an entry has a name.
func (l *Listing) Has(name string) bool {
	i := l.Search(name)
	return i < l.Len() && l.Name(i) == name
}

// Names yields those of the entries from an index up to another.
func (l *Listing) Names(from, to int) iter.Seq[string] {
	return func(yield func(string) bool) {
		for i := from; i < to && yield(l.Name(i)); i++ {
		}
	}
}

// WithSuffix returns the sorted names that end with an extension, such as ".dat". It spells out no others.
func (l *Listing) WithSuffix(ext string) (names []string) {
	var has [1 << suffixBits]bool
	for i, s := range l.shapes {
		has[i] = strings.HasSuffix(s.pattern+s.suffix, ext)
	}
	for i, key := range l.keys {
		if has[key&suffixMask] {
			names = append(names, new(l.file(i)).Name())
		}
	}
	for _, e := range l.others {
		if strings.HasSuffix(e.Name(), ext) {
			names = append(names, e.Name())
		}
	}
	slices.Sort(names)
	return names
}

// Entries returns those from an index up to another.
func (l *Listing) Entries(from, to int) []fs.DirEntry {
	others, _ := slices.BinarySearch(l.places, from)
	all, files := make([]fs.DirEntry, to-from), make([]packedFile, 0, min(to-from, len(l.keys)))
	for i := range all {
		if others < len(l.places) && l.places[others] == from+i {
			all[i], others = l.others[others], others+1
		} else {
			files = append(files, l.file(from+i-others))
			all[i] = &files[len(files)-1]
		}
	}
	return all
}

func (f *packedFile) Name() string {
	name := append(append(make([]byte, 0, 48), f.pattern...), f.suffix...)
	for i, rest := len(f.pattern)-1, f.digits; rest > 0; i-- {
		if name[i] == '0' {
			name[i], rest = '0'+byte(rest%10), rest/10
		}
	}
	return string(name)
}

func (f *packedFile) IsDir() bool                { return false }
func (f *packedFile) Type() fs.FileMode          { return 0 }
func (f *packedFile) Info() (fs.FileInfo, error) { return os.Lstat(f.dir + "/" + f.Name()) }

// namedFile is an entry of a local directory. It takes half of what one of package os does.
type namedFile struct {
	name string
	dir  *string
	mode fs.FileMode
}

// Slim replaces entries of a local directory by ones that take less memory, unless a Listing packs them anyway.
func Slim(dir string, entries []fs.DirEntry) []fs.DirEntry {
	for i, e := range entries {
		if !IsOfHistory(e.Name()) {
			entries[i] = &namedFile{e.Name(), &dir, e.Type()}
		}
	}
	return entries
}

func (f *namedFile) Name() string               { return f.name }
func (f *namedFile) IsDir() bool                { return f.mode.IsDir() }
func (f *namedFile) Type() fs.FileMode          { return f.mode }
func (f *namedFile) Info() (fs.FileInfo, error) { return os.Lstat(*f.dir + "/" + f.name) }

// Detached returns an entry that does not keep the rest of its listing in memory.
func Detached(e fs.DirEntry) fs.DirEntry {
	if f, ok := e.(*packedFile); ok {
		return new(*f)
	}
	return e
}
