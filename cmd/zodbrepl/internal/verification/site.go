package verification

import (
	"cmp"
	"context"
	"slices"
	"time"

	"zodbrepl/cmd/zodbrepl/internal/app"
	"zodbrepl/cmd/zodbrepl/internal/auditor"
	"zodbrepl/cmd/zodbrepl/internal/site"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/copies/audit"
	"zodbrepl/incremental/copies/auditstate"
	"zodbrepl/incremental/finding"
	"zodbrepl/incremental/verify"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/sys/clock"
	"zodbrepl/restore/node"
)

// siteParts has what verify examines besides the repository: the targets, the blob directory and a standby's Data.fs.
// It is zero if the command line gives paths instead of a configured database.
type siteParts struct {
	audit.Site                 // without copies on a standby
	unknown    error           // why the targets are not known
	unfilled   string          // the blob directory of a standby that does not have all blobs yet
	standby    string          // the Data.fs, if this host is a standby
	followed   *audit.Followed // nil unless the repository is too large for one run
	began      time.Time
}

// openSite finds the parts of the site, and opens its copies. The caller closes them.
func openSite(ctx context.Context, o Options) (s siteParts) {
	if !o.isOfSite() {
		return s
	}
	var st node.State
	if data := o.DB.Configured.Data; data != "" {
		st, _, _ = node.ReadState(ctx, data) // the comparison of Data.fs reports the error
	}

	if repo := backend.Dir(o.DB.Repository.Local()); repo != "" && st.Role != node.Standby {
		targets, unknown := o.DB.Copies(ctx, site.Target)
		s.unknown = cmp.Or(unknown, app.CheckTargets(targets.Addresses()))
		if s.unknown != nil {
			targets = nil
		}
		s.Site = auditor.OpenSite(o.DB, repo, targets, o.Connect)
		s.MayWrite = audit.BacksUpInto(repo)
	}

	s.Blobs = o.DB.Configured.Blobs
	if s.Blobs == "" && st.Blobs != nil {
		s.Blobs = st.Blobs.Directory
	}
	s.began = clock.Now(ctx)
	if st.Role == node.Standby {
		s.standby = o.DB.Configured.Data
		if st.Blobs == nil || !st.Blobs.Whole {
			s.unfilled = s.Blobs
			s.Blobs = ""
		}
	}
	return s
}

func (s *siteParts) targets() []audit.Copy { return s.Copies[min(1, len(s.Copies)):] }

// addCopies verifies the targets, and adds the lines of all copies to res. It returns the first damage in a target.
func (v *verifier) addCopies(ctx context.Context, p pass, res *Result) (damage error) {
	if !v.isOfSite() || ctx.Err() != nil {
		return nil
	}
	res.Copies = v.linesOf(p)
	if v.parts.unknown != nil { // backup and check refuse these settings
		res.Copies = append(res.Copies, CopyCheck{Copy: "all", Kind: "target"}.orFault(v.parts.unknown))
	}
	v.vouchForStandby(ctx, res.Copies)

	for _, c := range v.parts.targets() {
		read := v.readTarget(ctx, c)
		if ctx.Err() != nil {
			return ctx.Err()
		}
		res.Copies = append(res.Copies, v.targetLine(c, read))
		if read.Damage != nil && damage == nil {
			res.OK = false
			damage = fault.New(nil, "the target %s is damaged", c.Place).Because(read.Damage)
		}
	}
	return damage
}

// vouchForStandby records that all files of a standby are good. Its watch passes that on to the master.
func (v *verifier) vouchForStandby(ctx context.Context, lines []CopyCheck) {
	isOpen := func(c CopyCheck) bool { return c.Kind != "repository" && c.Result != checkGood }
	if v.parts.standby != "" && v.MaxTime == 0 && v.Blobs == "" && !slices.ContainsFunc(lines, isOpen) {
		at := v.parts.began.UTC().Truncate(time.Second)
		record := auditstate.Record{Since: at, Tried: at}
		_ = auditstate.OfStandby(v.parts.standby).Write(ctx, auditstate.Intact, record)
	}
}

// readTarget verifies a target within its share of the time, and a remote one within MaxDownload.
func (v *verifier) readTarget(ctx context.Context, c audit.Copy) audit.Result {
	if v.Quick {
		return v.parts.Turn(ctx, c, audit.Occasion{IsAsked: true})
	}
	b := audit.Budget{Bytes: v.MaxDownload}
	if c.Dir != "" {
		b.Bytes = 0
	}
	if v.MaxTime > 0 {
		b.Until = time.Now().Add(v.MaxTime / time.Duration(len(v.parts.Copies)-1))
	}
	var done func()
	b.Progress, done = v.Progress("verify " + c.Place.String())
	defer done()
	res := v.parts.Read(ctx, c, b)
	if res.Failure != nil || res.Damage != nil {
		return res
	}
	// Another command may have found what no hash shows. A verification settles that, if it is affordable.
	if known, ok := finding.Open(ctx, "", c.Place).Get(finding.DamagedRepository); ok {
		res.Damage = fault.New(fault.Corrupt, "").Because(known.Err())
		isAffordable := b.Bytes == 0 || 2*res.Downloaded <= b.Bytes // it reads everything again
		if res.IsWhole && isAffordable && backend.RequireUnsealed(c.Place) == nil {
			_, err := verify.Repository(ctx, c.Place, verify.Options{Jobs: v.Jobs, Record: true, Log: v.parts.Log,
				Damaged: v.damaged.Add})
			if err == nil || fault.IsDamage(err) {
				res.Damage = err
			}
		}
	}
	return res
}
