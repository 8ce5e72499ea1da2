// Package integrity answers the questions about objects that one Data.fs cannot: when a damaged object was last whole,
// whether a reference has always been dangling, and whether the references between several databases fit. It only
// reads.
//
//	err := integrity.FindWhole(ctx, repo, report.Problems) // sets Whole in each
package integrity

import (
	"cmp"
	"context"
	"errors"
	"maps"

	"zodbrepl/filestorage"
	"zodbrepl/filestorage/objects"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/blob"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/repo/catalog"
)

// FindWhole sets in each problem the newest recovery point of a repository at which the object exists, can be
// unpickled, and has its blob. It reads the chains from the newest to the oldest, until it has found all. The error is
// that of the first chain that could not be read; older ones are still searched.
func FindWhole(ctx context.Context, src backend.Source, problems []objects.Problem) error {
	c, first := catalog.Read(ctx, src, catalog.Options{})
	if first != nil {
		return first
	}
	wanted := map[filestorage.OID]*objects.Problem{}
	for i := range problems {
		wanted[problems[i].OID] = &problems[i]
	}
	for chain, err := range c.Recorded(ctx) {
		if first = cmp.Or(first, err); err != nil || len(wanted) == 0 || ctx.Err() != nil {
			break
		}
		s := &search{wanted: wanted, whole: map[int64]bool{}, is: map[filestorage.OID]bool{},
			until: map[filestorage.OID]filestorage.TID{}}
		if err := s.read(ctx, src, chain); err != nil {
			first = cmp.Or(first, err)
			continue
		}
		maps.DeleteFunc(wanted, func(oid filestorage.OID, p *objects.Problem) bool {
			if s.until[oid] >= s.packedTo { // a pack has removed the states before
				p.Whole = s.until[oid]
			}
			return p.Whole != 0
		})
	}
	return cmp.Or(ctx.Err(), first)
}

// search follows some objects through a chain.
type search struct {
	wanted map[filestorage.OID]*objects.Problem
	parser objects.Parser
	blobs  map[blob.ID]bool // of those objects, that the repository has

	whole    map[int64]bool // their records that can be unpickled, by position
	is       map[filestorage.OID]bool
	until    map[filestorage.OID]filestorage.TID // the last transaction after which each was whole
	last     filestorage.TID                     // the one before that which is being read
	packedTo filestorage.TID
}

func (s *search) read(ctx context.Context, src backend.Source, chain []repository.Increment) error {
	s.blobs = map[blob.ID]bool{}
	for b, err := range repository.AllBlobs(ctx, src, chain) {
		if err != nil {
			return err
		}
		if s.wanted[b.OID] != nil && b.State == blob.Stored {
			s.blobs[b.ID] = true
		}
	}
	for _, inc := range chain {
		packed, err := catalog.Fold(ctx, catalog.From(src, 0), inc, s.visit)
		if err != nil {
			return err
		}
		s.packedTo = max(s.packedTo, packed)
	}
	for oid, is := range s.is {
		if is {
			s.until[oid] = s.last
		}
	}
	return nil
}

// visit continues the search, which is void after an error. Its result is the last packed transaction.
func (s *search) visit(scan *filestorage.Checker) func() filestorage.TID {
	objects.Gather(scan, func(r filestorage.Record) bool { return s.wanted[r.OID] != nil }, s.record)
	scan.OnEnd = func(int64) error { s.last = scan.Extent().Last; return nil }
	return scan.LastPacked
}

func (s *search) record(r filestorage.Record, data []byte, skipped error) error {
	whole := s.whole[int64(r.Back)]
	if r.DataLen > 0 {
		_, err := s.parser.Parse(data, nil)
		whole = err == nil && !(s.wanted[r.OID].Unconverted && s.parser.NeedsPython2()) ||
			errors.Is(cmp.Or(skipped, err), objects.ErrNotExamined)
	}
	if s.whole[r.Pos] = whole; s.wanted[r.OID].Kind == objects.MissingBlob {
		whole = whole && s.blobs[blob.ID{OID: r.OID, TID: r.TID}]
	}
	if s.is[r.OID] && !whole {
		s.until[r.OID] = s.last
	}
	s.is[r.OID] = whole
	return nil
}
