package main

import (
	"zodbrepl/cmd/zodbrepl/internal/app"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/notify/hook"
	"zodbrepl/restore/node"
	"zodbrepl/restore/standby"
)

// replayed runs the hook of watch after increments are applied.
type replayed struct {
	standby.Observer
	hook.Trail
	command string
}

// Applied implements standby.Observer.
func (r replayed) Applied(st node.State, increments int, bytes int64) {
	r.Observer.Applied(st, increments, bytes)
	if increments > 0 { // else it is of a live backup: that would be as often as the master commits
		r.Add(hook.Spec{Name: "after-replay", Operation: "replay", Command: r.command, Result: st.Applied})
	}
}

// damageObserver records the damage that a running watch meets. Its condition reports that only until a new full
// backup leads past it. The observer below it gets errors with complete next steps.
type damageObserver struct {
	standby.Observer
	steps  app.Advisor
	record func(error)
	last   *fault.Tracker
}

// Polled implements standby.Observer.
func (o damageObserver) Polled(st node.State, err error) {
	o.Observer.Polled(st, o.steps.Explain(err))
	if o.last.IsNew("poll", fault.IdentityOf(err)) && err != nil {
		o.record(err)
	}
}
