package inquiry

import (
	"context"
	"errors"

	"zodbrepl/cmd/zodbrepl/internal/app"
	"zodbrepl/cmd/zodbrepl/internal/copysearch"
	"zodbrepl/cmd/zodbrepl/internal/ui"
	"zodbrepl/filestorage"
	"zodbrepl/filestorage/moment"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/catalog"
	"zodbrepl/internal/fault"
	"zodbrepl/restore/browse"
	"zodbrepl/restore/browse/timeline"
)

// Options describe the question of a command.
type Options struct {
	Request   browse.Request // without its source and its moment
	At, Since string         // as they were typed; Ask gives Request the tid of Since

	// IsSearch: without At, the question may begin in any copy that can be read.
	IsSearch bool
	// PrefersBackups: begin with the backups, and read the live Data.fs only for what they do not have.
	PrefersBackups bool
}

// inquiry is one call of Ask.
type inquiry struct {
	Options
	c        *app.Common
	question func(browse.Request) error
	progress *ui.StepProgress
	others   *copysearch.Others
	isAsked  bool
}

// Ask calls question with the source that has the moment. Unless c.HasOneAttempt is set, it may call question again
// after an error. If it takes the Data.fs or the repository from the configuration or from the state of the node, it
// records that in c, for the commands that the answer suggests.
func Ask(ctx context.Context, c *app.Common, p *ui.StepProgress, o Options,
	question func(browse.Request) error) (err error) {
	defer c.ReadOnce(o.Request.Scratch)()
	log := o.Request.Log
	q := &inquiry{Options: o, c: c, progress: p, question: question, others: copysearch.NewOthers(c, log)}
	defer func() { err = q.others.Finish(ctx, err) }()

	q.Request.Since, err = q.lastTIDBeforePeriod(ctx)
	if err != nil {
		return err
	}

	q.Request.Data = c.Data
	if c.Data == "" && !c.IsRepositoryTyped && app.IsRegularFile(c.DB.Configured.Data) {
		q.Request.Data = c.DB.Configured.Data
	}
	if c.Data != "" || c.Repository == "" {
		return q.inFile(ctx)
	}

	v, err := c.ReadMoment(ctx, o.At, p.Out)
	switch {
	case err != nil:
		return err
	case o.At == "" && q.Request.Data != "" && !o.PrefersBackups: // no other copy is asked unless it is needed
		return copysearch.WithOwn(ctx, c, log, q.ask)
	case o.At == "" && o.IsSearch:
		err = copysearch.WithNewest(ctx, c, log, q.ask)
	default:
		err = copysearch.WithValueAndData(ctx, c, v, q.Request.Data, p.Out, q.ask)
	}
	return q.withoutBackups(ctx, v, err)
}

// lastTIDBeforePeriod returns the tid after which the period of --since begins, 0 without that option.
func (q *inquiry) lastTIDBeforePeriod(ctx context.Context) (filestorage.TID, error) {
	if q.Since == "" {
		return 0, nil
	}

	now := app.HostNow(ctx)
	v, err := moment.Parse(q.Since, now)
	switch {
	case err != nil || v.Name == "":
		v, err = moment.ParseStart(q.Since, now)
	case q.c.Repository == "":
		err = fault.New(fault.Usage, "%s: --since %q needs a repository", q.c.Command, q.Since).
			Remedy("with --data, give a tid or a time")
	default:
		v.TID, err = copysearch.FindName(ctx, q.c, "--since", v.Name, q.Request.Log)
	}

	first, _ := v.Span()
	if v.TID == 0 && !v.Before { // the period includes the first instant of a time
		first--
	}
	return first, err
}

// ask puts the question to a copy, or with nil to Data.fs.
func (q *inquiry) ask(source backend.Place, at catalog.Moment) error {
	defer q.progress.End()
	q.isAsked = true
	if at.TID != 0 && at.TID < q.Request.Since {
		return fault.New(fault.Usage, "%s: --since %q is after --at %q", q.c.Command, q.Since, q.At)
	}

	r := q.Request
	r.Repository = source
	r.At = at
	if source != nil || q.c.Data == "" {
		r.Others = q.others
	}
	return q.question(r)
}

// withoutBackups asks the live Data.fs alone if the error says that no copy has the moment.
func (q *inquiry) withoutBackups(ctx context.Context, v moment.Value, err error) error {
	isMissing := errors.Is(err, catalog.ErrMomentMissing) || errors.Is(err, fault.Absent)
	isDataUnread := !q.isAsked || q.PrefersBackups && isMissing
	if !isDataUnread || q.Request.Data == "" || q.At != "" && !v.HasTIDs() || ctx.Err() != nil {
		return err
	}

	var at catalog.Moment
	if q.At != "" {
		at = catalog.MomentOf(v)
	}
	if requireInData(ctx, q.Request.Data, at) != nil {
		return err
	}
	live := q.ask(nil, at)
	if errors.Is(live, fault.Gap) || q.PrefersBackups && errors.Is(live, timeline.ErrNotFound) {
		return err
	}
	if q.PrefersBackups && live == nil {
		q.Request.Log.Warn("the backups cannot be used: using only Data.fs", "err", err)
	}
	return live
}

// requireInData returns an error if a moment was given by a tid that a Data.fs is known not to have.
func requireInData(ctx context.Context, data string, at catalog.Moment) error {
	tid := at.GivenTID()
	if tid == 0 {
		return nil
	}
	if _, has, err := copysearch.FindInData(ctx, data, tid); has || err != nil { // the question reports damage
		return nil
	}
	return catalog.NoSuchTransaction(data, tid)
}
