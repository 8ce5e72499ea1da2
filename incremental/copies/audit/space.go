package audit

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/copies/heal"
	"zodbrepl/incremental/copies/reserve"
	"zodbrepl/internal/fault"
)

// Healing leaves the reserve of the disks: see package reserve. It claims the space for a file before it reads the
// file. Entries, names and .dat files claim none: they are small, and show what else the copy needs.

// healingSpace claims the space for the files that a restorer writes, and puts off those that do not fit.
type healingSpace struct {
	*scope
	spacePlan
	pool    *donorPool
	guard   *reserve.Guard
	urgency reserve.Urgency // of the files in newest
}

// spacePlan shows which files come first, and which wait for space.
type spacePlan struct {
	newest   map[string]bool   // the files of the newest chain and its bases, and its blobs that are in doubt
	putOff   map[string]int64  // with their sizes
	shortage *reserve.Shortage // of the first file that was put off
}

func newSpace(sc *scope, pool *donorPool) *healingSpace {
	plan := spacePlan{putOff: map[string]int64{}}
	return &healingSpace{scope: sc, pool: pool, guard: sc.reserveGuard(), spacePlan: plan}
}

func (sc *scope) reserveGuard() *reserve.Guard {
	site := sc.Reserve
	site.Newest = sc.Repository
	site.Blobs = cmp.Or(site.Blobs, sc.Blobs)
	site.Copies = append([]string{sc.Repository.String()}, site.Copies...)
	for _, c := range sc.Copies {
		site.Copies = append(site.Copies, c.Dir)
	}
	return site.Guard()
}

// plan moves the files of the newest chain to the front. They are urgent only if all of them can be restored:
// half a chain is of no use, and would take the space of the full backup that must follow.
func (sp *healingSpace) plan(ctx context.Context, s *survey, needed []heal.File) error {
	sp.newest = map[string]bool{}
	sp.urgency = reserve.CanWait
	for _, f := range s.newest.Files {
		sp.newest[f.Name] = true
	}
	if slices.ContainsFunc(needed, isBlob) {
		for b, err := range s.newest.blobs() {
			if err != nil {
				return err
			}
			if name := heal.BlobOf(b).Name; s.doubts[name] {
				sp.newest[name] = true
			}
		}
	}
	isOlder := func(f heal.File) int { return count(!sp.newest[f.Name]) }
	slices.SortStableFunc(needed, func(a, b heal.File) int { return isOlder(a) - isOlder(b) })

	var files, blobs, spooled int64
	for _, f := range needed {
		switch {
		case !sp.newest[f.Name]:
		case isBlob(f):
			blobs += reserve.Stored(f.Size)
		default:
			cost, ok := sp.firstCost(ctx, f)
			if !ok {
				return nil
			}
			files, spooled = files+reserve.Stored(cost.Stored), max(spooled, cost.Spooled)
		}
	}
	if files+blobs == 0 {
		return nil
	}
	all := []reserve.Write{{To: sp.disk(), Bytes: files}, {To: sp.disk().OfBlobs(), Bytes: blobs},
		sp.spooling(spooled)}
	if sp.guard.Check(ctx, reserve.Urgent, all...) == nil {
		sp.urgency = reserve.Urgent
	}
	return nil
}

// firstCost returns the cost of a file from the first donor that has it.
func (sp *healingSpace) firstCost(ctx context.Context, f heal.File) (heal.Cost, bool) {
	for _, src := range sp.pool.sources(false) {
		cost, err := f.CostFrom(ctx, src)
		if sp.pool.failed(src, err); err == nil {
			return cost, true
		}
	}
	return heal.Cost{}, false
}

func (sp *healingSpace) disk() reserve.Disk { return reserve.Copy(sp.Place, sp.Dir) }

func (sp *healingSpace) spooling(bytes int64) reserve.Write {
	return reserve.Write{To: reserve.Copy(sp.Repository, sp.Repository.String()), Bytes: bytes}
}

// claim claims the space for a file from a donor, without reading the file. A *reserve.Shortage means that the donor
// has it; for a blob that is assumed, which saves a request for each. Several goroutines may call claim at once.
func (sp *healingSpace) claim(ctx context.Context, src backend.Source, f heal.File) (release func(), _ error) {
	if isEntry(f.Name) {
		return func() {}, nil
	}
	cost, err := f.CostFrom(ctx, src)
	if sp.pool.failed(src, err); err != nil {
		return nil, err
	}

	disk, urgency := sp.disk(), reserve.CanWait
	if isBlob(f) {
		disk = disk.OfBlobs()
	}
	if sp.newest[f.Name] {
		urgency = sp.urgency
	}
	stored := reserve.Write{To: disk, Bytes: reserve.Stored(cost.Stored)}
	release, err = sp.guard.Claim(ctx, urgency, stored, sp.spooling(cost.Spooled))
	if short, ok := errors.AsType[*reserve.Shortage](err); ok {
		err = fault.New(nil, "").Because(short).Remedy("%s", short.Step())
	}
	return release, err
}

func isShortage(err error) bool { return errors.As(err, new(*reserve.Shortage)) }

// putsOff notes a file of an older chain for which only space is missing, and reports whether it is one.
func (sp *healingSpace) putsOff(f heal.File, obstacle error) bool {
	delete(sp.putOff, f.Name)
	short, ok := errors.AsType[*reserve.Shortage](obstacle)
	if !ok || sp.newest[f.Name] {
		return false
	}
	sp.putOff[f.Name] = max(f.Size, 0)
	sp.shortage = cmp.Or(sp.shortage, short)
	return true
}
