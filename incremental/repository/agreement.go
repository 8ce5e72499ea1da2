package repository

import (
	"context"
	"crypto/md5"
	"errors"
	"fmt"
	"io"

	"zodbrepl/filestorage"
	"zodbrepl/incremental/backend"
	"zodbrepl/internal/streams"
)

// Comparison is the input of Agree. Data and Chain are required.
type Comparison struct {
	Data  *filestorage.File
	End   int64 // end of the committed part of Data, in bytes
	Chain Ends
	// Raw writes the raw bytes of the increment that ends at next. Optional.
	Raw func(ctx context.Context, next Boundary, w io.Writer) error
}

// Ends are the boundaries at which the increments of a chain end, the oldest first. Each is read only when it is
// asked for.
type Ends struct {
	Len int
	At  func(i int) (Boundary, error)
}

// Agreement is the result of Agree.
type Agreement struct {
	// Held is the newest boundary of the chain that Data.fs has, Next the one that follows it in the chain. Either
	// is zero when there is none. Short of malice, an end hash proves the bytes before it, so Agree does not read
	// them.
	Held, Next Boundary
	// Same is the position up to which both have the same bytes. It exceeds Held.Position only when Raw was
	// compared.
	Same int64
}

// Agree determines how far a Data.fs and a chain agree. A Data.fs that has a boundary of the chain has all before it,
// so the newest one is found by bisection. With Raw, Agree then compares the increment after it, and stops at the
// first byte that differs. It returns the errors of Data, Chain, Raw and ctx.
func Agree(ctx context.Context, c Comparison) (a Agreement, err error) {
	for held, next := -1, c.Chain.Len; next-held > 1; {
		i := held + (next-held)/2
		b, err := c.Chain.At(i)
		if err == nil {
			err = ctx.Err()
		}
		var holds bool
		if err == nil && b.Position <= c.End {
			holds, err = b.Holds(c.Data)
		}
		switch {
		case err != nil:
			return Agreement{}, err
		case holds:
			held, a.Held, a.Same = i, b, b.Position
		default:
			next, a.Next = i, b
		}
	}
	if c.Raw == nil || a.Next == (Boundary{}) {
		return a, nil
	}
	same := &streams.Comparer{With: c.Data, Pos: a.Same, End: c.End}
	if err := c.Raw(ctx, a.Next, same); err != nil && !errors.Is(err, streams.ErrEnough) {
		return a, err
	}
	a.Same = same.Pos
	return a, nil
}

// FirstDifferent returns the index in incs of the first increment whose raw bytes f does not have, -1 when f has all
// of them. It reads all of f up to there, and so finds damage in the middle, which end hashes do not cover. It
// returns the errors of reading f and of ctx. tell may be nil.
func FirstDifferent(ctx context.Context, f *filestorage.File, incs []Increment, tell backend.Progress) (int, error) {
	if tell == nil {
		tell = func(int64, int64) {}
	}
	for i, inc := range incs {
		in := &streams.Meter{Ctx: ctx, R: f.Section(inc.Start, inc.End)}
		in.Report = func(n int64) { tell(inc.Start+n, incs[len(incs)-1].End) }
		sum, err := streams.HexSum(md5.New(), in)
		if err != nil {
			return 0, fmt.Errorf("%s: %w", f.Name(), err)
		}
		if sum != inc.MD5 {
			return i, nil
		}
	}
	return -1, nil
}
