package retention

import (
	"cmp"
	"context"
	"errors"
	"io/fs"
	"log/slog"
	"path"
	"slices"
	"strconv"
	"strings"
	"time"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/blob"
	"zodbrepl/incremental/catalog"
	"zodbrepl/incremental/copies/holds"
	"zodbrepl/incremental/copies/roster"
	"zodbrepl/incremental/finding"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/streams"
)

// holding gathers the facts from which package holds decides.
type holding struct {
	repo   *repository.Repository
	now    time.Time
	bases  catalog.Bases
	chains []candidate // the oldest first

	damage     damage
	standbys   []repository.StandbyStatus
	readers    readers
	forks      []fork
	objections []holds.Objection
	// damagedEntries stop the prune unless they go with their chains, so they are no reason for a hold.
	damagedEntries []history.Name
}

// candidate is a chain or its orphans, with the decision of the policy.
type candidate struct {
	holds.Chain
	incs  []repository.Increment // of an abridged chain, only the ends
	isCut bool                   // only its end has expired
}

func (h *holding) add(incs []repository.Increment, c holds.Chain, isCut bool) {
	c.Stamp = incs[0].Stamp
	c.Began = incs[0].Made(h.now)
	if last := incs[len(incs)-1].Entry; last != nil {
		c.Last = last.Name
	}
	at, _ := slices.BinarySearchFunc(h.chains, c.Stamp, func(c candidate, s repository.Stamp) int {
		return strings.Compare(string(c.Stamp), string(s))
	})
	h.chains = slices.Insert(h.chains, at, candidate{c, incs, isCut})
}

// spans reports whether a data file, blob list or entry belongs to the chain, whether it is there or not.
func (c candidate) spans(file string) bool {
	if name, err := history.ParseName(path.Base(file)); err == nil {
		first := firstEntry(c.incs)
		return first != nil && first.Name.Compare(name) <= 0 && (c.Last == history.Name{} || name.Compare(c.Last) <= 0)
	}
	stamp := repository.StampOf(path.Base(file))
	return c.Stamp <= stamp && stamp <= c.incs[len(c.incs)-1].Stamp
}

// withoutEnded returns the statuses of the pruned copy that still count.
func (p *prune) withoutEnded(ctx context.Context, statuses []repository.StandbyStatus) []repository.StandbyStatus {
	if len(statuses) == 0 {
		return nil
	}

	facts := roster.Facts{Promotions: roster.Promotions(ctx, p.repo.Log(), p.past.Head, statuses),
		Reports: roster.Recall(ctx, cmp.Or(p.Origin, p.Local))}
	return facts.Current(statuses)
}

// compute returns the holds.
func (h *holding) compute(ctx context.Context) (res holds.Result, err error) {
	facts := holds.Facts{Now: h.now, Bases: h.bases, Causes: h.causes()}
	expires := false
	for _, c := range h.chains {
		facts.Chains = append(facts.Chains, c.Chain)
		expires = expires || c.IsExpired
	}
	if expires && len(facts.Causes) > 0 {
		earlier, _ := holds.Read(ctx, h.repo.Source(), h.now) // without it, no fewer chains are held
		facts.Earlier = earlier.Holds
		facts.Locations, err = h.locate(ctx, facts.Causes)
	}
	return holds.Compute(facts), err
}

func (h *holding) causes() (all []holds.Cause) {
	for _, f := range h.forks {
		all = append(all, holds.Cause{Kind: holds.Stale, Reason: f.reason(), Subject: f.file, Chain: f.chain})
	}
	for _, s := range h.standbys {
		all = append(all, holds.OfStandby(s))
	}
	for _, r := range h.readers.running {
		for _, c := range h.chains {
			if c.spans(string(r.Stamp)) {
				all = append(all, readerOf(r, c.Stamp))
			}
		}
	}
	for _, f := range h.damage.ofDatabase {
		all = append(all, holds.OfFinding(holds.Damage, f))
	}
	for _, f := range h.damage.ofOthers {
		all = append(all, holds.OfFinding(holds.Copy, f))
	}
	for _, f := range h.damage.ofRepository {
		all = append(all, h.neighbours(f)...)
	}
	for _, o := range h.objections {
		all = append(all, o.Cause)
	}
	return all
}

// neighbours returns the expired chains before and after each retained chain in which a finding about the repository
// itself lists a file. They may have the only other copy of its transactions.
func (h *holding) neighbours(f finding.Finding) (all []holds.Cause) {
	files := slices.DeleteFunc(slices.Clone(f.Files()), func(file string) bool {
		return slices.ContainsFunc(h.damagedEntries, func(name history.Name) bool { return name.Path() == file })
	})
	for i, c := range h.chains {
		if c.IsExpired && !c.isCut || !slices.ContainsFunc(files, c.spans) {
			continue
		}
		for _, other := range h.chains[max(i-1, 0):min(i+2, len(h.chains))] {
			if other.IsExpired && !other.IsBroken && !slices.ContainsFunc(files, other.spans) {
				cause := holds.OfFinding(holds.Damage, f)
				cause.Files = nil
				cause.Chain = other.Stamp
				all = append(all, cause)
			}
		}
	}
	return all
}

// locate returns holds.Facts.Locations.
func (h *holding) locate(ctx context.Context, causes []holds.Cause) (map[string]repository.Stamp, error) {
	var wanted []string
	lost := h.damage.lostFiles()
	for _, c := range causes {
		for _, file := range c.Files {
			if c.Reason == holds.AnotherCopy || !slices.Contains(lost, file) { // an examination has read it here
				wanted = append(wanted, file)
			}
		}
	}
	slices.Sort(wanted)

	located, blobs := map[string]repository.Stamp{}, map[string]bool{}
	for _, file := range slices.Compact(wanted) {
		i := slices.IndexFunc(h.chains, func(c candidate) bool { return c.spans(file) })
		if i >= 0 && !h.chains[i].IsExpired {
			continue
		}
		switch has, err := h.has(ctx, file); {
		case err != nil:
			return nil, err
		case has && i >= 0:
			located[file] = h.chains[i].Stamp
		case has && strings.HasPrefix(file, "blobs/"):
			blobs[file] = true
		}
	}
	return located, h.locateBlobs(ctx, blobs, located)
}

// has opens a file that the listing of the directory does not show.
func (h *holding) has(ctx context.Context, file string) (bool, error) {
	if h.repo.Has(file) {
		return true, nil
	}
	err := streams.TryOpen(ctx, h.repo.Source(), file)
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil
	}
	return err == nil, err
}

// locateBlobs finds one chain for each blob: a retained one if there is any, or else the newest that lists it.
func (h *holding) locateBlobs(ctx context.Context, wanted map[string]bool, located map[string]repository.Stamp) error {
	for _, isExpired := range []bool{false, true} {
		for _, c := range slices.Backward(h.chains) {
			if c.IsExpired != isExpired || len(wanted) == 0 {
				continue
			}
			err := h.eachBlob(ctx, c, func(file string) {
				if wanted[file] {
					located[file] = c.Stamp
					delete(wanted, file)
				}
			})
			if err != nil {
				return err
			}
		}
	}
	return nil
}

// eachBlob skips a list that is lost or damaged: a removal keeps the blobs that only such a list has.
func (h *holding) eachBlob(ctx context.Context, c candidate, visit func(file string)) (err error) {
	incs := c.incs
	if h.repo.IsAbridged(c.Stamp) {
		if incs, _, err = h.repo.Logged(ctx, incs); err != nil {
			return err
		}
	}
	for _, inc := range incs {
		if inc.Entry == nil {
			continue
		}
		for b, err := range blob.InStore(repository.Blobs(ctx, h.repo.Source(), inc)) {
			if fault.IsUnusable(err) {
				break
			} else if err != nil {
				return err
			}
			visit(blob.Store.Path(b.OID, b.TID))
		}
	}
	return nil
}

// store records the holds of a run in the pruned copy. A prune needs no free space, so a failure is only logged.
func store(ctx context.Context, log *slog.Logger, place backend.Place, record holds.Record) {
	if err := record.Store(ctx, place); err != nil && ctx.Err() == nil {
		log.Warn("cannot record which expired backups are kept, so check does not show that", "repository", place,
			"err", err)
	}
}

// warnOfHolds logs the holds that need a person: those of damage and of other copies, and all that are overdue.
func warnOfHolds(log *slog.Logger, place backend.Source, record holds.Record, objections []holds.Objection) {
	for i, h := range record.Show(place.String()) {
		objection := slices.IndexFunc(objections, func(o holds.Objection) bool {
			return o.Kind == h.Kind && o.Subject == h.Subject && o.Err != nil
		})
		switch kind, isDamage := strings.CutPrefix(h.Reason, "unrepaired "); {
		case h.Reason == holds.AnotherCopy && objection >= 0:
			err := objections[objection].Err
			log.Warn("expired backups are kept, because another copy may need them", "repository", place, "err", err,
				"next", fault.Stepf("%s\n"+giveUp, fault.NextStep(err)))
		case isDamage:
			warnOfDamage(log, place, finding.Kind(kind), h.Describe(record.At))
		case record.IsOverdue(record.Holds[i]):
			log.Warn("expired backups have been kept for a week", "repository", place, "err", h.Describe(record.At),
				"next", h.Remedy)
		}
	}
}

// options returns the values of the options that give the policy, by their names.
func (k Keep) options() map[string]string {
	values := map[string]string{}
	for i, n := range []int{k.Last, k.Hourly, k.Daily, k.Weekly, k.Monthly, k.Yearly} {
		if n != 0 {
			values["keep-"+wordNames[i]] = strconv.Itoa(n)
		}
	}
	if k.Within != (Age{}) {
		values["keep-within"] = k.Within.String()
	}
	return values
}
