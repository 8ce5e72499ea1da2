package incremental

import (
	"cmp"
	"context"
	"fmt"
	"strings"
	"time"

	"zodbrepl/filestorage/patch"
	"zodbrepl/incremental/codec"
	"zodbrepl/incremental/hints"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
	"zodbrepl/incremental/retention"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/sys/diskspace"
	"zodbrepl/internal/sys/timezone"
)

// FullPolicy says when a backup asks for a full, which begins a new chain: see BackupResult.Due. The zero FullPolicy
// never does. A chain without a delta stays: a new full would have the same transactions.
//
// While the newest chain begins with a patch, the limits count from the last full backup without one, and Every is 30
// days unless it is set.
type FullPolicy struct {
	Every retention.Age // when the newest chain is that old
	Above int           // when its deltas take more than so many percent of the size of its full; 0: never
	At    TimeOfDay     // and only then
}

// DueFull is a full that a FullPolicy asks for. The zero DueFull is none.
type DueFull struct {
	Reason string
	Since  time.Time // when a backup found it due first
}

// TimeOfDay is a part of each day in local time, which may span midnight. The zero TimeOfDay is the whole day.
type TimeOfDay struct{ from, to time.Duration }

// ParseTimeOfDay parses a form such as 02:00-05:00.
func ParseTimeOfDay(text string) (TimeOfDay, error) {
	begin, end, _ := strings.Cut(text, "-")
	from, ferr := time.Parse("15:04", strings.TrimSpace(begin))
	to, terr := time.Parse("15:04", strings.TrimSpace(end))
	if ferr != nil || terr != nil || from.Equal(to) {
		return TimeOfDay{}, fault.New(fault.Usage, "%q is not a time range", text).
			Remedy("give the start and the end in local time: 02:00-05:00")
	}
	return TimeOfDay{sinceMidnight(from), sinceMidnight(to)}, nil
}

func sinceMidnight(t time.Time) time.Duration {
	return time.Duration(t.Hour())*time.Hour + time.Duration(t.Minute())*time.Minute
}

func (d TimeOfDay) has(t time.Time) bool {
	now := sinceMidnight(t)
	if d.from < d.to {
		return d.from <= now && now < d.to
	}
	return d.from <= now || now < d.to
}

const (
	// fullWaits is how long a full that is due waits for its time of day. Then it is made at any time.
	fullWaits = 48 * time.Hour
	// fullAgain is how long after the begin of a full that was due, and failed, another one is tried.
	fullAgain = 12 * time.Hour
)

// atSite returns a time in the zone of the site, or else in that of this host.
func atSite(t time.Time) time.Time { return t.In(timezone.SiteOr(time.Local)) }

// weigh brings the weight of the newest chain in the hint up to date.
func (r *run) weigh(ctx context.Context, last history.Record) error {
	if last.Data.Chain != r.dir.Hint.Chain.Chain {
		full, ok, err := r.dir.History.FullOf(ctx, last)
		if err == nil && !ok {
			err = fmt.Errorf("there is no entry %s", last.Data.Chain)
		}
		if err != nil {
			return err
		}
		r.dir.Hint.Chain = hints.ChainSize{Chain: full.Name, Full: full.Created, Bytes: full.Data.StoredSize}
	}
	r.dir.Hint.Chain.Deltas = last.Data.ChainStored - r.dir.Hint.Chain.Bytes
	return nil
}

// findDue returns the full that is due now. It costs nothing without a FullPolicy.
func (r *run) findDue(ctx context.Context, last history.Record) DueFull {
	if r.Policy.Every == (retention.Age{}) && r.Policy.Above == 0 && last.Format != history.PatchFormat {
		return DueFull{}
	}
	reason, err := r.dueReason(ctx, last)
	r.dir.Hint.WarnOf(r.Log, "weight", err, "cannot determine whether a full backup is due; to make one, give --full",
		"repository", r.Repository)
	if err != nil {
		return DueFull{}
	}
	chain, now := &r.dir.Hint.Chain, r.now.UTC().Truncate(time.Second)
	if reason == "" || standsAlone(last) {
		chain.Due = time.Time{}
		return DueFull{}
	}
	if chain.Due.IsZero() {
		chain.Due = now
	}
	waits := !r.Policy.At.has(atSite(r.now)) && now.Sub(chain.Due).Abs() < fullWaits
	if waits || now.Sub(chain.Tried).Abs() < fullAgain {
		return DueFull{}
	}
	return DueFull{reason, chain.Due}
}

// standsAlone reports whether an increment is a full backup that every copy has whole.
func standsAlone(inc history.Record) bool { return inc.Kind == history.Full && inc.Data.Patch == nil }

// dueReason returns why a full backup is due after an increment, "" if none is.
func (r *run) dueReason(ctx context.Context, last history.Record) (string, error) {
	chain, err := &r.dir.Hint.Chain, r.weigh(ctx, last)
	if err == nil && last.Format == history.PatchFormat {
		var full history.Record
		if full, err = r.dir.History.Read(ctx, chain.Chain); err == nil && full.Data != nil && full.Data.Patch != nil {
			return r.Policy.reasonOnPatch(*full.Data.Patch, chain.Bytes, chain.Deltas, atSite(r.now)), nil
		}
	}
	return r.Policy.reason(chain, atSite(r.now)), err
}

// dueDepth leaves some packs until the limit, at which commits would have to wait for the whole file.
const dueDepth = patch.MaxDepth - 4

// reasonOnPatch is reason for a chain that begins with a patch, and has these stored sizes.
func (p FullPolicy) reasonOnPatch(on history.Patch, whole, deltas int64, now time.Time) string {
	if on.Depth >= dueDepth {
		return fmt.Sprintf("%d packs have followed the last whole file", on.Depth)
	}
	p.Every = cmp.Or(p.Every, retention.Age{Days: 30})
	return p.reason(&hints.ChainSize{Full: on.WholeAt, Bytes: whole, Deltas: on.Between + on.StoredSize + deltas}, now)
}

// reason returns why a full is due after that chain, "" if none is.
func (p FullPolicy) reason(chain *hints.ChainSize, now time.Time) string {
	begun := chain.Full.In(now.Location())
	// Days are counted by the calendar: a nightly run may be some seconds early.
	if p.Every.Hours == 0 && p.Every.Minutes == 0 {
		year, month, day := begun.Date()
		begun = time.Date(year, month, day, 0, 0, 0, 0, now.Location())
	}
	switch percent := float64(p.Above); {
	case p.Every != (retention.Age{}) && repository.IsAhead(begun, now):
		return "the last full backup was made while the clock was ahead"
	case p.Every != (retention.Age{}) && !begun.After(p.Every.Before(now)):
		return fmt.Sprintf("%s have passed since the full backup of %s", p.Every, begun.Format(time.DateOnly))
	case percent > 0 && float64(chain.Deltas)*100 > percent*float64(chain.Bytes):
		return fmt.Sprintf("the deltas since the last full backup take more than %d %% of its size", p.Above)
	}
	return ""
}

// beginDue records that the full that is due is tried, before anything of it is written: one that fails, or is killed,
// is not tried by every run.
func (r *run) beginDue(ctx context.Context, last history.Record, with codec.Codec) error {
	if err := r.weigh(ctx, last); err != nil {
		return err
	}
	r.dir.Hint.Chain.Tried = r.now.UTC().Truncate(time.Second)
	tried := r.dir.Recalled
	tried.Chain = r.dir.Hint.Chain
	r.dir.Announce()
	if err := tried.Write(ctx, r.Repository); err != nil {
		return err
	}
	return r.mustHaveRoom(with)
}

// mustHaveRoom refuses a full that would fill the disk, which may be that of the server. The new full takes about as
// much as the chain before it. One that is not compressed may share the blocks of Data.fs.
func (r *run) mustHaveRoom(with codec.Codec) error {
	disk, err := diskspace.At(string(r.Repository))
	if err != nil || with == (codec.None{}) {
		return err
	}
	needed := r.dir.Hint.Chain.Bytes + r.dir.Hint.Chain.Deltas
	if !disk.Lacks(needed + 1) {
		return nil
	}
	return fault.New(nil, "%s has %d bytes free, and the full backup needs about %d", r.Repository, disk.Free,
		needed).Remedy("%s", fault.FreeSpace(r.Repository))
}
