package dirlimit

import (
	"cmp"
	"io/fs"
	"os"
	"slices"
	"sort"
)

// Listing collects the entries of a local directory. A regular file of the history takes 32 bytes in the result, a
// third of what the entry of package os does.
type Listing struct {
	Dir string // its path

	pattern  string   // of the packed names: digits order only the names of one pattern
	suffixes []string // of them
	keys     []uint64 // the digits of each, and the index of its suffix
	others   []fs.DirEntry
}

const suffixBits = 6

// shape is what many names have in common: all but their digits.
type shape struct{ dir, pattern, suffix string }

type packedFile struct {
	digits uint64
	*shape
}

// Add adds entries.
func (l *Listing) Add(entries []fs.DirEntry) {
	for _, e := range entries {
		if key, ok := l.pack(e); ok {
			l.keys = append(l.keys, key)
		} else {
			l.others = append(l.others, e)
		}
	}
}

func (l *Listing) pack(e fs.DirEntry) (digits uint64, ok bool) {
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

// Sorted returns the entries in the order of their names. Call it once.
func (l *Listing) Sorted() []fs.DirEntry {
	const mask = 1<<suffixBits - 1
	shapes, ranks := make([]shape, len(l.suffixes)), make([]uint64, len(l.suffixes))
	for rank, suffix := range slices.Sorted(slices.Values(l.suffixes)) {
		shapes[rank], ranks[slices.Index(l.suffixes, suffix)] = shape{l.Dir, l.pattern, suffix}, uint64(rank)
	}
	for i, key := range l.keys {
		l.keys[i] = key&^mask | ranks[key&mask]
	}
	slices.Sort(l.keys)
	files := make([]packedFile, len(l.keys))
	for i, key := range l.keys {
		files[i] = packedFile{key >> suffixBits, &shapes[key&mask]}
	}
	l.keys = nil
	slices.SortFunc(l.others, func(a, b fs.DirEntry) int { return cmp.Compare(a.Name(), b.Name()) })
	all, others := make([]fs.DirEntry, 0, len(files)+len(l.others)), l.others
	for len(files) > 0 {
		n := len(files)
		if len(others) > 0 {
			n = sort.Search(n, func(i int) bool { return files[i].Name() > others[0].Name() })
		}
		for i := range n {
			all = append(all, &files[i])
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
