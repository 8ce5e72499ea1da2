package audit

import (
	"context"
	"maps"
	"slices"

	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/heal"
)

// end is the last entry of an old chain, as this host first saw it. Once the next chain is pruned, no entry has its
// hash any more, and a changed digit would leave it valid.
type end struct {
	Entry, Data history.Hash
	Created     int64
}

// checkEnds compares the ends of the old chains with those of earlier rounds. An entry of the same name is that of
// another history unless it has the same data or the same time.
func (s *survey) checkEnds(ctx context.Context) {
	file, known, ends := s.memos.File("ends"), map[string]end{}, map[string]end{}
	_ = load(ctx, s.memos.Repository, file, &known)
	chains := repository.ByChain(s.Past.Increments)
	for _, chain := range chains[:max(len(chains)-1, 0)] {
		e := chain[len(chain)-1].Entry
		name, is := e.Name.Path(), end{e.SHA256, e.Data.StoredSHA256, e.Created.UnixNano()}
		_, isVouched := slices.BinarySearchFunc(s.Past.Listing.Entries, e.Next(), history.Name.Compare)
		was, ok := known[name]
		if ok && was != is && !isVouched && (was.Data == is.Data && !e.Data.Empty() || was.Created == is.Created) {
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
