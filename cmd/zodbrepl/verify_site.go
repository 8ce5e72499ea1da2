package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"slices"
	"strings"
	"time"

	"zodbrepl/cmd/zodbrepl/internal/app"
	"zodbrepl/cmd/zodbrepl/internal/auditor"
	"zodbrepl/cmd/zodbrepl/internal/site"
	"zodbrepl/cmd/zodbrepl/internal/ui"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/copies/audit"
	"zodbrepl/incremental/copies/auditstate"
	"zodbrepl/incremental/finding"
	"zodbrepl/incremental/verify"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/sys/clock"
	"zodbrepl/internal/text/plain"
	"zodbrepl/internal/text/units"
	"zodbrepl/restore/node"
)

// The results of a copyCheck.
const (
	checkGood       = "good"
	checkPartial    = "partial" // without a fault, as far as it was read
	checkHealed     = "healed"
	checkDamaged    = "damaged"
	checkSkipped    = "skipped" // there is nothing to compare now
	checkUnexamined = "unexamined"
)

// copyCheck is the line about one copy in the verification of a site.
type copyCheck struct {
	Copy   string `json:"copy"`
	Kind   string `json:"copy_kind"` // data, blobs, repository or target
	Result string `json:"check_result"`
	Note   string `json:"message,omitempty"`
}

func (c copyCheck) isAmiss() bool { return c.Result == checkDamaged || c.Result == checkUnexamined }

func (c copyCheck) isPartial() bool { return c.Result == checkPartial }

// orFault returns the line for an error, if there is one.
func (c copyCheck) orFault(err error) copyCheck {
	if err == nil {
		return c
	}
	if c.Result, c.Note = checkUnexamined, fault.Line(err); auditor.MayBeDamage(err) {
		c.Result = checkDamaged
	}
	return c
}

// firstUnexamined returns the error about the first copy that could not be examined, or nil.
func firstUnexamined(checks []copyCheck) error {
	for _, c := range checks {
		if c.Result == checkUnexamined {
			return fault.New(nil, "the verification is incomplete: %s (%s) was not examined: %s", c.Copy, c.Kind,
				c.Note).
				Remedy("if its file system is not mounted, mount it\notherwise, for the next step: %s",
					fault.Run("check"))
		}
	}
	return nil
}

// printCopyChecks prints all lines or none: cron mails them.
func printCopyChecks(w io.Writer, checks []copyCheck, verbose bool) {
	if !verbose && !slices.ContainsFunc(checks, copyCheck.isAmiss) {
		return
	}
	for _, c := range checks {
		plain.Fprintf(w, "%-10s  %-10s  %s\n", c.Kind, c.Result, strings.TrimSuffix(c.Copy+": "+c.Note, ": "))
	}
}

// siteCheck is what verify adds for a configured database. The zero value, for typed paths, adds nothing.
type siteCheck struct {
	audit.Site // without copies on a standby
	o          *verifyOptions
	out        *ui.Console
	budget     audit.Budget
	maxTime    time.Duration   // for all targets together
	unknown    error           // why the targets are not known
	unfilled   string          // the blob directory of a standby that does not have all blobs yet
	standby    string          // the Data.fs of one
	followed   *audit.Followed // nil unless it is too large for one run
	began      time.Time
	healed     int   // files of the repository
	putOff     error // the damage of the repository, if all of it only waits for space
}

func (o *verifyOptions) wholeSite(ctx context.Context, out *ui.Console) (s *siteCheck, err error) {
	s = &siteCheck{out: out}
	if s.budget.Bytes, err = units.ParseBytes(o.maxDownload); err != nil {
		return nil, fault.New(fault.Usage, "verify: --max-download %q", o.maxDownload).Because(err).
			Remedy("give a size, such as 10GiB")
	}
	if o.IsRepositoryTyped || o.IsDataTyped {
		return s, nil
	}
	s.o, s.maxTime = o, o.maxTime
	var st node.State
	if data := o.DB.Configured.Data; data != "" {
		st, _, _ = node.ReadState(ctx, data) // the comparison of Data.fs reports the error
	}
	if repo := backend.Dir(o.DB.Repository.Local()); repo != "" && st.Role != node.Standby {
		targets, unknown := o.DB.Copies(ctx, site.Target)
		to, err := o.Connect(out.Logger())
		if s.unknown = cmp.Or(unknown, err, app.CheckTargets(targets.Addresses())); s.unknown != nil {
			targets = nil
		}
		s.Site = auditor.OpenSite(o.DB, repo, targets, to)
		s.MayWrite = audit.BacksUpInto(repo)
	}
	if s.Blobs = o.DB.Configured.Blobs; s.Blobs == "" && st.Blobs != nil {
		s.Blobs = st.Blobs.Directory
	}
	s.began = clock.Now(ctx)
	if st.Role == node.Standby {
		s.standby = o.DB.Configured.Data
	}
	if st.Role == node.Standby && (st.Blobs == nil || !st.Blobs.Whole) {
		s.Blobs, s.unfilled = "", s.Blobs
	}
	return s, nil
}

func (s *siteCheck) targets() []audit.Copy { return s.Copies[min(1, len(s.Copies)):] }

// heals puts back what the repository has lost, and reports whether it has changed.
func (s *siteCheck) heals(ctx context.Context, own ownCheck) bool {
	before := s.healed
	isDamaged := auditor.MayBeDamage(own.repository) && !own.blobs.IsOnlyFault
	if s.MayWrite && (isDamaged || own.HasOmissions && len(own.faulty) > 0) {
		res := s.Heal(ctx, s.Copies[0], own.faulty)
		s.healed = s.healed + res.Healed
		s.putOff = res.Damage
	}
	return s.healed > before
}

// complete verifies the targets, and adds the lines of all copies. It returns the first damage in a target.
func (s *siteCheck) complete(ctx context.Context, own ownCheck, doc *verifyDocument) (damage error) {
	if s.o == nil || ctx.Err() != nil {
		return nil
	}
	if doc.Copies = s.ownLines(own); s.unknown != nil { // backup and check refuse these settings
		doc.Copies = append(doc.Copies, copyCheck{Copy: "all", Kind: "target"}.orFault(s.unknown))
	}
	s.vouchForStandby(ctx, doc.Copies)
	for _, c := range s.targets() {
		res := s.readTarget(ctx, c)
		if ctx.Err() != nil {
			return ctx.Err()
		}
		doc.Copies = append(doc.Copies, s.targetLine(c, res))
		if res.Damage != nil && damage == nil {
			doc.OK, damage = false, fault.New(nil, "the target %s is damaged", c.Place).Because(res.Damage)
		}
	}
	return damage
}

// vouchForStandby records that all files of a standby are good. Its watch passes that on to the master.
func (s *siteCheck) vouchForStandby(ctx context.Context, lines []copyCheck) {
	isOpen := func(c copyCheck) bool { return c.Kind != "repository" && c.Result != checkGood }
	if s.standby != "" && s.maxTime == 0 && s.o.Blobs == "" && !slices.ContainsFunc(lines, isOpen) {
		at := s.began.UTC().Truncate(time.Second)
		_ = auditstate.OfStandby(s.standby).Write(ctx, auditstate.Intact, auditstate.Record{Since: at, Tried: at})
	}
}

func (s *siteCheck) readTarget(ctx context.Context, c audit.Copy) audit.Result {
	if s.o.quick {
		return s.Turn(ctx, c, audit.Occasion{IsAsked: true})
	}
	b := s.budget
	if c.Dir != "" {
		b.Bytes = 0
	}
	if s.maxTime > 0 {
		b.Until = time.Now().Add(s.maxTime / time.Duration(len(s.Copies)-1))
	}
	var done func()
	b.Progress, done = s.out.Progress("verify " + c.Place.String())
	defer done()
	res := s.Read(ctx, c, b)
	if res.Failure != nil || res.Damage != nil {
		return res
	}
	// Another command may have found what no hash shows. A verification settles that, if it is affordable.
	if known, ok := finding.Open(ctx, "", c.Place).Get(finding.DamagedRepository); ok {
		res.Damage = fault.New(fault.Corrupt, "").Because(known.Err())
		isAffordable := b.Bytes == 0 || 2*res.Downloaded <= b.Bytes // it reads everything again
		if res.IsWhole && isAffordable && backend.RequireUnsealed(c.Place) == nil {
			_, err := verify.Repository(ctx, c.Place, verify.Options{Jobs: s.o.Jobs, Record: true, Log: s.Log,
				Damaged: s.o.damaged.add})
			if err == nil || fault.IsDamage(err) {
				res.Damage = err
			}
		}
	}
	return res
}

const nextRun = "the next run continues"

func (s *siteCheck) targetLine(c audit.Copy, res audit.Result) copyCheck {
	line := copyCheck{c.Place.String(), "target", checkGood, readNote(res)}
	switch {
	case s.o.quick:
		line.Result, line.Note = checkPartial, "names and sizes only"
	case !res.IsComplete:
		line.Result, line.Note = checkPartial, line.Note+"; "+nextRun
	case backend.RequireUnsealed(c.Place) != nil:
		line.Result, line.Note = checkPartial, line.Note+"; the bytes of deltas and blobs need recovery.key"
	}
	return line.withHealed(res.Healed).withFaults(res)
}

func readNote(res audit.Result) string {
	return fmt.Sprintf("%s, %s read", fault.Count(res.Files, "file"), units.Bytes(res.Bytes))
}

func (c copyCheck) withFaults(res audit.Result) copyCheck {
	if errors.Is(res.Failure, fault.Busy) {
		c.Result = checkSkipped
		c.Note = "another run is examining it"
	} else if errors.Is(res.Failure, audit.ErrUnused) {
		c.Result = checkSkipped
		c.Note = "it has no backup yet"
	} else if res.Failure != nil {
		c.Result = checkUnexamined
		c.Note = fault.Line(res.Failure)
	}
	return c.orFault(res.Damage)
}

func (c copyCheck) withHealed(files int) copyCheck {
	if files > 0 {
		c.Result, c.Note = checkHealed, strings.TrimSuffix(fault.Count(files, "file")+" restored; "+c.Note, "; ")
	}
	return c
}

// ownLines returns the lines of Data.fs, the blob directory and the repository.
func (s *siteCheck) ownLines(own ownCheck) (lines []copyCheck) {
	line := func(where, kind string, isCompared, isPartial bool) copyCheck {
		switch {
		case !isCompared:
			return copyCheck{where, kind, checkSkipped, "it cannot be compared with the newest backup now"}
		case s.o.quick:
			return copyCheck{where, kind, checkPartial, "--quick reads no blobs"}
		case isPartial:
			return copyCheck{where, kind, checkPartial, nextRun}
		}
		return copyCheck{where, kind, checkGood, ""}
	}
	if data := s.o.DB.Configured.Data; own.Data == nil && s.o.uncompared.Copy != "" {
		lines = append(lines, s.o.uncompared)
	} else if data != "" && s.o.quick {
		lines = append(lines, copyCheck{data, "data", checkSkipped, "--quick does not read it"})
	} else if data != "" {
		lines = append(lines, line(data, "data", own.Data != nil, own.isDataPartial).orFault(own.data))
	}
	if dir, b := cmp.Or(s.Blobs, s.unfilled), own.blobs; dir != "" && s.o.Blobs == "" {
		if s.o.hasNoData && errors.Is(b.Unread, fs.ErrNotExist) { // this host only keeps the repository
			b = verify.LiveBlobs{}
		}
		lines = append(lines, line(dir, "blobs", b.IsCompared && s.unfilled == "", own.Partial && s.followed == nil).
			orFault(cmp.Or(b.Damage, b.Unread)))
	}
	if own.followed.Copy != "" {
		return append(lines, own.followed)
	}
	if own.blobs.Damage != nil && own.blobs.IsOnlyFault {
		own.repository = nil
	}
	if own.Repository != "" && len(own.Chains)+len(own.Problems) == 0 && errors.Is(own.repository, fault.Gap) {
		return append(lines, copyCheck{s.o.DB.Repository.Name, "repository", checkUnexamined,
			fault.Line(own.repository)})
	}
	return append(lines, line(s.o.DB.Repository.Name, "repository", true, own.Partial).withHealed(s.healed).
		orFault(own.repository))
}
