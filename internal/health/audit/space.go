package audit

import (
	"cmp"
	"context"
	"errors"
	"io/fs"
	"path"
	"slices"
	"time"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/finding"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/health/auditstate"
	"zodbrepl/internal/health/heal"
	"zodbrepl/internal/health/reserve"
	"zodbrepl/internal/text/units"
)

// Healing leaves the reserve of the disks: see package reserve. It claims the space for a file before it reads the
// file. Entries, names and .dat files claim none: they are small, and show what else the copy needs.

// healingSpace is what a run knows about the space for its healing.
type healingSpace struct {
	guard    *reserve.Guard
	newest   map[string]bool // the files of the newest chain and its bases, and its blobs that are in doubt
	urgency  reserve.Urgency // of those
	putOff   map[string]int64
	shortage *reserve.Shortage // of the first file that was put off
}

func (s Site) newSpace() healingSpace {
	site := s.Reserve
	site.Newest = s.Repository
	site.Blobs = cmp.Or(site.Blobs, s.Blobs)
	site.Copies = append([]string{s.Repository.String()}, site.Copies...)
	for _, c := range s.Copies {
		site.Copies = append(site.Copies, c.Dir)
	}
	return healingSpace{guard: site.Guard(), putOff: map[string]int64{}}
}

// planSpace moves the files of the newest chain to the front. They are urgent only if all of them can be restored:
// half a chain is of no use, and would take the space of the full backup that must follow.
func (r *run) planSpace(ctx context.Context, s *survey, needed []heal.File) error {
	r.space.newest = map[string]bool{}
	r.space.urgency = reserve.CanWait
	for _, f := range s.newest.Files {
		r.space.newest[f.Name] = true
	}
	if slices.ContainsFunc(needed, isBlob) {
		for b, err := range s.newest.blobs() {
			if err != nil {
				return err
			}
			if name := heal.BlobOf(b).Name; s.doubts[name] {
				r.space.newest[name] = true
			}
		}
	}
	isOlder := func(f heal.File) int { return count(!r.space.newest[f.Name]) }
	slices.SortStableFunc(needed, func(a, b heal.File) int { return isOlder(a) - isOlder(b) })

	var files, blobs, spooled int64
	for _, f := range needed {
		switch {
		case !r.space.newest[f.Name]:
		case isBlob(f):
			blobs += reserve.Stored(f.Size)
		default:
			cost, ok := r.firstCost(ctx, f)
			if !ok {
				return nil
			}
			files, spooled = files+reserve.Stored(cost.Stored), max(spooled, cost.Spooled)
		}
	}
	if files+blobs == 0 {
		return nil
	}
	all := []reserve.Write{{To: r.disk(), Bytes: files}, {To: r.disk().OfBlobs(), Bytes: blobs}, r.spooling(spooled)}
	if r.space.guard.Check(ctx, reserve.Urgent, all...) == nil {
		r.space.urgency = reserve.Urgent
	}
	return nil
}

// firstCost returns the cost of a file from the first donor that has it.
func (r *run) firstCost(ctx context.Context, f heal.File) (heal.Cost, bool) {
	for _, src := range r.sources(false) {
		cost, err := f.CostFrom(ctx, src)
		if r.failed(src, err); err == nil {
			return cost, true
		}
	}
	return heal.Cost{}, false
}

func (r *run) disk() reserve.Disk { return reserve.Copy(r.Place, r.Dir) }

func (r *run) spooling(bytes int64) reserve.Write {
	return reserve.Write{To: reserve.Copy(r.Repository, r.Repository.String()), Bytes: bytes}
}

// claim claims the space for a file from a donor, without reading the file. A *reserve.Shortage means that the donor
// has it; for a blob that is assumed, which saves a request for each. Several goroutines may call claim at once.
func (r *run) claim(ctx context.Context, src backend.Source, f heal.File) (release func(), _ error) {
	if isEntry(f.Name) {
		return func() {}, nil
	}
	cost, err := f.CostFrom(ctx, src)
	if r.failed(src, err); err != nil {
		return nil, err
	}

	disk, urgency := r.disk(), reserve.CanWait
	if isBlob(f) {
		disk = disk.OfBlobs()
	}
	if r.space.newest[f.Name] {
		urgency = r.space.urgency
	}
	stored := reserve.Write{To: disk, Bytes: reserve.Stored(cost.Stored)}
	release, err = r.space.guard.Claim(ctx, urgency, stored, r.spooling(cost.Spooled))
	if short, ok := errors.AsType[*reserve.Shortage](err); ok {
		err = fault.New(nil, "").Because(short).Remedy("%s", short.Step())
	}
	return release, err
}

func isShortage(err error) bool { return errors.As(err, new(*reserve.Shortage)) }

// putsOff notes a file of an older chain for which only space is missing, and reports whether it is one.
func (r *run) putsOff(f heal.File, obstacle error) bool {
	delete(r.space.putOff, f.Name)
	short, ok := errors.AsType[*reserve.Shortage](obstacle)
	if !ok || r.space.newest[f.Name] {
		return false
	}
	r.space.putOff[f.Name] = max(f.Size, 0)
	r.space.shortage = cmp.Or(r.space.shortage, short)
	return true
}

func (r *run) isPutOff(name string) bool {
	_, ok := r.space.putOff[name]
	return ok && r.verdicts[name] != nil
}

// checkDonor returns nil if another copy has a lost file. For one that is put off the size must do, or each prune
// would download it.
func (r *run) checkDonor(ctx context.Context, src backend.Source, f heal.File) error {
	if !r.isPutOff(f.Name) {
		return f.Check(ctx, src)
	}
	_, err := f.CostFrom(ctx, src)
	return err
}

// hasOtherProblem reports whether the last survey has a problem that no lost file of an older chain explains.
func (r *run) hasOtherProblem() bool {
	return r.last == nil || slices.ContainsFunc(r.last.problems, func(p repository.Problem) bool {
		_, isData := repository.ParseFileName(p.File)
		isOfChain := isData || path.Ext(p.File) == ".blobs" || path.Ext(p.File) == ".dat"
		return !isOfChain || r.space.newest[p.File]
	})
}

// putOffDamage returns the damage of a copy if all of it only waits for space, and nil otherwise.
func (r *run) putOffDamage() error {
	var names []string
	var total int64
	for name, damage := range r.verdicts {
		if r.isPutOff(name) {
			names, total = append(names, name), total+reserve.Stored(r.space.putOff[name])
		} else if damage != nil {
			return nil
		}
	}
	if names == nil || r.hasOtherProblem() || r.obstacle != nil || r.vanished != nil || len(r.disputed) > 0 {
		return nil
	}

	where, short, kind := r.Place.String(), *r.space.shortage, fault.Corrupt
	if short.Where == where { // else the space is for one download at a time
		short.Need += max(total-short.Need, 0)
	}
	next := short.Step()
	if errors.Is(r.verdicts[slices.Min(names)], fault.Gap) {
		kind = fault.Gap
		next = fault.Stepf("%s\nor give up only the backups that depend on a missing file: %s", next,
			heal.GiveUp(where, r.recoveryKey()...))
	}
	return backend.Damaged(where, fault.New(errors.Join(kind, fault.PutOff),
		"%s has lost %s of older backups (%s, the first is %s); their restoration is put off until the "+
			"daily audit finds space", where,
		fault.Count(len(names), "file"), units.Bytes(total), slices.Min(names)).Because(&short).Remedy("%s", next))
}

// recoveryKey returns the option that a command needs to decrypt the copy.
func (r *run) recoveryKey() []any {
	if r.isSealed() {
		return []any{"--key", "RECOVERY.KEY"}
	}
	return nil
}

// restateFindings gives the findings of other commands the level and the step of r.Damage, if all of their files only
// wait for space.
func (r *run) restateFindings(ctx context.Context) error {
	if !errors.Is(r.Damage, fault.PutOff) {
		return nil
	}
	findings, damaged := finding.Open(ctx, "", r.Place), r.damagedFiles()
	isOther := func(name string) bool { return damaged[name] == nil }
	for _, f := range findings.All() {
		names := f.Extent().Names()
		if f.Kind != finding.DamagedRepository || names == nil || slices.ContainsFunc(names, isOther) {
			continue
		}
		restated := finding.New(f.Kind, f.Depth, f.Subject, r.Damage).WithExtent(f.Extent())
		if err := findings.Revise(ctx, &restated, finding.Finding.Extent); err != nil {
			return err
		}
	}
	return nil
}

// notePutOff keeps in the record since when the rounds have left files unrestored, for lack of space or of a source.
func (r *run) notePutOff() {
	switch rec := &r.record; {
	case r.space.shortage != nil, r.Damage != nil:
		rec.PutOff = cmp.Or(rec.PutOff, r.now)
	case r.IsComplete && !rec.Round.HasFault:
		rec.PutOff = time.Time{}
	}
}

// incidentBegan returns the time from which earlier healings have the same cause as those of this run. A healing that
// was put off takes several days.
func (r *run) incidentBegan(ctx context.Context) time.Time {
	began := r.now
	for _, depth := range []auditstate.Depth{auditstate.Present, auditstate.Intact} {
		if since := r.of.Read(ctx, depth).PutOff; !since.IsZero() && since.Before(began) {
			began = since
		}
	}
	return began.Add(-oneIncident)
}

// removeKept ends the replaced files of a copy in which a whole round has found no fault. A failure keeps them until
// the next round, or for good if the account may not delete.
func (r *run) removeKept(ctx context.Context) {
	if !r.MayWrite || r.depth != auditstate.Present {
		return
	}
	err := heal.RemoveKept(ctx, r.Place, r.now)
	if err != nil && !errors.Is(err, fs.ErrPermission) {
		r.Log.Info("old files in damaged/ were not removed", "repository", r.Place, "err", err)
	}
}
