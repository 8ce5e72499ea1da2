package transport

import (
	"context"
	"io/fs"
	"slices"

	"zodbrepl/filestorage"
	"zodbrepl/incremental"
	"zodbrepl/incremental/continuity"
	"zodbrepl/incremental/copies/auditstate"
	"zodbrepl/incremental/hints"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
)

// A host or path continues the history of another one in one of two ways. An adoption writes on in the same epoch. A
// take-over is a promotion, and begins the next epoch. Adopt leads to the way that works.
//
// Scripts pass the option on every run, also on a master that has been replaced since. So Adopt promotes only with
// evidence that Data.fs is not that of such a master.

// chooseWay returns the options with takesOver set for a promotion. Before an adoption it updates the log of the
// repository.
func (o ContinueOptions) chooseWay(ctx context.Context) (ContinueOptions, error) {
	if !o.Adopt {
		return o, nil
	}

	log := repository.ReadLog(o.Repository)
	own := log.Sight(ctx, history.Line{}, hints.ReadOwn(ctx, o.Repository).Log)
	self, err := o.node(ctx, log, own)
	if err != nil || own.Err != nil { // the backup reports it
		return o, ctx.Err()
	}
	hasLog := len(own.Epochs) > 0
	if hasLog && permits(history.Judge(history.Backup, history.View{Log: own, Node: self})) {
		return o, nil
	}

	copies := o
	if hasLog { // then an adoption waits for no target
		copies.Targets = append(slices.Clip(o.Targets), o.Repository.String())
		copies.Connect.Timeout = briefly
	}
	newest, unread := copies.newestPast(ctx)
	switch {
	case newest == nil:
	case unread == nil && newest.needsPromotion(ctx, o):
		o.takesOver = true
	case hasLog:
		return o, o.updateCopied(ctx, own, newest)
	}
	return o, ctx.Err()
}

// permits reports whether a verdict lets a backup publish its entry.
func permits(v history.Verdict) bool {
	return v.Step == history.RecordHead || v.Step == history.CreateNext
}

// provenance is the evidence that a Data.fs without a state is not that of a replaced master.
type provenance struct {
	isUnused    bool // no backup of it is on record
	isRecovered bool // it is unused, and as recover or init has written it
	isOfEpoch   bool // the newest epoch is open; it is the first, or Data.fs has one of its commits
}

func (p *past) readProvenance(ctx context.Context, data string, full history.Record) (of provenance, err error) {
	f, closer, err := filestorage.Open(data)
	if err != nil {
		return of, err
	}
	defer closer.Close()

	of.isUnused = auditstate.Used{Data: data}.IsNewHost(ctx, true)
	of.isRecovered = of.isUnused && continuity.IsRecovered(ctx, f, p.zeros, full.Data.LastRollback())
	if newest := p.sight.Epochs[len(p.sight.Epochs)-1]; newest.Kind.Closes() {
		return of, nil // the master that this promotion has replaced has the commits of the closed epoch
	}
	of.isOfEpoch = p.head().Epoch == 1
	if n := len(p.zeros); n > 0 && p.zeros[n-1].Kind == history.Promoted {
		of.isOfEpoch, err = continuity.HasCommitAfter(ctx, f, p.zeros[n-1], p.newest.Entry)
	}
	return of, err
}

// overcomes reports whether the evidence lets Adopt alone continue a history despite a refusal.
func (of provenance) overcomes(rule history.Rule) bool {
	return of.isRecovered || of.isOfEpoch && (rule == history.OtherWriter || rule == history.Superseded)
}

// needsPromotion reports whether Adopt takes the history over.
func (p *past) needsPromotion(ctx context.Context, o ContinueOptions) bool {
	if !p.isNewHost {
		return false
	}
	switch rule := history.Judge(history.Backup, history.View{Log: p.sight, Node: p.node}).Rule; rule {
	case history.OtherWriter:
		return p.isRecovered && (!p.isOfEpoch || o.replacesLostHost(ctx))
	case history.Superseded, history.OfferOpen, history.NoMaster, history.HandedOver:
		return p.overcomes(rule) || o.Replaced && (p.isUnused || p.lacks == nil)
	}
	return false
}

// replacesLostHost reports whether a person has recovered Data.fs for a repository without backups. A container that
// runs recover --if-missing at each start does not count: it would begin an epoch each time.
func (o ContinueOptions) replacesLostHost(ctx context.Context) bool {
	files, err := o.Repository.List(ctx, "")
	hasBackups := slices.ContainsFunc(files, func(e fs.DirEntry) bool { return repository.IsOfIncrement(e.Name()) })
	isAutomatic := auditstate.Used{Data: o.Data}.IsNewHost(ctx, false)
	return err == nil && !hasBackups && !isAutomatic
}

// updateCopied continues the log of a repository that was copied before the last backups of the old server. The
// targets have those entries, and would refuse others with the same numbers. A crash leaves the states of
// continueReturned. The next run takes the data of the unmarked entries for lost, and heals or reports that.
func (o ContinueOptions) updateCopied(ctx context.Context, own history.Sight, from *past) error {
	head := own.Hint().Head
	if from.sight.Lineage != own.Lineage || from.head().Epoch != head.Epoch {
		return nil // the judge decides
	}
	if from.head().Number <= head.Number {
		return nil
	}
	if err := from.mayContinue(o); err != nil {
		return err
	}

	lock, err := repository.Lock(ctx, o.Repository)
	if err != nil {
		return err
	}
	defer lock.Close()
	if err := o.extendLog(ctx, own, from); err != nil {
		return err
	}
	return o.markMissed(ctx, head.Name)
}

// mayWrite asks the judge, and shows a new host how to continue the history.
func (p *past) mayWrite(o ContinueOptions) error {
	v := history.Judge(history.Backup, history.View{Log: p.sight, Adopt: o.Adopt, Node: p.node})
	if permits(v) {
		return nil
	}

	const ifMoved = "if the master has moved here, or %s is lost for good, run once: %s"
	adopt := fault.Run("backup", "--adopt", "--target", "TARGET")
	var kind error
	if p.lacks == nil && p.lost == nil {
		kind = continuity.ErrOtherMaster
	}

	switch host := p.sight.Epochs[len(p.sight.Epochs)-1].Host; {
	case v.Rule == history.OtherWriter:
		return fault.New(kind, "").Because(v.Error()).Remedy(ifMoved+"\n"+
			"if this host is a copy of the master, or its former server, stop its zodbrepl jobs\n"+
			"if this is the master in a new container, set node-name to %s", host, adopt, host)
	case !p.isNewHost, p.lacks != nil:
	case v.Rule == history.OfferOpen, v.Rule == history.NoMaster, v.Rule == history.HandedOver:
		host = "every other host"
		fallthrough
	case v.Rule == history.Superseded:
		if !p.overcomes(v.Rule) {
			adopt = adopt.With("--replaced")
		}
		return fault.New(kind, "").Because(incremental.Refusal(v)).
			Remedy(ifMoved+"\notherwise %s", host, adopt, v.NextStep())
	}
	return incremental.Refusal(v)
}

// ifMovedHere is the next step of a new server whose first backup had no targets, and so began another history.
const ifMovedHere = "if the master has moved here, and has begun a new repository without this target: move the " +
	"contents of that repository away, and back up once with --adopt and this target"
