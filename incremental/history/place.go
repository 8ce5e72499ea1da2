package history

import (
	"context"
	"slices"
)

// Place is the log of a repository, wherever it is. Several goroutines may use it at once. Its construction does no
// I/O.
//
// An operation fails when the place cannot be reached, read or understood. Such an error is never "nothing is
// there": only an error that is fs.ErrNotExist says so, and only when the place itself was found.
type Place interface {
	// Read returns the bytes of an entry. The error is fs.ErrNotExist when the log has no entry of that name. It
	// refuses what is no regular file, and what is larger than MaxEntry.
	Read(ctx context.Context, name Name) ([]byte, error)
	// Create creates an entry, whole and durable, if nothing has its name: of all who create one name with different
	// bytes, exactly one succeeds. The error is fs.ErrExist when the name has other bytes, which are not changed.
	// After any other error the name may have been created or not: the line broke, or the answer was lost.
	Create(ctx context.Context, name Name, content []byte) error
	// List returns the names of all entries, in their order, and what retention has removed. It is asked at the first
	// contact only, and when two logs are found to differ.
	List(ctx context.Context) (Listing, error)
	// Hole reports whether the log may lack entries right behind that one and have later ones.
	Hole(ctx context.Context, name Name) (bool, error)
	// String returns the name of the repository for people: an absolute path or a URL.
	String() string
}

// Listing is what a log holds.
type Listing struct {
	Entries []Name
	Pruned  []Range // removed by retention; those of Log.Listing are in their order and do not touch each other
}

// joined sorts ranges and joins those that overlap or follow each other.
func joined(ranges []Range) []Range {
	slices.SortFunc(ranges, func(a, b Range) int { return a.First.Compare(b.First) })
	var all []Range
	for _, r := range ranges {
		n := len(all)
		switch {
		case r.First.Epoch != r.Last.Epoch || r.First.Compare(r.Last) > 0: // nobody writes it
		case n > 0 && r.First.Compare(all[n-1].Last.Next()) <= 0:
			if r.Last.Compare(all[n-1].Last) > 0 {
				all[n-1].Last = r.Last
			}
		default:
			all = append(all, r)
		}
	}
	return all
}

// from returns the ranges that end at an entry or behind it.
func (l Listing) from(n Name) []Range {
	i, _ := slices.BinarySearchFunc(l.Pruned, n, func(r Range, n Name) int { return r.Last.Compare(n) })
	return l.Pruned[i:]
}

// Removed reports whether retention has removed an entry, or is about to.
func (l Listing) Removed(n Name) bool {
	rest := l.from(n)
	return len(rest) > 0 && rest[0].Has(n)
}

// Range is some consecutive entries of one epoch, both ends included.
type Range struct{ First, Last Name }

// Has reports whether the entry is in the range.
func (r Range) Has(n Name) bool { return r.First.Compare(n) <= 0 && n.Compare(r.Last) <= 0 }

// String returns the form in which pruned/ names a range.
func (r Range) String() string { return r.First.String() + "_" + r.Last.String() }
