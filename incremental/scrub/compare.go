package scrub

import (
	"cmp"
	"context"
	"errors"
	"io"

	"zodbrepl/filestorage"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/codec"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
)

// Options say what to compare. Data, Name, Chain and Sources are required.
type Options struct {
	Data filestorage.Reader
	Name string // of Data.fs, for messages
	End  int64  // up to which it is compared; 0: its size
	// Chain has the increments in their order. The last one may be a journal.
	Chain []repository.Increment
	// Sources are the repository, and the copies of it that are asked for an increment that it cannot give.
	Sources []backend.Source
	// OnlyChain takes the chain for good, also if it is known to have damage.
	OnlyChain bool
	// Earlier is a chain to compare with as if this one was known to have damage; zero: none.
	Earlier history.Name
	// Scratch is a directory for the good bytes of the damaged ranges; "": they are not kept.
	Scratch  string
	Jobs     int              // pieces at once; 0: one for each core
	Progress backend.Progress // nil: none

	turn *turn // nil: everything is compared
}

// ErrOther is matched by the error about a Data.fs that has transactions in other places than the chain, or other
// ones: it was packed, rolled back or replaced. Its bytes cannot be compared.
var ErrOther = errors.New("not the file that was backed up")

// comparison is one run of Compare or CompareRecords.
type comparison struct {
	Options
	report *Report
	size   int64
	file   *filestorage.File // whatever its magic is
	intact bool              // a transaction is known to be
	down   []error           // for each source, why it cannot be reached; it is not waited for again
}

func newComparison(o Options) (*comparison, error) {
	o.Data = filled{o.Data}
	size, err := o.Data.Size()
	if err != nil {
		return nil, err
	}
	if o.End = min(size, cmp.Or(o.End, size)); o.Progress == nil {
		o.Progress = func(int64, int64) {}
	}
	r := &Report{Data: o.Name, Chain: o.Chain[0].Stamp, repository: o.Sources[0].String(), data: o.Data}
	if o.Scratch != "" {
		r.good = &spool{dir: o.Scratch}
	}
	return &comparison{Options: o, report: r, size: size, down: make([]error, len(o.Sources)),
		file: filestorage.NewPart(Tolerant(o.Data), o.Name, filestorage.MagicSize)}, nil
}

// Compare compares Data.fs with the hashes of a chain, as far as both reach, and locates the differences. If the chain
// was made of a damaged file, it also compares Data.fs with the chains that have the good records.
//
// The error matches ErrOther, or is that of reading; damage is in the Report.
func Compare(ctx context.Context, o Options) (_ *Report, err error) {
	c, err := newComparison(o)
	if err != nil {
		return nil, err
	}
	defer c.closeOn(&err)
	if err := c.bytes(ctx); err != nil {
		return nil, err
	}
	if _, damaged := c.goodChain(); damaged && !o.OnlyChain {
		err = c.inherited(ctx)
	}
	return c.report, err
}

func (c *comparison) goodChain() (good history.Name, isDamaged bool) {
	if c.Earlier != (history.Name{}) {
		return c.Earlier, true
	}
	return c.Chain[0].GoodChain()
}

func (c *comparison) closeOn(err *error) {
	if *err != nil {
		c.report.Close()
	}
}

// bytes compares each increment at its positions.
func (c *comparison) bytes(ctx context.Context) error {
	var hashed, unhashed []repository.Increment
	for _, inc := range c.Chain {
		switch {
		case inc.Start >= c.End && !inc.Empty():
			continue
		case inc.Empty():
		case inc.End <= c.End && inc.MD5 != "":
			hashed = append(hashed, inc)
		default: // Data.fs ends within it, or it is a journal
			unhashed = append(unhashed, inc)
		}
		c.report.Increments, c.report.End = append(c.report.Increments, inc), min(inc.End, c.End)
	}
	// The headers show a pack in a fraction of the time that the hashes take.
	holds, err := c.holdsLast(hashed)
	if err == nil && !holds {
		err = c.mustBeAligned(ctx)
	}
	if err != nil {
		return err
	}
	different, err := c.hash(ctx, hashed)
	if err == nil && holds && len(different) > 0 {
		err = c.mustBeAligned(ctx)
	}
	if err != nil {
		return err
	}
	c.intact = len(different) < len(hashed)
	ranges, err := c.locateAll(ctx, different, unhashed)
	if err != nil {
		return err
	}
	c.report.set(ranges)
	c.report.Uncompared = c.size - c.report.Compared
	return c.mustBeDataFile()
}

// locateAll returns the ranges of the increments whose hash is different, and of those without a hash that applies.
func (c *comparison) locateAll(ctx context.Context, different, unhashed []repository.Increment) (all []Range,
	err error) {
	for _, inc := range different {
		ranges, err := c.locate(ctx, inc)
		if unread, ok := errors.AsType[unreadError](err); ok {
			ranges = []Range{{Start: inc.Start, End: inc.End,
				Problem: "some of these bytes differ, and their backup cannot be read: " + unread.Error()}}
		} else if err != nil {
			return nil, err
		}
		all = append(all, ranges...)
	}
	for _, inc := range unhashed {
		switch ranges, err := c.locate(ctx, inc); {
		case errors.Is(err, ErrOther) && inc.MD5 == "": // a pack has changed only what the journal has
			c.report.Increments, c.report.End = c.report.Increments[:len(c.report.Increments)-1], inc.Start
		case err != nil:
			return nil, err
		default:
			all = append(all, ranges...)
			c.report.Compared += min(inc.End, c.End) - inc.Start
		}
	}
	return all, nil
}

// unreadError is that of the repository, about an increment that no source could give.
type unreadError struct{ error }

func (e unreadError) Unwrap() error { return e.error }

// IsUnread reports whether a comparison has failed because a backup, and not Data.fs, cannot be read.
func IsUnread(err error) bool { return errors.As(err, new(unreadError)) }

// reading is one attempt to read an increment.
type reading interface {
	io.WriteCloser
	// failure returns the error that was not one of the increment.
	failure() error
}

// read passes an increment to a new reading for each source, until one has given it whole.
func (c *comparison) read(ctx context.Context, inc repository.Increment, begin func() reading) error {
	var first error
	for i, src := range c.Sources {
		if first = cmp.Or(first, c.down[i]); c.down[i] != nil {
			continue
		}
		r, done := begin(), int64(0)
		err := inc.Copy(ctx, src, writerFunc(func(p []byte) (int, error) {
			done += int64(len(p))
			c.Progress(done, inc.End-inc.Start)
			return r.Write(p)
		}), codec.Jobs(c.Jobs, maxDecodeJobs))
		if err == nil {
			err = r.Close()
		}
		if own := cmp.Or(r.failure(), ctx.Err()); own != nil || err == nil {
			return own
		}
		if errors.As(err, new(*filestorage.CorruptError)) || errors.Is(err, filestorage.ErrNotFileStorage) {
			err = inc.CorruptError(src.String(), fault.New(nil, "%s", err)) // not to be taken for one of Data.fs
		}
		if first = cmp.Or(first, err); errors.Is(err, fault.Unreachable) {
			c.down[i] = err
		}
	}
	return unreadError{first}
}

type writerFunc func([]byte) (int, error)

func (w writerFunc) Write(p []byte) (int, error) { return w(p) }
