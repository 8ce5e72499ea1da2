package catalog

import (
	"cmp"
	"context"
	"errors"
	"io"

	"zodbrepl/filestorage"
	"zodbrepl/filestorage/salvage"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/streams"
)

// Reader decodes and verifies increments, as repository.Repository does.
type Reader interface {
	Copy(ctx context.Context, inc repository.Increment, w io.Writer) error
}

// ReaderFunc is a function that serves as a Reader.
type ReaderFunc func(ctx context.Context, inc repository.Increment, w io.Writer) error

// Copy implements Reader.
func (f ReaderFunc) Copy(ctx context.Context, inc repository.Increment, w io.Writer) error {
	return f(ctx, inc, w)
}

// From returns the Reader of a repository that was not listed. It decodes jobs pieces in parallel; 0: one per core.
func From(src backend.Source, jobs int) Reader {
	return ReaderFunc(func(ctx context.Context, inc repository.Increment, w io.Writer) error {
		return inc.Copy(ctx, src, w, jobs)
	})
}

// Visitor sets the callbacks of a scan, and returns the function that gives what they have collected. A callback that
// needs no more returns streams.ErrEnough.
type Visitor[T any] func(scan *filestorage.Checker) (result func() T)

// Fold scans an increment, and returns the visitor's result once the whole increment is verified, also if the visitor
// had enough before. On any error the result is zero.
//
//	count, err := catalog.Fold(ctx, repo, inc, func(scan *filestorage.Checker) func() int {
//		n := 0
//		scan.OnRecord = func(filestorage.Record, []byte) error { n++; return nil }
//		return func() int { return n }
//	})
func Fold[T any](ctx context.Context, from Reader, inc repository.Increment, visit Visitor[T]) (T, error) {
	scan := filestorage.NewChecker(inc.File, inc.Start)
	result := visit(scan)
	if err := from.Copy(ctx, inc, streams.ToEnd(scan)); err != nil {
		return *new(T), err
	}
	if err := scan.Close(); err != nil && !errors.Is(err, streams.ErrEnough) {
		return *new(T), err
	}
	return result(), nil
}

// Peek scans an increment until a callback returns streams.ErrEnough. What the callbacks have seen is not verified: it
// may word a message, and permits no deletion.
func Peek(ctx context.Context, from Reader, inc repository.Increment, visit func(scan *filestorage.Checker)) error {
	scan := filestorage.NewChecker(inc.File, inc.Start)
	visit(scan)
	if err := from.Copy(ctx, inc, scan); !errors.Is(err, streams.ErrEnough) {
		return err
	}
	return nil
}

// PastDamage makes a visitor, which must not set OnEnd, continue after the damaged headers of a backed-up Data.fs. Its
// result shows what a recovery would write, and is no evidence that a transaction is intact.
func PastDamage[T any](visit Visitor[T]) Visitor[T] {
	return func(scan *filestorage.Checker) func() T {
		salvage.Continue(scan)
		return visit(scan)
	}
}

// Span is a run of transactions. The zero Span is empty.
type Span struct {
	First, Last filestorage.TID
	Packed      filestorage.TID // the last transaction that a pack touched
}

// From returns the first transaction whose state can be recovered.
func (s Span) From() filestorage.TID { return max(s.First, s.Packed) }

// then returns the span with a later one.
func (s Span) then(t Span) Span {
	return Span{cmp.Or(s.First, t.First), max(s.Last, t.Last), max(s.Packed, t.Packed)}
}

// spanUpTo is the visitor of the transactions before the first one with a tid after limit; 0 is no limit.
func spanUpTo(limit filestorage.TID) Visitor[Span] {
	return func(scan *filestorage.Checker) func() Span {
		scan.StopAfter = limit
		return func() Span { return Span{scan.Extent().First, scan.Extent().Last, scan.LastPacked()} }
	}
}
