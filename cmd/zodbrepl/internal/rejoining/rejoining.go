package rejoining

import (
	"context"
	"errors"
	"time"

	"zodbrepl/cmd/zodbrepl/internal/app"
	"zodbrepl/cmd/zodbrepl/internal/rollback"
	"zodbrepl/cmd/zodbrepl/internal/service"
	"zodbrepl/cmd/zodbrepl/internal/site"
	"zodbrepl/filestorage"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/copies/audit"
	"zodbrepl/incremental/hints"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/sys/durable"
	"zodbrepl/internal/sys/timeout"
	"zodbrepl/restore/node"
	"zodbrepl/restore/rejoin"
	"zodbrepl/transport"
)

// Options describe the rejoin of a database.
type Options struct {
	DB      site.Database // its From is the repository of the new master
	Connect transport.Options
	Rejoin  rejoin.Options // Run sets Data and Source
	// KeepKeyIn is a configuration that cannot decrypt its "from", and is to follow DB.From; nil: none is changed.
	KeepKeyIn *app.ConfigFile
	// SkipsOwnRepository leaves out the examination of this host's repository, for a dry run that nobody reads.
	SkipsOwnRepository bool
}

// Result describes what was done with Data.fs and with this host's repository, or in a dry run would be done.
type Result struct {
	rejoin.Result
	rejoin.OwnRepository
}

// Run makes the node a standby of DB.From.
func Run(ctx context.Context, o Options) (res Result, err error) {
	source, err := transport.Open(o.DB.From.String(), o.Connect)
	if err != nil {
		return res, err
	}
	defer source.Close()
	r := o.Rejoin
	r.Data = o.DB.Data
	r.Source = source

	res.Result, err = o.runInTurn(ctx, r)
	if errors.Is(err, fault.Refused) || errors.Is(err, fault.Usage) { // the key may be that of another target
		stale := timeout.Do(ctx, timeout.Limit{Where: source, After: otherCopiesLimit},
			func() error { return o.promotionElsewhere(ctx) })
		if errors.Is(stale, fault.Gap) {
			err = stale
		}
	}
	if err != nil {
		return res, err
	}

	if dir := o.DB.AsMaster(); dir != "" && !o.SkipsOwnRepository {
		if res.OwnRepository, err = rejoin.SetAsideStale(ctx, r, dir); err != nil {
			return res, err
		}
	}
	// Over SFTP, the new master does ship there.
	if dir := backend.Dir(o.DB.From.Local()); dir != "" && len(hints.Targets(ctx, dir)) > 0 &&
		res.Newest.LastTID == res.Common.LastTID && audit.BacksUpInto(dir) {
		r.Log.Warn("this is the repository of this host, and it has no transaction of the new master yet",
			"repository", source, "next", "make the new master ship there, or give watch one of its targets as --from")
	}
	return res, nil
}

// runInTurn rejoins while the service has paused.
func (o Options) runInTurn(ctx context.Context, r rejoin.Options) (res rejoin.Result, err error) {
	resume, err := o.pauseService(ctx)
	if err != nil {
		return res, err
	}
	defer resume()

	res, err = rejoin.Run(ctx, r)
	if err == nil {
		err = o.keepKey(ctx, r.Log) // before the service resumes
	}
	if err == nil && !o.Rejoin.DryRun {
		err = forgetRecovery(o.DB.Data)
	}
	return res, err
}

// forgetRecovery removes the records of a recovery in place, which would apply again after a promotion.
func forgetRecovery(data string) error {
	if err := durable.Remove(data+rollback.IntentExt, data+rollback.PendingExt); err != nil {
		return fault.Unwritable(data+rollback.IntentExt, err, "run this command again")
	}
	return nil
}

// pauseService makes the service release ZODB's lock, where that helps. Otherwise rejoin refuses the holder.
func (o Options) pauseService(ctx context.Context) (resume func(), err error) {
	data := o.DB.Data
	st, _, _ := node.ReadState(ctx, data) // rejoin reports the error
	// On a master only a server has the lock, and the backups of its commits must go on.
	if service.Runs(data) && (st.Role == node.Standby || !o.Rejoin.DryRun && filestorage.CheckLock(data) == nil) {
		return service.Pause(ctx, data, "rejoin")
	}
	return func() {}, nil
}

// otherCopiesLimit is half the time that keepalived gives its check, which runs rejoin.
const otherCopiesLimit = 2 * time.Second

// promotionElsewhere returns a Gap if a target that can be read has a later epoch than the source. A script starts the
// server after a refusal. A dry run that nobody reads asks the targets only if the source is this host's repository.
func (o Options) promotionElsewhere(ctx context.Context) error {
	dir := backend.Dir(o.DB.From.Local())
	if isOwn := dir != "" && audit.BacksUpInto(dir); !isOwn && o.SkipsOwnRepository {
		return nil
	}
	to := o.Connect
	to.Timeout = otherCopiesLimit
	// A typed key may open only one of the copies, and the configured ones suffice for the logs.
	sight := func(a site.Address) history.Sight {
		place, err := site.With(to)(o.DB.AsConfigured(a))
		if err != nil {
			return history.Sight{}
		}
		defer place.Close()
		return repository.ReadLog(place).Sight(ctx, history.Line{}, history.Hint{})
	}

	db := o.DB
	db.Repository = db.From
	others := db.Fallbacks(ctx, otherCopiesLimit).Besides(db.Configured.Repository)
	if len(others) == 0 {
		return nil
	}
	here := sight(db.From)
	for _, a := range others { // the refusal says how far it holds
		there := sight(a.Address)
		if n := len(there.Epochs); n > 0 && there.Lineage == here.Lineage &&
			there.Line().At.Epoch > here.Line().At.Epoch {
			return fault.New(fault.Gap, "%s is out of date: %s shows that %s was promoted", db.From.Name, a.Name,
				there.Epochs[n-1].Host).Keeping("nothing was changed").
				Remedy("keep ZEO stopped, and see what a rejoin from there would do: %s",
					fault.Run("rejoin", "--dry-run", "--data", o.DB.Data, "--from", o.DB.AsConfigured(a.Address)))
		}
	}
	return nil
}
