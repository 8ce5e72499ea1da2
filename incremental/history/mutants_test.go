package history

import (
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
)

// mutant is a judge that is broken on purpose.
type mutant struct {
	name  string
	judge func(q Question, v View) Verdict
}

// seeing returns a judge whose view is changed.
func seeing(change func(q Question, v *View)) func(Question, View) Verdict {
	return func(q Question, v View) Verdict {
		v.Log.Epochs = slices.Clone(v.Log.Epochs)
		change(q, &v)
		return Judge(q, v)
	}
}

// saying returns a judge whose verdict is changed.
func saying(change func(q Question, v View, d *Verdict)) func(Question, View) Verdict {
	return func(q Question, v View) Verdict {
		d := Judge(q, v)
		change(q, v, &d)
		return d
	}
}

var mutants = []mutant{
	{"what cannot be read counts as nothing new", saying(func(q Question, v View, d *Verdict) {
		if q == Watch && d.Rule == Unreadable {
			d.Rule = Current
		}
	})},
	{"what cannot be read counts as an empty log", seeing(func(q Question, v *View) { v.Log.Known = true })},
	{"the probe compares names and no hashes", seeing(func(q Question, v *View) {
		if v.Log.Here == Other || v.Log.Here == Closing {
			v.Log.Here = Same
		}
		for i, e := range v.Log.Epochs {
			if e.Head.Name == v.Node.At.Name {
				v.Log.Epochs[i].Head = v.Node.At
			}
			for _, turn := range v.Node.Turns {
				if turn.Zero.Name == e.Zero.Name {
					v.Log.Epochs[i].Zero = turn.Zero
				}
			}
		}
	})},
	{"an epoch that was closed goes on", seeing(func(q Question, v *View) {
		if n := len(v.Log.Epochs); n > 0 && q == Backup && v.Log.Epochs[n-1].Kind.Closes() {
			v.Log.Epochs[n-1].Kind = Delta
			v.Node.At = v.Log.Epochs[n-1].Head
			v.Log.Epochs[n-1].Host = v.Node.Host
		}
	})},
	{"an epoch begins before the one before it was closed", saying(func(q Question, v View, d *Verdict) {
		if d.Rule == MustClose && q == Promote {
			d.Step, d.Entry = CreatePromoted, Ref{Name: Name{d.Entry.Epoch + 1, 0}}
		}
	})},
	{"a promotion is delivered before the epoch was closed", saying(func(q Question, v View, d *Verdict) {
		if d.Rule == MustClose && q != Promote && q != Watch {
			for _, t := range v.Node.Turns {
				if t.Zero.Epoch == d.Entry.Epoch+1 {
					d.Step, d.Entry = CreatePromoted, t.Zero
				}
			}
		}
	})},
	{"promote does not drain", seeing(func(q Question, v *View) { v.NoDrain = true })},
	{"a promotion that lost the race goes on", saying(func(q Question, v View, d *Verdict) {
		if d.Rule == LostRace {
			d.Rule, d.Step = Assumed, RecordPromoted
		}
	})},
	{"a standby beyond the fork point is current", saying(func(q Question, v View, d *Verdict) {
		if q == Watch && d.Rule == Diverged {
			d.Rule, d.Step = Current, Stop
		}
	})},
	{"stale entries are applied over", saying(func(q Question, v View, d *Verdict) {
		if q == Watch && d.Rule == Diverged && len(v.Log.Epochs) > 0 {
			d.Step, d.Entry = ApplyNext, v.Log.newest().Zero
		}
	})},
	{"a promotion is blind though the log can be read", saying(func(q Question, v View, d *Verdict) {
		if q == Promote && d.Rule == MustClose {
			d.Rule, d.Step, d.Entry = Blind, RecordPromoted, Ref{Name: Name{v.Node.At.Epoch + 1, 0}}
		}
	})},
	{"an offer may be taken by any standby", seeing(func(q Question, v *View) {
		if n := len(v.Log.Epochs); n > 0 {
			v.Log.Epochs[n-1].Offer.Successor = v.Node.ID
		}
	})},
	{"the master publishes while its offer is out", saying(func(q Question, v View, d *Verdict) {
		if d.Rule == OfferOpen && q == Backup {
			d.Rule, d.Step, d.Entry = MayPublish, CreateNext, follows(v.Log.newest())
		}
	})},
	{"whoever began to take an offer counts as having it", saying(func(q Question, v View, d *Verdict) {
		if d.Rule == OfferGone {
			d.Rule, d.Step, d.Entry = MustPromote, CreatePromoted, Ref{Name: Name{v.Node.Epoch, 0}}
		}
	})},
	{"a master rejoins although nobody was promoted", saying(func(q Question, v View, d *Verdict) {
		if q == Rejoin && d.Rule == IsMaster {
			d.Rule, d.Step = MustRejoin, CutBack
		}
	})},
	{"a closed epoch waits for the host that closed it", saying(func(q Question, v View, d *Verdict) {
		if q == Promote && d.Rule == MustPromote && v.Log.newest().Closer != v.Node.Promotion {
			d.Rule, d.Step = NoMaster, Stop
		}
	})},
	{"a stale master's entries block the delivery", saying(func(q Question, v View, d *Verdict) {
		if (q == Ship || q == Backup) && d.Rule == MustClose {
			d.Rule, d.Step = TwoHistories, Stop
		}
	})},
	{"ship takes a target of a later epoch for one that has all", saying(func(q Question, v View, d *Verdict) {
		if q == Ship && d.Rule == Superseded {
			d.Rule, d.Step = TargetAhead, Stop
		}
	})},
	{"a promoted node does not remember that it was", saying(func(q Question, v View, d *Verdict) {
		if d.Rule == Assumed {
			d.Rule, d.Step = LostRace, RecordStandby
		}
	})},
}

// explored explores the small scopes with a judge and returns what was found, "" for nothing.
func explored(judge func(Question, View) Verdict, limit int) (found string, states int) {
	for _, s := range small {
		s.limit = limit
		m := newModel(s, judge)
		m.run()
		states += len(m.seen)
		if m.found != "" {
			return m.found, states
		}
	}
	return "", states
}

func TestEveryBrokenJudgeIsFound(t *testing.T) {
	require.GreaterOrEqual(t, len(mutants), 10)
	for _, m := range mutants {
		t.Run(m.name, func(t *testing.T) {
			found, states := "", 0
			// Most are found early in one of the scopes, so all scopes get a shallow search first.
			for _, limit := range []int{1000, shortLimit, 90_000} {
				if found == "" {
					found, states = explored(m.judge, limit)
				}
			}
			require.NotEmpty(t, found, "not found in %d states", states)
			t.Logf("%d states: %.120s", states, found)
		})
	}
}
