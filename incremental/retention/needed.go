package retention

import (
	"cmp"
	"context"
	"errors"
	"iter"
	"slices"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/backend/dirlimit"
	"zodbrepl/incremental/blob"
	"zodbrepl/incremental/catalog"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/internal/blobstore"
	"zodbrepl/incremental/internal/layout"
	"zodbrepl/incremental/journal"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/streams"
)

// Needs are the files in a bucket that the recovery of some chains reads.
type Needs struct {
	Files []string                    // sorted; without blobs
	Blobs iter.Seq2[blob.Blob, error] // sorted; the bucket may also have those whose State is not blob.Stored
	// Problem is why more may be needed: an entry, a blob list or a name is damaged or missing.
	Problem error
	failure error // of a read that may succeed later
}

// Needed returns what a bucket must keep for the chain with the full backup from, for all later chains, and for the
// newest and the named recovery points. It omits the files of those increments up to the entry known, which may be
// zero. The bases of patches are included. It reads no transaction and no blob.
func Needed(ctx context.Context, src backend.Source, from, known history.Name) (n Needs, err error) {
	repo, err := repository.OpenAbridged(ctx, src, catalog.Recent)
	if err != nil {
		return n, err
	}
	past, err := repo.Past(ctx)
	if err != nil {
		return n, err
	}
	named, err := namedFulls(ctx, repo)
	n.note(err)
	if known == (history.Name{}) {
		n.Files, err = newestOfRepozo(ctx, repo, past)
		n.note(err)
	}
	for _, problem := range past.Problems {
		n.note(problem)
	}
	var needed, omitted []repository.Increment
	skipped := map[history.Name]bool{}
	var unread []history.Range // the abridged chains that are not needed
	chains, bases, needs := repository.ByChain(past.Increments), catalog.BasesOf(past), catalog.Needs{}
	isWanted := func(full history.Name) bool { return full.Compare(from) >= 0 || named[full] }
	for _, chain := range chains {
		if isWanted(chain[0].Entry.Data.Chain) {
			needs.Add(bases, chain[0].Stamp)
		}
	}
	for _, chain := range chains {
		first, last := chain[0].Entry, chain[len(chain)-1].Entry
		isOld := !isWanted(first.Data.Chain) && needs[chain[0].Stamp] == ""
		if isOld && repo.IsAbridged(chain[0].Stamp) {
			unread = append(unread, history.Range{First: first.Name, Last: last.Name})
			continue
		}
		chain, problems, err := repo.Logged(ctx, chain)
		n.note(err)
		for _, problem := range problems {
			n.note(problem)
		}
		for _, inc := range chain {
			switch d := inc.Entry.Data; {
			case isOld:
				skipped[inc.Entry.Name] = true
			case inc.Entry.Name.Compare(known) <= 0:
				skipped[inc.Entry.Name], omitted = true, append(omitted, inc)
			default:
				if needed = append(needed, inc); !inc.Empty() {
					n.Files = append(n.Files, inc.File)
				}
				if d.Blobs != nil {
					n.Files = append(n.Files, d.Blobs.File)
				}
			}
		}
	}
	for _, end := range past.Timeline {
		delete(skipped, end.Name)
	}
	needed, omitted = n.withReadableLists(ctx, src, needed), n.withReadableLists(ctx, src, omitted)
	frame, err := framework(ctx, repo, past, func(name history.Name) bool {
		return skipped[name] || slices.ContainsFunc(unread, func(r history.Range) bool { return r.Has(name) })
	})
	n.Files = slices.Compact(slices.Sorted(slices.Values(append(n.Files, frame...))))
	n.Blobs = blob.Without(repository.AllBlobs(ctx, src, needed), blob.InStore(repository.AllBlobs(ctx, src, omitted)))
	return n, cmp.Or(err, n.failure, ctx.Err())
}

func (n *Needs) note(err error) {
	if fault.IsUnusable(err) || errors.Is(err, fault.Diverged) {
		n.Problem = cmp.Or(n.Problem, err)
	} else {
		n.failure = cmp.Or(n.failure, err)
	}
}

// withReadableLists drops the increments with a damaged blob list, which would hide the blobs of all others.
func (n *Needs) withReadableLists(ctx context.Context, src backend.Source,
	incs []repository.Increment) (good []repository.Increment) {
	check := func(ctx context.Context, inc repository.Increment) error { return repository.CheckBlobs(ctx, src, inc) }
	for inc, err := range streams.Ahead(ctx, slices.Values(incs), blobstore.Jobs, check) {
		if n.note(err); n.failure != nil {
			break
		} else if err == nil {
			good = append(good, inc)
		}
	}
	return good
}

// newestOfRepozo returns the files without an entry that the newest recovery point may consist of.
func newestOfRepozo(ctx context.Context, repo *repository.Repository,
	past *repository.Past) (files []string, _ error) {
	if !slices.ContainsFunc(repo.Files(), func(f repository.Increment) bool { return !past.Mentions(f.File) }) {
		return nil, nil // and no .dat is requested
	}
	c, err := catalog.Of(ctx, repo)
	if err == nil {
		err = c.Arrange(ctx, catalog.Options{Skim: true})
	}
	if err != nil {
		return nil, err
	}
	for _, chain := range c.Stored {
		for _, inc := range chain.Increments {
			if c.Decisive[chain.Stamp] && inc.Entry == nil {
				files = append(files, inc.File, repository.DatName(chain.Stamp))
			}
		}
	}
	damaged, err := checkDats(ctx, repo)
	return files, cmp.Or(err, damaged)
}

// namedFulls returns the chains that have a named recovery point. After an error it returns those that are known.
func namedFulls(ctx context.Context, repo *repository.Repository) (map[history.Name]bool, error) {
	names, problems, err := repository.CheckNames(ctx, repo.Source())
	if err != nil || len(names)+len(problems) == 0 {
		return nil, err
	}
	chains, _, err := repo.Chains(ctx)
	if err != nil {
		return nil, err
	}
	pins, err := findPins(ctx, repo, chains, names)
	fulls := map[history.Name]bool{}
	for _, c := range chains {
		first := firstEntry(c.Increments)
		if first != nil && slices.ContainsFunc(pins, func(p pin) bool { return p.chain == c.Stamp }) {
			fulls[first.Data.Chain] = true
		}
	}
	if err == nil && len(problems) > 0 {
		err = problems[0]
	}
	return fulls, err
}

// framework returns the files that make a history of the increments: the log without the skipped entries, the marks,
// the names, and the journals that no increment has replaced.
func framework(ctx context.Context, repo *repository.Repository, past *repository.Past,
	isSkipped func(history.Name) bool) (files []string, err error) {
	src := repo.Source()
	if backend.AbilitiesOf(src).Has(backend.IsEncrypted) {
		files = append(files, layout.EncryptedMarker)
	}
	journals, err := repository.UnsettledJournals(ctx, src, past.Head.Name)
	if err != nil {
		return nil, err
	}
	dirs := []string{history.Dir, layout.PrunedDir, layout.NamesDir, journal.Dir}
	if backend.AbilitiesOf(src).Has(backend.IsEncrypted) {
		dirs = append(dirs, layout.EncryptedMeta)
	}
	for _, of := range journals {
		dirs = append(dirs, journal.Name(of))
	}
	for _, dir := range dirs {
		entries, err := dirlimit.ListIfAny(ctx, src, dir)
		if err != nil {
			return nil, err
		}
		for _, e := range entries {
			name, err := history.ParseName(e.Name())
			if !e.IsDir() && (err != nil || !isSkipped(name) && !past.Listing.Removed(name)) {
				files = append(files, dir+"/"+e.Name())
			}
		}
	}
	return files, nil
}
