package main

import (
	"cmp"
	"context"
	"errors"
	"io"
	"io/fs"
	"log/slog"
	"os"
	"slices"

	"zodbrepl/cmd/zodbrepl/internal/app"
	"zodbrepl/cmd/zodbrepl/internal/examination"
	"zodbrepl/cmd/zodbrepl/internal/site"
	"zodbrepl/cmd/zodbrepl/internal/ui"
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
	"zodbrepl/internal/text/plain"
	"zodbrepl/internal/text/units"
	"zodbrepl/restore/browse"
	"zodbrepl/restore/node"
)

// verifyData compares the Data.fs of -f, or the configured one, with the repository. The Report is nil if nothing was
// compared. alone: the run verifies nothing else.
func (o *verifyOptions) verifyData(ctx context.Context, source backend.Source, alone bool,
	out *ui.Console) (scrub.Result, error) {
	isAsked := o.Data != ""
	if !isAsked && o.reportsLostData(ctx, source, out.Logger()) {
		return scrub.Result{}, nil
	}
	if !isAsked && !o.quick && backend.RequireUnsealed(source) == nil {
		o.Data = examination.ConfiguredData(o.DB)
	}
	if o.Data == "" {
		return scrub.Result{}, nil
	}
	res, err := o.compare(ctx, source, alone, out)
	isRefused := errors.Is(err, repository.ErrWentBack) || errors.Is(err, continuity.ErrSharesNothing) // by backup too
	isBad := res.Report != nil && res.IsDamaged() || errors.Is(err, continuity.ErrTruncated)
	// check finds a divergence by itself, and the verification of the repository records its damage.
	hasResult := err == nil || isBad || errors.Is(err, fault.Diverged) || !alone && fault.IsUnusable(err)
	if !hasResult && (!isAsked || errors.Is(err, fault.Unreachable) || examination.HasBackups(ctx, source)) {
		comparison := examination.OfData(o.DB, finding.UnfinishedComparison, finding.Broad, o.Data)
		comparison.Failed(ctx, out.Logger(), err)
	}
	if isAsked || err == nil || isRefused || isBad || ctx.Err() != nil {
		return res, err
	}
	// A pack has not been backed up yet, or this host only keeps the repository: that is no fault of the backups.
	o.uncompared = copyCheck{o.Data, "data", checkUnexamined, fault.Line(err)}
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, continuity.ErrPacked) ||
		errors.Is(err, fault.Gap) { // a gap is reported with the repository
		o.uncompared.Result = checkSkipped
	}
	out.Logger().Info("Data.fs was not verified", "data", o.Data, "err", err, "next", fault.Next(err))
	return scrub.Result{}, nil
}

// reportsLostData reports the configured Data.fs as unexamined if it is gone, although this host has had it.
func (o *verifyOptions) reportsLostData(ctx context.Context, source backend.Source, log *slog.Logger) bool {
	data := examination.ConfiguredData(o.DB)
	if data == "" {
		return false
	}
	data = site.Absolute(data)
	missing := timeout.Do(ctx, app.Briefly(data), func() error {
		_, err := os.Stat(data)
		return err
	})
	if !errors.Is(missing, fs.ErrNotExist) {
		return false
	}
	if o.hasNoData = !hasHadData(ctx, source, data) && !o.hasFollowed(ctx, data, log); o.hasNoData {
		return false
	}

	o.uncompared = copyCheck{data, "data", checkUnexamined, data + " does not exist"}
	return true
}

// hasFollowed is hasHadData for the configured copy that a standby follows. The state of the node may be gone with
// Data.fs, and then the command reads the repository.
func (o *verifyOptions) hasFollowed(ctx context.Context, data string, log *slog.Logger) bool {
	from := o.DB.Configured.From
	if from.Name == "" {
		return false
	}
	followed, err := o.OpenBriefly(ctx, from, nil, log)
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

func (o *verifyOptions) compare(ctx context.Context, source backend.Source, alone bool,
	out *ui.Console) (scrub.Result, error) {
	o.Data = site.Absolute(o.Data)
	applied, err := node.AppliedTo(ctx, o.Data)
	if err != nil {
		return scrub.Result{}, err
	}
	record := hints.OpenFindings(ctx, o.Data, source)
	tell, done := out.Progress("verify Data.fs")
	defer done()
	compare := scrub.FileOptions{Path: o.Data, Applied: applied, MaxTime: o.maxTime,
		Options: scrub.Options{Sources: []backend.Source{source}, Jobs: o.Jobs, Progress: tell}}
	if !alone { // the repository gets the other half
		compare.MaxTime -= o.maxTime / 2
	}
	res, err := compareSettled(ctx, source, compare)
	if res.Report == nil {
		return res, err
	}
	defer res.Close()
	res.Settle(ctx, out.Logger(), record, o.Data)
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

// damagedPlaces returns the paths of what is damaged. A run that is to be short recovers no chain for that.
func (o *verifyOptions) damagedPlaces(ctx context.Context, source backend.Source, c ownCheck,
	out *ui.Console) []browse.Place {
	if o.quick || o.maxTime > 0 {
		source = nil
	}
	o.damaged.addReported(c.Data, o.Data, c.data)
	return o.damaged.places(ctx, o.NewProgress(out), cmp.Or(o.Data, examination.ConfiguredData(o.DB)), source)
}

// printComparison prints the damage, and if verbose what was compared. r may be nil.
func printComparison(w io.Writer, r *scrub.Report, verbose bool) {
	if r == nil || !verbose && !r.IsDamaged() {
		return
	}
	state, rest := "good", ""
	if r.IsDamaged() {
		state = "BAD"
	}
	if r.Uncompared > 0 {
		rest = ", " + units.Bytes(r.Uncompared) + " not compared"
	}
	plain.Fprintf(w, "%s: %s; %s compared with chain %s%s\n", r.Data, state, units.Bytes(r.Compared), r.Chain, rest)
	ui.PrintSome(w, "BAD ", r.Ranges, int64(r.Count))
}

// standbyOfBlobs returns the Data.fs on this host whose watch has filled the blob directory dir, and the entry that it
// has applied unless it was promoted since. It is the configured one, which may be "", or one that the repository
// names. data is "" if there is none.
func standbyOfBlobs(ctx context.Context, dir, configured string, repo backend.Source) (data string,
	applied history.Name) {
	given, err := os.Stat(dir)
	if err != nil {
		return "", applied
	}
	paths, log := []string{configured}, repository.ReadLog(repo)
	statuses, _, _ := repository.ReadStandbyStatuses(ctx, repo) // verify reports a repository that cannot be read
	for _, s := range statuses {
		paths = append(paths, s.Data)
	}
	for _, e := range log.Sight(ctx, history.Line{}, history.Hint{}).Epochs {
		paths = append(paths, e.Path)
	}
	for _, path := range paths {
		st, ok, err := node.ReadState(ctx, path)
		if path == "" || !ok || err != nil || st.Blobs == nil {
			continue
		}
		if filled, err := os.Stat(st.Blobs.Directory); err != nil || !os.SameFile(given, filled) {
			continue
		}
		if st.Role == node.Standby && st.Blobs.Whole {
			applied = st.Applied.Entry.Name
		}
		return path, applied
	}
	return "", applied
}
