package lostobjects

import (
	"context"
	"fmt"
	"slices"

	"zodbrepl/filestorage"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/blob"
	"zodbrepl/incremental/catalog"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
)

// Search sets in each of its objects the newest recovery point at which the object exists, can be unpickled, has the
// class that its referrer expects, and has its blob.
type Search struct {
	// IsPython3 reports that the states are for a database of Python 3, which cannot read every record of Python 2.
	IsPython3 bool
	// Progress receives the bytes of the chain that is being read; optional.
	Progress func(done, total int64)

	wanted   map[filestorage.OID]*Object
	read     map[string]bool // by chainKey
	failures []failure
}

// Failure is a copy, or a chain in it, that could not be searched.
type Failure struct {
	Source backend.Source
	Err    error
}

type failure struct {
	Failure
	chain []repository.Increment // nil: the chains of the copy are not known
}

// NewSearch returns a search that changes these objects.
func NewSearch(lost []*Object) *Search {
	s := &Search{wanted: map[filestorage.OID]*Object{}, read: map[string]bool{}}
	for _, object := range lost {
		s.wanted[object.OID] = object
	}
	return s
}

// InFile searches the revisions that a Data.fs has before the commit boundary end. hasBlob may be nil: then each blob
// counts as present.
func (s *Search) InFile(ctx context.Context, f *filestorage.File, end int64, hasBlob func(blob.ID) bool) error {
	if hasBlob == nil {
		hasBlob = func(blob.ID) bool { return true }
	}
	h := s.newHistory(hasBlob)
	scan := filestorage.NewChecker(f.Name(), filestorage.MagicSize)
	lastPacked := h.visit(scan)
	if err := f.Feed(ctx, scan, end); err != nil {
		return err
	}

	h.packedTo = lastPacked()
	h.finish("")
	return nil
}

// InCopy searches the chains of a repository, the newest first. It skips a chain that was read in another copy, or
// that cannot have a newer state. name becomes the Copy of the objects that it finds.
func (s *Search) InCopy(ctx context.Context, src backend.Source, name string) {
	c, err := catalog.Read(ctx, src, catalog.Options{})
	if err != nil {
		s.failures = append(s.failures, failure{Failure: Failure{src, err}})
		return
	}

	for chain, err := range c.Recorded(ctx) {
		if err != nil {
			s.failures = append(s.failures, failure{Failure: Failure{src, err}})
			return
		}
		if !s.needs(chain) {
			continue
		}

		err := s.inChain(ctx, src, chain, name)
		if ctx.Err() != nil {
			return
		}
		if err != nil {
			err = fault.New(nil, "the chain %s", chain[0].Stamp).Because(err)
			s.failures = append(s.failures, failure{Failure{src, err}, chain})
		}
		s.read[chainKey(chain)] = err == nil
	}
}

// Failures returns for each copy the first failure that may hide a state.
func (s *Search) Failures() (all []Failure) {
	for _, f := range s.failures {
		isKnown := slices.ContainsFunc(all, func(o Failure) bool { return o.Source.String() == f.Source.String() })
		if !isKnown && (f.chain == nil || s.needs(f.chain)) {
			all = append(all, f.Failure)
		}
	}
	return all
}

// chainKey is the same for two copies of a chain that end at the same position.
func chainKey(chain []repository.Increment) string {
	return fmt.Sprint(chain[0].Stamp, " ", chain[len(chain)-1].End)
}

// needs reports whether a chain may have a newer state of an object than the one that is known.
func (s *Search) needs(chain []repository.Increment) bool {
	if s.read[chainKey(chain)] {
		return false
	}

	last := catalog.LoggedSpan(chain).Last
	newest := chain[len(chain)-1]
	for _, object := range s.wanted {
		switch {
		case object.Whole == 0, last > object.Whole, catalog.IsJournal(newest):
			return true
		case newest.Entry == nil && newest.Stamp.Time().After(object.Whole.Time()): // written by repozo
			return true
		}
	}
	return false
}

func (s *Search) inChain(ctx context.Context, src backend.Source, chain []repository.Increment, name string) error {
	if err := backend.RequireUnsealed(src); err != nil {
		return err
	}

	stored := map[blob.ID]bool{}
	for b, err := range repository.AllBlobs(ctx, src, chain) {
		if err != nil {
			return err
		}
		if s.wanted[b.OID] != nil && b.State == blob.Stored {
			stored[b.ID] = true
		}
	}

	h := s.newHistory(func(id blob.ID) bool { return stored[id] })
	for _, inc := range chain {
		packed, err := catalog.Fold(ctx, catalog.From(src, 0), inc, h.visit)
		if err != nil {
			return err
		}
		h.packedTo = max(h.packedTo, packed)
		if s.Progress != nil {
			s.Progress(inc.End, chain[len(chain)-1].End)
		}
	}
	h.finish(name)
	return nil
}
