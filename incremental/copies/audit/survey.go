package audit

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"maps"
	"slices"
	"strings"

	"zodbrepl/incremental/blob"
	"zodbrepl/incremental/catalog"
	"zodbrepl/incremental/copies/auditstate"
	"zodbrepl/incremental/copies/heal"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/streams"
)

type blobs = iter.Seq2[blob.Blob, error]

// survey is what the catalog of a copy needs at one time.
type survey struct {
	*listed
	*catalog.Catalog // nil: the log cannot be read
	memos            memos
	problems         []repository.Problem
	troubled         []repository.Stamp // the chains that have some of them
	changes, noted   auditstate.Changes // see checkEnds
	unlike           auditstate.Changes // the entry that this host has published last, if it is not there as it was
	vanished         []auditstate.Reach // see findVanished
	postponed        []auditstate.Reach // have vanished with the mount of the copy
	isOtherDisk      bool               // the records are of the disk that was at this path before
	lists            []blobs            // of all chains, except those in oldLists
	oldLists         *oldLists
	newest           part             // with the files of its bases
	disputed         map[blob.ID]bool // see blobs
}

// part is what one chain needs.
type part struct {
	Files []heal.File // sorted by name
	Blobs []blob.Blob // of its deltas; sorted

	chain     repository.Stamp
	position  string // ascends from the newest chain to the oldest
	full      blobs  // there may be millions
	isLearned bool   // this survey has stored its memo
}

func (p part) blobs() blobs { return blob.Merge(p.full, blob.Each(p.Blobs)) }

// survey reads the catalog of the copy, and calls each for every file that it needs, except the blobs.
func (ex *examiner) survey(ctx context.Context, each func(*survey, heal.File)) (s *survey, err error) {
	s = &survey{memos: ex.memos(), newest: part{full: blob.Each(nil)}, disputed: ex.disputed}
	s.oldLists = ex.oldLists(ctx, s.memos)
	if s.listed, err = ex.list(ctx); err != nil {
		return nil, err
	}
	if s.noted, err = auditstate.ReadChanges(ctx, ex.Place); err != nil && !heal.IsLost(err) { // it is written again
		return nil, err
	}
	for _, c := range s.noted { // the master's repository must not stand in for these
		s.doubts[c.Path()] = true
	}
	switch c, err := catalog.Open(ctx, s.listed); {
	case heal.IsLost(err), errors.Is(err, fault.Diverged):
		s.problems = []repository.Problem{{File: history.Dir, Err: err}}
		return s, nil
	case err != nil:
		return nil, err
	case len(c.Past.Listing.Entries) == 0 && s.recorded == history.Ref{}:
		return nil, fault.New(ErrUnused, "%s has no backup yet", ex.Place)
	case len(c.Past.Listing.Entries) == 0: // it may be an empty mount point
		return nil, fault.New(errNoLog, "%s has no log; is it mounted?", ex.Place)
	default:
		s.Catalog = c
	}
	s.note(s.Catalog)
	for _, chain := range repository.ByChain(s.Past.Increments) {
		if first, last := chain[0].Stamp, chain[len(chain)-1].Stamp; isKilled(s.Repo, chain) {
			s.problems = slices.DeleteFunc(s.problems, func(p repository.Problem) bool {
				return first <= repository.StampOf(p.File) && repository.StampOf(p.File) <= last
			})
		}
	}
	s.problems = append(s.problems, s.LostEnds(ctx)...)
	bases, needs := catalog.BasesOf(s.Past), catalog.Needs{}
	for p, err := range s.parts(ctx) {
		if err != nil {
			return nil, err
		}
		if p.isLearned && ex.mustPause != nil && ex.mustPause(p.chain) {
			return nil, errSpent
		}
		for _, f := range p.Files {
			each(s, f)
		}
		if s.lists = append(s.lists, p.full, blob.Each(p.Blobs)); s.newest.Files == nil {
			s.newest = p
			needs.Add(bases, p.chain)
		} else if needs[p.chain] != "" {
			s.newest.Files = slices.Concat(p.Files, s.newest.Files)
		}
	}
	ex.mustPause = nil // a later survey is for doubts, which must be resolved
	if ex.isFollowed {
		s.adoptNotes(ctx, ex.Place)
	} else if err := ex.compareWithRecords(ctx, s); err != nil {
		return nil, err
	}
	s.memos.sweep(ctx)
	s.oldLists.sweep(ctx)
	_, names, err := repository.CheckNames(ctx, ex.Place)
	if heal.IsLost(err) {
		names, err = []repository.Problem{{File: "names", Err: err}}, nil
	}
	s.problems = append(s.problems, names...)
	return s, cmp.Or(err, s.unread())
}

// compareWithRecords finds the changed and lost entries that only the records of the master show.
func (ex *examiner) compareWithRecords(ctx context.Context, s *survey) error {
	s.checkEnds(ctx)
	unlike := auditstate.Change{Ref: s.recorded, Found: s.altered}
	if s.altered != (history.Hash{}) && !slices.Contains(s.changes, unlike) {
		s.unlike = auditstate.Changes{unlike}
		s.problems = append(s.problems, repository.Problem{File: s.recorded.Path(),
			Err: fault.New(fault.Corrupt, "the entry is not the one that this host has published")})
	}
	if ex.IsOwn {
		s.findLostEnd()
	}
	return ex.findVanished(ctx, s)
}

// findLostEnd compares the end of the repository's log with what this host has published, or another has missed there.
// A backup that continues the log gives up the latter.
func (s *survey) findLostEnd() {
	for _, c := range s.noted {
		if c.After != (history.Ref{}) && c.After == s.Past.Head && c.Compare(s.recorded.Name) > 0 {
			s.recorded = c.Ref
		}
	}
	if last := s.Past.Listing.Entries[len(s.Past.Listing.Entries)-1]; last.Compare(s.recorded.Name) < 0 {
		s.unlike = auditstate.Changes{{Ref: s.recorded, After: s.Past.Head}}
		s.problems = append(s.problems, repository.Problem{File: s.recorded.Path(),
			Err: fault.New(fault.Gap, "missing, although this host has published it")})
	}
}

// checkEnds compares the ends of the old chains with those of earlier rounds, also of other hosts.
func (s *survey) checkEnds(ctx context.Context) {
	saved := s.memos.Ends(ctx)
	known := saved.With(s.noted)
	ends, changes := known.Compare(ctx, s.Repo.Log(), s.Past)
	if s.changes, s.problems = changes, append(s.problems, changes.Problems(s.listed)...); len(s.problems) > 0 {
		maps.Copy(ends, known) // a damaged entry must not replace what is known, nor make it forgotten
	}
	if !maps.Equal(ends, saved) {
		_ = s.memos.SaveEnds(ctx, ends)
	}
}

// unread returns the first of the problems that shows no damage.
func (s *survey) unread() error {
	for _, p := range s.problems {
		if !heal.IsLost(p) && !errors.Is(p, fault.Diverged) {
			return p
		}
	}
	return nil
}

// note adds the problems of a catalog.
func (s *survey) note(c *catalog.Catalog) {
	s.problems = append(s.problems, c.Others...)
	for _, chain := range c.Stored {
		if s.problems = append(s.problems, chain.Problems...); len(chain.Problems) > 0 {
			s.troubled = append(s.troubled, chain.Stamp)
		}
	}
}

// parts yields the logged chains, the newest first, and then the other entries and the files of repozo.
func (s *survey) parts(ctx context.Context) iter.Seq2[part, error] {
	return func(yield func(part, error) bool) {
		if s.Catalog == nil {
			return
		}
		for _, chain := range slices.Backward(repository.ByChain(s.Past.Increments)) {
			if !isKilled(s.Repo, chain) && !yield(s.chain(ctx, chain)) {
				return
			}
		}
		rest := s.zeros(ctx)
		for _, inc := range s.Repo.ListedOnly(ctx) {
			if s.Repo.Has(inc.File) || s.doubts[inc.File] { // else it is newer than the listing, or a problem
				rest.Files = append(rest.Files, heal.DataOf(inc))
			}
		}
		yield(rest.sorted(), nil)
	}
}

// isKilled reports whether the real repozo -k has removed a chain, which leaves its entries: the oldest data file is a
// later full backup with repozo's index.
func isKilled(repo *repository.Repository, chain []repository.Increment) bool {
	return chain[len(chain)-1].Stamp < repository.KilledBefore(repo.AllNames()) &&
		!repo.Has(repository.DatName(chain[0].Stamp))
}

// zeros returns the entries that begin the epochs.
func (s *survey) zeros(ctx context.Context) part {
	p := part{position: "1", full: blob.Each(nil)}
	zeros, _ := s.Repo.Log().Zeros(ctx, s.Past.Head) // the catalog has read them
	for _, e := range zeros {
		p.add(s.listed, e.Name.Path(), e.Ref().SHA256)
	}
	return p
}

// chain returns the needs of a chain, which may be abridged.
func (s *survey) chain(ctx context.Context, incs []repository.Increment) (p part, err error) {
	first, last, known := incs[0], incs[len(incs)-1].Entry.Ref(), len(s.problems)
	isAbridged, isRecalled := s.Repo.IsAbridged(first.Stamp), false
	isOld := isAbridged || s.memos.hasRecent && s.hasEnded(last.Name)
	if isOld {
		p, isRecalled = s.memos.read(ctx, last)
		isRecalled = isRecalled && !slices.ContainsFunc(p.Files, func(f heal.File) bool { return s.doubts[f.Name] })
	}
	if isAbridged && !isRecalled {
		whole, err := catalog.Of(ctx, s.Repo.Alone(first.Stamp))
		if err != nil {
			return p, err
		}
		s.note(whole)
		incs = whole.Past.Increments
	}
	if !isRecalled {
		p = s.increments(ctx, incs, first.Entry.Name)
		isWhole := len(s.problems) == known && (isAbridged || known == 0) // else the catalog may have left some out
		if isOld && isWhole && ctx.Err() == nil {
			p.isLearned = s.memos.write(ctx, last, p)
		}
	}
	if end := incs[len(incs)-1]; !s.isVouched(ctx, end) {
		for i, f := range p.Files {
			if f.Name == end.File {
				p.Files[i] = f.WithEntry(end)
			}
		}
	}
	p.chain, p.full = first.Stamp, blob.Each(nil)
	if isOld && s.addOldList(ctx, first) {
		s.addList(&p, first, nil)
	} else if s.addList(&p, first, repository.CheckBlobs(ctx, s.listed, first)) {
		p.full = blob.InStore(repository.Blobs(ctx, s.listed, first))
	}
	p.position = fmt.Sprintf("0%08x%016x", ^uint32(first.Entry.Epoch), ^uint64(first.Entry.Number))
	return p.sorted(), cmp.Or(ctx.Err(), s.unread())
}

// hasEnded reports whether a later chain follows the one with that last entry.
func (s *survey) hasEnded(last history.Name) bool {
	return last != s.Past.Increments[len(s.Past.Increments)-1].Entry.Name
}

// addOldList adds the blob list of an old full backup to oldLists, and reports whether it could. A list that is in
// doubt, or has another size than before, must be read.
func (s *survey) addOldList(ctx context.Context, full repository.Increment) bool {
	list := full.Entry.Data.Blobs
	if list == nil || s.doubts[list.File] || s.size(list.File) < 0 {
		return false
	}
	id := auditstate.List{SHA256: list.SHA256, Size: s.size(list.File)}
	return s.oldLists.add(ctx, id, blob.InStore(repository.Blobs(ctx, s.listed, full)))
}

// isVouched reports whether the next entry has the hash of that of an increment, or the repository has the same one,
// which its verification compares with the transactions.
func (s *survey) isVouched(ctx context.Context, inc repository.Increment) bool {
	if s.size(inc.Entry.Next().Path()) != absent {
		return true
	}
	own, err := repository.ReadLog(s.memos.Repository).Read(ctx, inc.Entry.Name)
	return err == nil && own.SHA256 == inc.Entry.SHA256
}

// increments returns their needs, without the blob list of the first one.
func (s *survey) increments(ctx context.Context, incs []repository.Increment, first history.Name) (p part) {
	type list struct {
		blobs []blob.Blob
		err   error
	}
	read := func(ctx context.Context, inc repository.Increment) (l list) {
		if inc.Entry.Name != first {
			for b, err := range blob.InStore(repository.Blobs(ctx, s.listed, inc)) {
				l = list{append(l.blobs, b), err}
			}
		}
		return l
	}
	for inc, l := range streams.Ahead(ctx, slices.Values(incs), filesAtOnce, read) {
		if p.add(s.listed, inc.Entry.Name.Path(), inc.Entry.SHA256); !inc.Empty() {
			p.Files = append(p.Files, heal.DataOf(inc))
		}
		if inc.Entry.Name != first && s.addList(&p, inc, l.err) {
			p.Blobs = append(p.Blobs, l.blobs...)
		}
	}
	slices.SortFunc(p.Blobs, func(a, b blob.Blob) int { return a.Compare(b.ID) })
	return p
}

// addList adds the blob list of an increment, which was read with that result, and reports whether it can be used.
func (s *survey) addList(p *part, inc repository.Increment, err error) bool {
	switch list := inc.Entry.Data.Blobs; {
	case list == nil:
	case err == nil:
		p.add(s.listed, list.File, list.SHA256)
	default:
		p.Files = append(p.Files, heal.File{Name: list.File, Size: -1, SHA256: list.SHA256})
		s.problems = append(s.problems, repository.Problem{File: list.File, Err: err})
	}
	return err == nil
}

// add adds a file that was read, and so has the right size. If it is not listed, it is newer than the listing, or a
// manifest of the first release stands for it.
func (p *part) add(l *listed, name string, sum history.Hash) {
	if size := l.size(name); size != absent {
		p.Files = append(p.Files, heal.File{Name: name, Size: max(size, -1), SHA256: sum})
	}
}

func (p part) sorted() part {
	slices.SortFunc(p.Files, func(a, b heal.File) int { return strings.Compare(a.Name, b.Name) })
	return p
}

// blobs yields all stored blobs that the copy needs, by oid and tid. One for which two lists have different hashes is
// a dispute: to heal it for one chain would destroy it for the other.
func (s *survey) blobs() blobs {
	return func(yield func(blob.Blob, error) bool) {
		old, done := s.oldLists.blobs()
		defer done()
		heads, lists := map[blob.ID]blob.Blob{}, slices.Concat(s.lists, old)
		for i, list := range lists {
			lists[i] = func(yield func(blob.Blob, error) bool) {
				list(func(b blob.Blob, err error) bool {
					if other, ok := heads[b.ID]; ok && other != b && err == nil {
						s.disputed[b.ID] = true
					}
					heads[b.ID] = b
					return yield(b, err)
				})
			}
		}
		for b, err := range blob.Merge(lists...) {
			delete(heads, b.ID)
			if !s.disputed[b.ID] && !yield(b, err) {
				return
			}
		}
	}
}
