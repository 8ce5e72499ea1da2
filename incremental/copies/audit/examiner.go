package audit

import (
	"context"
	"io/fs"
	"iter"
	"path"
	"slices"
	"sync/atomic"

	"zodbrepl/incremental/backend/dirlimit"
	"zodbrepl/incremental/blob"
	"zodbrepl/incremental/copies/heal"
	"zodbrepl/incremental/finding"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/journal"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/streams"
)

// examiner gathers the facts about a copy: it surveys what the copy needs, lists and reads files, and doubts those
// that seem lost. It keeps memos and records, and changes no file of a backup.
type examiner struct {
	*scope
	facts
	overhead atomic.Int64 // bytes of the listings, entries and blob lists that were read: see metered
	// mustPause ends a survey after it has stored the memo of a chain; nil: never.
	mustPause func(learned repository.Stamp) bool
}

// facts are what a turn has learned about single files.
type facts struct {
	doubts   map[string]bool  // the files that are read from the copy itself, and perhaps replaced
	suspects map[string]bool  // the doubts that come from a finding
	verdicts map[string]error // the doubts that were read; nil: the file is good, or was restored
	disputed map[blob.ID]bool // see survey.blobs
	journals []repository.Problem
}

func newExaminer(sc *scope) *examiner {
	none := facts{doubts: map[string]bool{}, verdicts: map[string]error{}, disputed: map[blob.ID]bool{}}
	return &examiner{scope: sc, facts: none}
}

// suspect doubts the files that findings name, and reports whether a journal is among them.
func (ex *examiner) suspect(findings []finding.Finding) (hasJournal bool) {
	ex.suspects = map[string]bool{}
	for _, f := range findings {
		if f.Kind != finding.DamagedRepository {
			continue
		}
		for _, name := range f.Extent().Names() {
			ex.suspects[name] = true
			ex.doubts[name] = true
			hasJournal = hasJournal || isJournal(name)
		}
	}
	return hasJournal
}

// examine surveys the copy, and doubts the files that are missing or have a wrong size. It returns the needed files,
// except the blobs, that were in doubt before and have no verdict.
func (ex *examiner) examine(ctx context.Context) (s *survey, needed []heal.File, err error) {
	s, err = ex.survey(ctx, func(s *survey, f heal.File) {
		if size := s.size(f.Name); size < 0 || f.Size >= 0 && size != f.As(size).Size {
			ex.doubts[f.Name] = true
		}
		if ex.awaitsVerdict(s, f) {
			needed = append(needed, ex.withEntry(ctx, s, f))
		}
	})
	if err != nil {
		return nil, nil, err
	}

	ex.doubtProblems(s)
	return s, needed, nil
}

// doubtedBlobs returns the needed blobs that were in doubt before a survey and have no verdict.
func (ex *examiner) doubtedBlobs(ctx context.Context, s *survey) (needed []heal.File, _ error) {
	for b, err := range s.blobs() {
		if err != nil {
			return nil, err
		}
		if f := heal.BlobOf(b); ex.awaitsVerdict(s, f) {
			needed = append(needed, f)
		}
	}
	for _, f := range ex.unloggedSuspects(ctx, s) {
		if ex.awaitsVerdict(s, f) {
			needed = append(needed, f)
		}
	}
	return needed, nil
}

func (ex *examiner) awaitsVerdict(s *survey, f heal.File) bool {
	_, isJudged := ex.verdicts[f.Name]
	return s.doubts[f.Name] && !isJudged && !isEntry(f.Name)
}

// doubtProblems doubts the files that the catalog complains of. An entry that does not fit may be the one before it.
func (ex *examiner) doubtProblems(s *survey) {
	for _, p := range s.problems {
		if _, isData := repository.ParseFileName(p.File); isData && s.size(p.File) >= 0 {
			ex.doubts[""] = true // it lies after a gap, or its .dat is wrong: the next survey shows whether that lasts
			continue
		}
		ex.doubts[p.File] = true
		if name, err := history.ParseName(path.Base(p.File)); err == nil && name.Number > 0 {
			name.Number--
			ex.doubts[name.Path()] = true
		}
	}
}

// withEntry makes the check of a suspect increment decode it: a command may have found a fault that no hash shows.
func (ex *examiner) withEntry(ctx context.Context, s *survey, f heal.File) heal.File {
	if _, isData := repository.ParseFileName(f.Name); !isData || !ex.suspects[f.Name] || f.IsDecoded() {
		return f
	}
	for _, chain := range repository.ByChain(s.Past.Increments) {
		if stamp := repository.StampOf(f.Name); stamp < chain[0].Stamp || stamp > chain[len(chain)-1].Stamp {
			continue
		}
		whole, _, _ := s.Repo.Logged(ctx, chain) // the survey reports the faults
		for _, inc := range whole {
			if inc.File == f.Name {
				return f.WithEntry(inc)
			}
		}
	}
	return f
}

// unloggedSuspects returns the suspects that verify reads, although no recovery point of the log needs them: the blobs
// of stale increments and of the journal.
func (ex *examiner) unloggedSuspects(ctx context.Context, s *survey) (files []heal.File) {
	if len(ex.suspects) == 0 || s.Catalog == nil {
		return nil
	}
	incs := slices.Clone(s.Past.Stale)
	if live, err := s.Past.Journal(ctx, ex.Place); err == nil { // checkJournals reports damage
		incs = append(incs, live)
	}
	for _, inc := range incs {
		for b, err := range blob.InStore(repository.Blobs(ctx, ex.Place, inc)) {
			if f := heal.BlobOf(b); err == nil && ex.suspects[f.Name] {
				files = append(files, f)
			}
		}
	}
	return files
}

func isJournal(name string) bool { return path.Dir(name) == journal.Dir }

func (ex *examiner) checkJournals(ctx context.Context, s *survey) (err error) {
	if s.Catalog != nil {
		ex.journals, err = repository.JournalProblems(ctx, ex.Place, s.Past.Head)
	}
	return err
}

// checkEach reads the files that have no verdict, and doubts the lost ones. It ends at one that cannot be read.
func (ex *examiner) checkEach(ctx context.Context, files iter.Seq[stop], passed func(stop)) error {
	decoders := make(chan struct{}, decodersAtOnce)
	check := func(ctx context.Context, f stop) error {
		if _, isJudged := ex.verdicts[f.Name]; f.err != nil || isJudged {
			return f.err
		}
		if f.IsDecoded() {
			decoders <- struct{}{}
			defer func() { <-decoders }()
		}
		return f.Check(ctx, ex.Place)
	}
	for f, err := range streams.Ahead(ctx, files, filesAtOnce, check) {
		if err != nil && (f.err != nil || !heal.IsLost(err)) {
			return err
		} else if err != nil {
			ex.doubts[f.Name] = true
		}
		passed(f)
	}
	return nil
}

// download returns how many bytes the check of a file reads.
func (ex *examiner) download(s *survey, f heal.File) int64 {
	if inc, ok := repository.ParseFileName(f.Name); ex.isSealed() && (isBlob(f) || ok && inc.Kind == history.Delta) {
		return 0
	} else if f.Size < 0 {
		return max(s.size(f.Name), 0)
	} else if f.PatchSize > 0 {
		f = f.As(s.size(f.Name))
	}
	return f.Size
}

// listBlobs lists the directories of some blobs, and doubts those that are missing or have a wrong size. Of the others
// it returns those that isRecent selects.
func (ex *examiner) listBlobs(ctx context.Context, dirs []packedBlobs,
	isRecent func(entries []fs.DirEntry, name string) bool) (recent []sizedBlob, _ error) {
	type listing struct {
		doubts []string
		recent []sizedBlob
		err    error
	}
	list := func(ctx context.Context, dir packedBlobs) (l listing) {
		needed := dir.unpack()
		if len(needed) == 0 {
			return l
		}
		var entries []fs.DirEntry
		entries, l.err = dirlimit.ListIfAny(ctx, ex.Place, path.Dir(needed[0].name()))
		for _, b := range needed {
			if name := b.name(); sizeIn(entries, path.Base(name)) != int64(b.Size) {
				l.doubts = append(l.doubts, name)
			} else if isRecent(entries, name) {
				l.recent = append(l.recent, b)
			}
		}
		return l
	}
	for _, l := range streams.Ahead(ctx, slices.Values(dirs), dirsAtOnce, list) {
		if l.err != nil {
			return nil, l.err
		}
		for _, name := range l.doubts {
			ex.doubts[name] = true
		}
		recent = append(recent, l.recent...)
	}
	return recent, nil
}
