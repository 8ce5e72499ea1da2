package retention

import (
	"cmp"
	"context"
	"errors"
	"io/fs"
	"iter"
	"path"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"zodbrepl/incremental/backend/dirlimit"
	"zodbrepl/incremental/blob"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/internal/blobstore"
	"zodbrepl/incremental/internal/layout"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/streams"
	"zodbrepl/internal/sys/clock"
	"zodbrepl/internal/sys/durable"
	"zodbrepl/internal/sys/kernel"
)

// orphans are the increments of a chain that cannot be recovered, because others have removed a part before them, such
// as a find -mtime.
type orphans struct {
	// expiredFull is their full backup, if that has lost its entry and has expired with them.
	expiredFull repository.Stamp

	of    repository.Stamp // of the chain that can be recovered up to there; "": none of it can
	incs  []repository.Increment
	stays string // why; "": they go
	// haveExpired: the policy would let them go if nothing was missing. So it does not matter whether the part before
	// them can be found.
	haveExpired bool
}

func (o orphans) has(name history.Name) bool {
	_, found := slices.BinarySearchFunc(o.incs, name, func(inc repository.Increment, n history.Name) int {
		return inc.Entry.Name.Compare(n)
	})
	return found
}

// relevant returns those of some files without entries that may be a reason to keep the orphans.
func (o orphans) relevant(files []string) []string {
	return slices.DeleteFunc(slices.Clone(files), func(file string) bool {
		return o.haveExpired && repository.IsKnownName(file) && repository.StampOf(file) < o.incs[0].Stamp
	})
}

// result returns them in the form of a chain.
func (o orphans) result(now time.Time) PrunedChain {
	first, last := o.incs[0], o.incs[len(o.incs)-1]
	c := PrunedChain{Chain: first.Stamp, First: first.Made(now), Last: last.Made(now), Increments: len(o.incs),
		Reasons: []string{}}
	for _, inc := range o.incs {
		c.Stored += inc.StoredSize()
	}
	if o.stays == "" {
		c.Removed = c.Increments
	} else {
		c.Reasons = append(c.Reasons, o.stays)
	}
	return c
}

// findOrphans finds the orphans of each chain of the log. held has the reasons of the holds.
func (p *prune) findOrphans(ctx context.Context, held map[repository.Stamp][]string) error {
	p.orphans = nil
	whole := make(map[history.Name]bool) // the entries that can be recovered
	chains := make(map[history.Name]*repository.Chain)
	for i := range p.chains {
		for _, inc := range p.chains[i].Increments {
			if inc.Entry != nil {
				whole[inc.Entry.Name], chains[inc.Entry.Data.Chain] = true, &p.chains[i]
			}
		}
	}
	strange := p.withoutExpiredFulls(p.repo.Unpublished(ctx, p.chains))
	retained := sync.OnceValue(func() []repository.Stamp { return p.retainedMoments(whole) })
	for _, incs := range repository.ByChain(p.past.Increments) {
		o := orphans{incs: slices.DeleteFunc(slices.Clone(incs), func(inc repository.Increment) bool {
			return whole[inc.Entry.Name]
		})}
		if len(o.incs) == 0 {
			continue
		}
		end := int64(0)
		if c := chains[incs[0].Entry.Data.Chain]; c != nil {
			o.of, end = c.Stamp, c.End()
		}
		var err error
		o.haveExpired = p.haveExpired(incs, retained())
		hasLostFull := o.haveExpired && incs[0].Kind != history.Full
		if full := p.lostFull(incs[0]); hasLostFull && !slices.Contains(retained(), full) {
			o.expiredFull = full
		}
		switch reasons := held[o.incs[0].Stamp]; {
		case !p.Orphans && !o.haveExpired:
			o.stays = "incomplete: see --orphans"
		case len(reasons) > 0:
			o.stays = reasons[0]
		default:
			o.stays, err = p.mayBeOfUse(ctx, o, end, o.relevant(strange))
		}
		if err != nil {
			return err
		}
		p.orphans = append(p.orphans, o)
	}
	return ctx.Err()
}

// losesOrphans reports whether the part of a chain after its gap is removed.
func (p *prune) losesOrphans(chain repository.Stamp) bool {
	return slices.ContainsFunc(p.orphans, func(o orphans) bool { return o.of == chain && o.stays == "" })
}

// retainedMoments returns the stamps that the policy would retain if no file was missing, sorted. whole has the
// entries that are no orphans.
func (p *prune) retainedMoments(whole map[history.Name]bool) (stamps []repository.Stamp) {
	var all []moment
	for _, c := range p.chains {
		all = append(all, p.digestOf(c).moments()...)
	}
	for _, inc := range p.past.Increments {
		if !whole[inc.Entry.Name] {
			all = append(all, momentOf(inc))
		}
	}
	slices.SortStableFunc(all, func(a, b moment) int { return cmp.Compare(b.stamp, a.stamp) })
	for i, words := range slices.Backward(p.keptByAnyClock(slices.Values(all))) {
		if words != 0 {
			stamps = append(stamps, repository.StampAt(time.Unix(all[i].stamp, 0)))
		}
	}
	return stamps
}

// haveExpired reports whether the policy and the names would let a chain go if none of its files was missing.
func (p *prune) haveExpired(incs []repository.Increment, retained []repository.Stamp) bool {
	first, last := incs[0], incs[len(incs)-1]
	from, to := p.chainsAround(last.Entry.Name.Next())
	if i, _ := slices.BinarySearch(retained, first.Stamp); i < len(retained) && retained[i] <= last.Stamp {
		return false
	}
	return p.hasExpired(cmp.Or(p.lostFull(first), min(from, first.Stamp)), to)
}

// mayBeOfUse returns why orphans of a chain that ends there stay, "" when nothing can be recovered from them: the part
// before them is really missing, and is not in the repository under another name.
func (p *prune) mayBeOfUse(ctx context.Context, o orphans, end int64, strange []string) (why string, err error) {
	lost := make(map[repository.Stamp]bool)
	for _, inc := range o.incs {
		there := p.repo.Has(inc.File)
		if !there {
			lost[inc.Stamp] = true
			err := streams.TryOpen(ctx, p.repo.Source(), inc.File) // the listing may be incomplete
			if err != nil && !errors.Is(err, fs.ErrNotExist) {
				return "", err
			}
			there = err == nil
		}
		if there && inc.IsPatch() {
			if isUseless, err := p.isUselessPatch(ctx, o, inc); err != nil {
				return "", err
			} else if isUseless && !p.isStayingOrphan(inc.Base()) {
				continue
			}
		}
		if there && inc.Start <= end || inc.End <= end { // a link, or it overlaps, or it brings blobs of the others
			strange = append(strange, inc.File)
		}
	}
	for _, name := range p.repo.Names() {
		if lost[repository.StampOf(name)] && !repository.IsKnownName(name) {
			strange = append(strange, name)
		}
	}
	if len(strange) > 0 {
		return "incomplete, but see " + strange[0], nil
	}
	return "", nil
}

// isUselessPatch reports whether the patch of some orphans has expired, or its base is really incomplete.
func (p *prune) isUselessPatch(ctx context.Context, o orphans, patch repository.Increment) (bool, error) {
	if o.haveExpired {
		return true, nil
	}
	_, err := patch.CheckBase(ctx, p.repo.Source())
	if errors.Is(err, fault.Gap) {
		return true, nil
	}
	return false, err
}

// unlistedBlobs adds the blobs that no list names to what is removed. Those of later transactions, and young files,
// may be of an increment that is on its way here.
func (p *prune) unlistedBlobs(ctx context.Context, r *removal) error {
	past := p.past
	if r.keepBlobs || len(past.Increments) == 0 || len(p.repo.Unpublished(ctx, p.chains)) > 0 {
		return ctx.Err() // what repozo made has no list
	}
	incs := slices.DeleteFunc(slices.Concat(past.Increments, past.Stale), func(inc repository.Increment) bool {
		return inc.Entry.Data.Blobs != nil && !p.repo.Has(inc.Entry.Data.Blobs.File) || r.unreadable[inc.Entry.Name]
	})
	lists, err := r.allLists(ctx, incs)
	if err != nil {
		return err
	}
	n := 0
	for _, err := range lists {
		if err != nil {
			return r.unlessDamagedList(err)
		}
		n++
	}

	unlisted := func(name string, e fs.DirEntry) {
		tid, err := blobstore.TIDOf(e)
		changed, size := lastChange(ctx, e)
		if err == nil && !past.EndsBefore(tid) && p.now.Sub(changed) > 24*time.Hour {
			r.others = append(r.others, name)
			r.bytes += size
			r.blobs++
		}
	}
	for share := range blobstore.Shares(n, comparedBlobs) {
		known, err := r.listedIn(ctx, share, lists, n)
		if err != nil {
			return r.unlessDamagedList(err)
		}
		if err := share.Compare(ctx, p.repo.Source(), known, nil, unlisted); err != nil {
			return err
		}
	}
	return nil
}

// comparedBlobs is how many blobs unlistedBlobs holds at once, 24 bytes each. More take another pass over the lists.
const comparedBlobs = 1 << 19

// listedIn returns the blobs of a share that an abridged chain lists, or that are among the n blobs of lists.
func (r *removal) listedIn(ctx context.Context, share blobstore.Share, lists iter.Seq2[blob.Blob, error], n int) (
	[]blobstore.Expected, error) {
	known := make([]blobstore.Expected, 0, n/share.Of+n/100) // a slice that grows would take twice the memory
	for b, err := range lists {
		if err != nil {
			return nil, err
		}
		if share.Has(b.OID) {
			known = append(known, blobstore.Ignore(b.ID))
		}
	}

	byID := func(k blobstore.Expected, id blob.ID) int { return k.Compare(id) }
	for _, c := range r.abridged {
		sorted := len(known)
		for b, err := range r.blobsOf(ctx, c, 0, c.count) {
			if err != nil {
				return nil, err
			}
			if _, isKnown := slices.BinarySearchFunc(known[:sorted], b.ID, byID); !isKnown && share.Has(b.OID) {
				known = append(known, blobstore.Ignore(b.ID))
			}
		}
		slices.SortFunc(known, func(a, b blobstore.Expected) int { return a.Compare(b.ID) })
	}
	return known, nil
}

// expiredDirs adds the directories that have been in quarantine for longer than they are to stay. Their names tell
// since when, also for the next run if this one dies. A part of the history that is younger proves that the clock was
// wrong. A directory with a file of somebody else stays, and so does one with a name in force.
func (p *prune) expiredDirs(ctx context.Context, r *removal, until time.Time) error {
	for _, dir := range p.repo.QuarantineDirs() {
		since, err := repository.ParseStamp(strings.TrimPrefix(dir, layout.QuarantinePrefix))
		if err != nil || !since.Time().Before(until) {
			continue
		}
		reading, err := findReaders(ctx, p.repo.Source(), dir)
		if err != nil {
			return err
		}
		named, err := hasNames(ctx, p.repo.Source(), dir)
		if err != nil {
			return err
		}
		if named {
			p.Log.Warn("a history in quarantine has named moments: it is kept until its names are dropped",
				"directory", dir, "next", fault.Stepf("list the names: %s\nthen drop each with --drop-name of prune, "+
					"with the same -r", fault.Run("list", "-r", fault.Path(p.repo.Source(), dir))))
		}
		if named || len(reading.running) > 0 {
			continue
		}
		var files []string
		size, others, dirs := int64(0), 0, []string{""}
		for i := 0; i < len(dirs); i++ {
			entries, err := p.repo.Source().List(ctx, path.Join(dir, dirs[i]))
			if err != nil {
				return err
			}
			for _, e := range entries {
				name := path.Join(dirs[i], e.Name())
				ours, isPassing := origin(name)
				fi, err := e.Info()
				switch {
				case err == nil && ours && fi.Mode().IsRegular() && (isPassing || fi.ModTime().Before(until)):
					files, size = append(files, path.Join(dir, name)), size+fi.Size()
				case i == 0 && e.IsDir() && slices.Contains(append(repository.HistoryDirs(), layout.StandbyDir,
					layout.DrillsDir, layout.FindingsDir, layout.ReadersDir), name):
					dirs = append(dirs, name)
				default:
					others++
				}
			}
		}
		if others == 0 {
			for _, in := range slices.Backward(dirs) { // first those in it
				r.dirs = append(r.dirs, path.Join(dir, in))
			}
			r.others, r.bytes = append(r.others, files...), r.bytes+size
			p.res.Expired += len(files)
		}
	}
	return nil
}

// origin reports whether zodbrepl or repozo gives a file of a repository such a name, and whether a command that only
// reads the repository may have made it: a lock, a hint, a finding, a lease, or the evidence of a drill. The
// drop of a name counts as one too.
func origin(name string) (ours, isPassing bool) {
	dir, file := path.Split(name)
	switch strings.TrimSuffix(dir, "/") {
	case "":
		isLock := strings.HasPrefix(file, "zodbrepl.")
		return isLock || repository.StampOf(file) != "", isLock
	case layout.DrillsDir, layout.ReadersDir:
		return repository.StampOf(file) != "", true
	case layout.HintsDir, layout.FindingsDir, layout.NamesDir:
		return true, true
	}
	return true, false
}

// expired adds the files that have been in quarantine for longer than they are to stay. Only their own host knows
// since when, from the time at which they were renamed. Without a chain they are all that there is, and stay.
func (p *prune) expired(ctx context.Context, r *removal) error {
	if len(p.chains) == 0 {
		return nil
	}
	until := p.Quarantine.Before(p.now)
	if err := p.expiredDirs(ctx, r, until); err != nil || p.Local == "" {
		return err
	}
	look := func(dir string) error {
		entries, err := dirlimit.ListIfAny(ctx, p.repo.Source(), dir)
		for _, e := range entries {
			name := strings.TrimPrefix(dir+"/"+e.Name(), "/")
			changed, size := lastChange(ctx, e)
			if strings.HasSuffix(name, durable.QuarantineSuffix) && e.Type().IsRegular() && changed.Before(until) {
				r.others, r.bytes = append(r.others, name), r.bytes+size
				p.res.Expired++
			}
		}
		return err
	}
	err := look("")
	for dir := range blobstore.Dirs {
		err = errors.Join(err, look(dir))
	}
	return err
}

// lastChange returns when a file of this host was last written, renamed or linked, and its size. What is not known
// counts as now.
func lastChange(ctx context.Context, e fs.DirEntry) (time.Time, int64) {
	fi, err := e.Info()
	if err == nil {
		if st, ok := fi.Sys().(*syscall.Stat_t); ok {
			return clock.LastChange(ctx, kernel.Changed(st), fi.ModTime()), fi.Size()
		}
	}
	now := clock.Now(ctx)
	return now.AddDate(1, 0, 0), 0
}
