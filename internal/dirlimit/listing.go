package dirlimit

import (
	"cmp"
	"io/fs"
	"os"
	"slices"
)

// Listing collects the entries of a local directory. A regular file of the history takes 32 bytes in the result, a
// third of what the entry of package os does.
type Listing struct {
	Dir string // its path

	pattern string // of the packed names
	shapes  map[string]*shape
	packed  [][]packedFile // in pieces: a slice that grows would take twice the memory
	count   int
	others  []fs.DirEntry
}

// shape is what many names have in common: all but their digits.
type shape struct{ dir, pattern, suffix string }

type packedFile struct {
	digits uint64
	*shape
}

const maxShapes = 64

// Add adds entries.
func (l *Listing) Add(entries []fs.DirEntry) {
	piece := make([]packedFile, 0, len(entries))
	for _, e := range entries {
		if f, ok := l.pack(e); ok {
			piece = append(piece, f)
		} else {
			l.others = append(l.others, e)
		}
	}
	l.packed, l.count = append(l.packed, piece), l.count+len(piece)
}

func (l *Listing) pack(e fs.DirEntry) (f packedFile, ok bool) {
	name := e.Name()
	if l.pattern == "" { // digits order only the names of one pattern
		l.pattern, l.shapes = patternOf(name), map[string]*shape{}
	}
	if l.pattern == "" || !begins(name, l.pattern) || !e.Type().IsRegular() {
		return f, false
	}
	suffix := name[len(l.pattern):]
	if f.shape = l.shapes[suffix]; f.shape == nil {
		if len(l.shapes) == maxShapes {
			return f, false
		}
		f.shape = &shape{l.Dir, l.pattern, suffix}
		l.shapes[suffix] = f.shape
	}
	for i := range len(l.pattern) {
		if l.pattern[i] == '0' {
			f.digits = 10*f.digits + uint64(name[i]-'0')
		}
	}
	return f, true
}

// Sorted returns the entries in the order of their names.
func (l *Listing) Sorted() []fs.DirEntry {
	files := make([]*packedFile, 0, l.count)
	for _, piece := range l.packed {
		for i := range piece {
			files = append(files, &piece[i])
		}
	}
	slices.SortFunc(files, func(a, b *packedFile) int {
		if a.digits != b.digits {
			return cmp.Compare(a.digits, b.digits)
		}
		return cmp.Compare(a.suffix, b.suffix)
	})
	slices.SortFunc(l.others, func(a, b fs.DirEntry) int { return cmp.Compare(a.Name(), b.Name()) })
	all, others := make([]fs.DirEntry, 0, len(files)+len(l.others)), l.others
	for len(files) > 0 {
		n := len(files)
		if len(others) > 0 {
			n, _ = slices.BinarySearchFunc(files, others[0].Name(),
				func(f *packedFile, name string) int { return cmp.Compare(f.Name(), name) })
		}
		for _, f := range files[:n] {
			all = append(all, f)
		}
		if files = files[n:]; len(files) > 0 {
			all, others = append(all, others[0]), others[1:]
		}
	}
	return append(all, others...)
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
