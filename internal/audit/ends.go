package audit

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/evidence"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/heal"
)

// end is the last entry of an old chain or the first one of an epoch, as this host first saw it. Once the next chain
// is pruned, no entry has its hash any more, and a changed digit would leave it valid.
type end struct {
	Entry, Data history.Hash
	Created     int64
}

func endOf(e *history.Entry, sum history.Hash) end {
	id := []byte(e.Lineage)
	if e.Data != nil {
		id = fmt.Append(nil, e.Data.File, e.Data.StoredSHA256)
	} else if e.Promotion != nil {
		id = []byte(e.Promotion.ID)
	}
	return end{sum, history.HashOf(id), e.Created.UnixNano()}
}

// alters reports whether e is a damaged form of was. An entry of the same name is that of another history unless it
// has the same data or id, or the same time.
func (e end) alters(was end) bool {
	return was != end{} && e != was && (was.Data == e.Data || was.Created == e.Created)
}

// alteredIn returns a test for the entries of another copy that have changed since this host saw them there.
func (r *run) alteredIn(ctx context.Context, src backend.Source) func(*history.Entry) bool {
	known := sync.OnceValue(func() (ends map[string]end) {
		of := evidence.Of{Repository: r.Repository, Copy: src.String()}
		_ = load(ctx, r.Repository, of.File(evidence.EndsExt), &ends)
		return ends
	})
	return func(e *history.Entry) bool { return endOf(e, e.Ref().SHA256).alters(known()[e.Name.Path()]) }
}

// checkEnds compares the ends of the old chains with those of earlier rounds.
func (s *survey) checkEnds(ctx context.Context) {
	file, known, ends := s.memos.File(evidence.EndsExt), map[string]end{}, map[string]end{}
	_ = load(ctx, s.memos.Repository, file, &known)
	seen := map[history.Name]end{}
	chains := repository.ByChain(s.Past.Increments)
	for _, chain := range chains[:max(len(chains)-1, 0)] {
		e := chain[len(chain)-1].Entry
		seen[e.Name] = endOf(e.Entry, e.SHA256)
	}
	zeros, _ := s.Repo.Log().Zeros(ctx, s.Past.Head) // the catalog has read them
	for _, e := range zeros {
		if !e.IsMigrated() { // it has no time
			seen[e.Name] = endOf(e, e.Ref().SHA256)
		}
	}
	for _, e := range slices.SortedFunc(maps.Keys(seen), history.Name.Compare) {
		name, is := e.Path(), seen[e]
		_, isVouched := slices.BinarySearchFunc(s.Past.Listing.Entries, e.Next(), history.Name.Compare)
		if was := known[name]; is.alters(was) && !isVouched {
			s.altered, is = append(s.altered, heal.File{Name: name, Size: -1, SHA256: was.Entry}), was
			s.problems = append(s.problems, repository.Problem{File: name,
				Err: fault.New(fault.Corrupt, "the entry has changed since an earlier audit")})
		}
		ends[name] = is
	}
	if len(s.problems) > 0 { // a damaged entry must not replace what is known, nor make it forgotten
		maps.Copy(ends, known)
	}
	if !maps.Equal(ends, known) {
		_ = save(ctx, s.memos.Repository, file, ends)
	}
}
