package verification

import (
	"cmp"
	"context"
	"errors"
	"io/fs"
	"os"
	"slices"
	"time"

	"zodbrepl/cmd/zodbrepl/internal/app"
	"zodbrepl/cmd/zodbrepl/internal/examination"
	"zodbrepl/cmd/zodbrepl/internal/site"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/catalog"
	"zodbrepl/incremental/continuity"
	"zodbrepl/incremental/finding"
	"zodbrepl/incremental/hints"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
	"zodbrepl/incremental/scrub"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/sys/nodename"
	"zodbrepl/internal/sys/timeout"
	"zodbrepl/restore/node"
)

// comparison is the result of comparing a Data.fs with the repository.
type comparison struct {
	path      string        // absolute; "": no comparison was tried
	report    *scrub.Report // nil: nothing was compared
	isPartial bool
	err       error

	uncompared CopyCheck // why the configured Data.fs was not compared; zero: there is no such line
	hasNoData  bool      // this host has never had the configured Data.fs
}

// compareData compares Options.Data, or else the configured Data.fs, with the repository.
func (v *verifier) compareData(ctx context.Context, maxTime time.Duration) comparison {
	if v.Data != "" {
		return v.compareFile(ctx, v.Data, maxTime)
	}
	data := site.Absolute(examination.ConfiguredData(v.DB))
	if data == "" {
		return comparison{}
	}

	isGone := isMissing(ctx, data)
	if isGone && (hasHadData(ctx, v.source, data) || v.hasFollowed(ctx, data)) {
		return comparison{uncompared: CopyCheck{data, "data", checkUnexamined, data + " does not exist"}}
	}
	var c comparison
	if !v.Quick && backend.RequireUnsealed(v.source) == nil {
		c = v.compareConfigured(ctx, data, maxTime)
	}
	c.hasNoData = isGone
	return c
}

// compareConfigured is compareFile for a Data.fs that nobody has asked for. If a pack has not been backed up yet, or
// this host only keeps the repository, the backups have no fault: the comparison then has a line, and no error.
func (v *verifier) compareConfigured(ctx context.Context, data string, maxTime time.Duration) comparison {
	c := v.compareFile(ctx, data, maxTime)
	isRefusedByBackup := errors.Is(c.err, repository.ErrWentBack) || errors.Is(c.err, continuity.ErrSharesNothing)
	if c.err == nil || isRefusedByBackup || c.isDamaged() || ctx.Err() != nil {
		return c
	}

	line := CopyCheck{c.path, "data", checkUnexamined, fault.Line(c.err)}
	if errors.Is(c.err, fs.ErrNotExist) || errors.Is(c.err, continuity.ErrPacked) ||
		errors.Is(c.err, fault.Gap) { // a gap is reported with the repository
		line.Result = checkSkipped
	}
	v.Log.Info("Data.fs was not verified", "data", c.path, "err", c.err, "next", fault.Next(c.err))
	return comparison{path: c.path, uncompared: line}
}

func (c comparison) isDamaged() bool {
	return c.report != nil && c.report.IsDamaged() || errors.Is(c.err, continuity.ErrTruncated)
}

// compareFile compares a Data.fs, and records a comparison that ends without a result.
func (v *verifier) compareFile(ctx context.Context, data string, maxTime time.Duration) comparison {
	data = site.Absolute(data)
	res, err := v.scrubFile(ctx, data, maxTime)
	c := comparison{path: data, report: res.Report, isPartial: res.Partial, err: err}

	// check finds a divergence by itself, and the verification of the repository records its damage.
	hasResult := err == nil || c.isDamaged() || errors.Is(err, fault.Diverged) ||
		!v.IsOnlyData() && fault.IsUnusable(err)
	if !hasResult && (v.Data == "" || errors.Is(err, fault.Unreachable) || examination.HasBackups(ctx, v.source)) {
		examination.OfData(v.DB, finding.UnfinishedComparison, finding.Broad, data).Failed(ctx, v.Log, err)
	}
	return c
}

// scrubFile compares a Data.fs with the hashes in the log, and settles the findings about it.
func (v *verifier) scrubFile(ctx context.Context, data string, maxTime time.Duration) (scrub.Result, error) {
	applied, err := node.AppliedTo(ctx, data)
	if err != nil {
		return scrub.Result{}, err
	}
	if !v.IsOnlyData() { // the repository gets the other half
		maxTime -= maxTime / 2
	}

	record := hints.OpenFindings(ctx, data, v.source)
	tell, done := v.Progress("verify Data.fs")
	defer done()
	res, err := compareSettled(ctx, v.source, scrub.FileOptions{Path: data, Applied: applied, MaxTime: maxTime,
		Options: scrub.Options{Sources: []backend.Source{v.source}, Jobs: v.Jobs, Progress: tell}})
	if res.Report == nil {
		return res, err
	}
	defer res.Close()
	res.Settle(ctx, v.Log, record, data)
	return res, cmp.Or(res.Err(), res.Behind, res.Gap, err)
}

// compareSettled is scrub.File. It begins again if a backup or a prune may have kept it from a result.
func compareSettled(ctx context.Context, source backend.Source, o scrub.FileOptions) (scrub.Result, error) {
	for restarts := 0; ; restarts++ {
		jobs := catalog.WatchLog(ctx, source)
		res, err := scrub.File(ctx, o)
		hasResult := res.Report != nil && (res.IsDamaged() || cmp.Or(res.Behind, res.Gap, err) == nil)
		if hasResult || restarts == catalog.MaxRestarts || !jobs.HasHappened(ctx) {
			return res, err
		}
		if res.Report != nil {
			res.Close()
		}
	}
}

// isMissing reports whether a file is known not to exist.
func isMissing(ctx context.Context, path string) bool {
	err := timeout.Do(ctx, app.Briefly(path), func() error {
		_, err := os.Stat(path)
		return err
	})
	return errors.Is(err, fs.ErrNotExist)
}

// hasFollowed is hasHadData for the configured copy that a standby follows. The state of the node may be gone with
// Data.fs, and then the command reads the repository.
func (v *verifier) hasFollowed(ctx context.Context, data string) bool {
	from := v.DB.Configured.From
	if from.Name == "" {
		return false
	}
	followed, err := v.OpenBriefly(from)
	if err != nil {
		return false
	}
	defer followed.Close()
	return hasHadData(ctx, followed, data)
}

// hasHadData reports whether this host is known to be the master or a standby with that Data.fs. A host that only
// keeps a repository, or a standby before its first backup, may have the same configuration.
func hasHadData(ctx context.Context, repo backend.Source, data string) bool {
	if st, _, _ := node.ReadState(ctx, data); st.Applied.Position > 0 {
		return true
	}
	host, _ := nodename.Get(ctx)
	statuses, _, _ := repository.ReadStandbyStatuses(ctx, repo) // verify reports a repository that cannot be read
	if slices.ContainsFunc(statuses, func(s repository.StandbyStatus) bool {
		return s.Host == host && s.Data == data && s.Position > 0
	}) {
		return true
	}
	epochs := repository.ReadLog(repo).Sight(ctx, history.Line{}, history.Hint{}).Epochs
	return len(epochs) > 0 && epochs[len(epochs)-1].Host == host && epochs[len(epochs)-1].Path == data
}
