package diff

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"iter"
	"slices"

	"zodbrepl/filestorage"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/catalog"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/streams"
)

// Side is one of the two histories to compare. The caller closes it.
type Side struct {
	name, kind string
	lineage    string
	epoch      int
	ext        filestorage.Extent // the committed end and the bytes in flight behind it

	file *filestorage.File
	kept *Diverged // the head of a file of diverged bytes

	repo  *repository.Repository
	chain repository.Chain
	lease *repository.Lease // on the chain

	last   filestorage.TID
	closer io.Closer

	sumsData bool // see transaction.data
}

// OpenFileSide opens a Data.fs or a file of diverged bytes as a Side. It returns the error of opening the file or of
// finding its last commit.
func OpenFileSide(ctx context.Context, path string) (*Side, error) {
	f, kept, closer, err := OpenData(path)
	if err != nil {
		return nil, err
	}
	s := &Side{name: path, kind: "data.fs", file: f, kept: kept, closer: closer}
	if kept != nil {
		s.kind, s.lineage, s.epoch, s.last = "diverged", kept.Lineage, kept.Epoch, kept.LastTID
	}
	if s.ext, err = f.LastCommit(ctx); err == nil && s.ext.End > f.First() {
		var t filestorage.Transaction
		t, _, err = f.LastBefore(s.ext.End)
		s.last = t.TID
	}
	if err != nil {
		closer.Close()
		return nil, err
	}
	return s, nil
}

// OpenRepository opens the newest recovery point of a repository as a Side. It returns fault.Gap when the repository
// holds no chain, or when an increment of the newest one is missing.
func OpenRepository(ctx context.Context, src backend.Source) (*Side, error) {
	if err := backend.RequireUnsealed(src); err != nil {
		return nil, err
	}
	c, err := catalog.Read(ctx, src, catalog.Options{})
	if err != nil {
		return nil, err
	}
	if len(c.Chains) == 0 {
		e := fault.New(fault.Gap, "%s holds no chain to compare", src).
			Remedy("check the path, and see its contents: %s", fault.Run("verify", "-r", src))
		if len(c.Others) > 0 {
			e = e.Because(c.Others[0])
		}
		return nil, e
	}
	hidden, err := c.Hidden(ctx)
	if err = cmp.Or(c.Usable(), err); err != nil {
		return nil, err
	}
	s := &Side{name: src.String(), kind: "repository", repo: c.Repo, chain: c.Newest()}
	if len(hidden) > 0 {
		return nil, fault.New(fault.Gap, "%s: the chain %s %s after position %d", src, s.chain.Stamp,
			hidden[0].Effect(), s.chain.End()).
			Because(hidden[0]).
			Remedy("%s", fault.UnlessLater(hidden[0], fault.FromCopy(src.String())))
	}
	for _, inc := range s.chain.Increments {
		if s.last = inc.LastJournalTID(); inc.Entry != nil {
			s.lineage, s.epoch, s.last = inc.Entry.Lineage, inc.Entry.Epoch, inc.Entry.Data.LastTID
		}
	}
	s.ext, s.lease = filestorage.Extent{End: s.chain.End()}, repository.NewLease(ctx, src, s.chain.Increments...)
	return s, nil
}

// Close closes the file, or the source registered with AlsoClose.
func (s *Side) Close() error {
	s.lease.Release()
	if s.closer == nil {
		return nil
	}
	return s.closer.Close()
}

// AlsoClose registers c, the source of a repository, for Close.
func (s *Side) AlsoClose(c io.Closer) { s.closer = c }

func (s *Side) result() SideResult {
	last := boundary(s.ext.End, s.last)
	return SideResult{Name: s.name, Kind: s.kind, Lineage: s.lineage, Epoch: s.epoch, Last: last,
		InFlight: s.ext.InFlight}
}

// first returns the boundary at which the side begins: a part of a Data.fs begins at its common position.
func (s *Side) first() repository.Boundary {
	if s.kept != nil {
		return s.kept.Boundary
	}
	return boundary(filestorage.MagicSize, 0)
}

// boundary returns a boundary without its end hash.
func boundary(position int64, last filestorage.TID) (b repository.Boundary) {
	b.Position, b.LastTID = position, last
	return b
}

// boundaries yields the boundaries that the side can distinguish, the newest first. Those of a file have no end hash
// yet.
func (s *Side) boundaries(yield func(repository.Boundary, error) bool) {
	for _, inc := range slices.Backward(s.chain.Increments) {
		if inc.Entry != nil && !yield(inc.Boundary(), nil) {
			return
		}
	}
	if s.file == nil {
		return
	}
	for t, err := range s.file.Backwards(s.ext.End) {
		if !yield(boundary(t.End(), t.TID), err) || err != nil {
			return
		}
	}
	if s.kept != nil {
		yield(s.kept.Boundary, nil)
	}
}

// holds reports whether the side has the boundary b of the side of.
func (s *Side) holds(b repository.Boundary, of *Side) (bool, error) {
	if s.repo != nil {
		return slices.ContainsFunc(s.chain.Increments, func(inc repository.Increment) bool {
			return inc.Entry != nil && inc.Entry.Data.Boundary == b.Boundary
		}), nil
	}
	if b.Position > s.ext.End {
		return false, nil
	}
	if first := s.first(); b.Position == first.Position {
		if b.LastTID != first.LastTID {
			return false, nil
		}
	} else if t, ok, err := s.file.LastBefore(b.Position); err != nil || !ok || t.TID != b.LastTID {
		return false, err
	}
	if b.EndHash == (history.Hash{}) {
		var err error
		if b.EndHash, err = repository.HashEnd(of.file, b.Position); err != nil {
			return false, fmt.Errorf("%s: %w", of.name, err)
		}
	}
	return b.Holds(s.file)
}

// boundaryBefore returns the end of the last increment before b; 0 is the beginning. Transactions before it have lower
// tids than b, so reading a stored history from it on is enough to meet b.
func (s *Side) boundaryBefore(b repository.Boundary) (position int64) {
	for _, inc := range s.chain.Increments {
		if inc.Entry != nil && inc.End < b.Position && inc.Entry.Data.LastTID < b.LastTID {
			position = inc.End
		}
	}
	return position
}

// transactions yields the transactions from a boundary on, each valid until the next one. In a repository, from is the
// end of an increment.
func (s *Side) transactions(ctx context.Context, from int64) iter.Seq2[transaction, error] {
	if s.repo != nil {
		return s.stored(ctx, from)
	}
	return func(yield func(transaction, error) bool) {
		for t, err := range s.file.Transactions(max(from, s.file.First())) {
			if err == nil {
				err = ctx.Err()
			}
			if err == nil && t.Pos >= s.ext.End { // committed since
				return
			}
			var x transaction
			if err == nil {
				x, err = read(s.file, t)
			}
			if !yield(x, err) || err != nil {
				return
			}
		}
	}
}

func (s *Side) stored(ctx context.Context, from int64) iter.Seq2[transaction, error] {
	return func(yield func(transaction, error) bool) {
		var judge filestorage.BlobJudge
		for _, inc := range s.chain.Increments {
			if inc.End <= from {
				continue
			}
			var x transaction
			check := filestorage.NewChecker(inc.File, inc.Start)
			sums := &summer{check: check, hash: sha256.New(), pos: inc.Start}
			check.OnTransaction = func(pos int64, h filestorage.TxnHeader) error {
				x = transaction{pos: pos, header: h, records: x.records[:0], data: x.data[:0]}
				return nil
			}
			check.OnMeta = func(user, text, _ []byte) error {
				x.user, x.text = string(user), string(text)
				return nil
			}
			check.OnRecord = func(r filestorage.Record, head []byte) error {
				x.records = append(x.records, r)
				if judge.Judge(r, head) == filestorage.BlobYes {
					x.blobs = append(x.blobs, r.OID)
				}
				return nil
			}
			if s.sumsData {
				check.OnData = x.sumData
			}
			check.OnEnd = func(end int64) error {
				if x.sum = sums.sum(end); !yield(x, nil) {
					return streams.ErrEnough
				}
				return nil
			}
			err := s.repo.Copy(ctx, inc, sums)
			if errors.Is(err, streams.ErrEnough) {
				return
			}
			if err == nil {
				err = check.Close()
			}
			if err != nil {
				yield(transaction{}, err)
				return
			}
		}
	}
}
