package standby

import (
	"context"
	"errors"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/legacy"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
	"zodbrepl/restore/node"
)

// Look returns what a watch in the state st would do next with the source, and what the log of the source shows. It
// changes nothing and needs no lock. Refusal makes an error of the verdict.
func Look(ctx context.Context, src backend.Source, st node.State) (history.Verdict, history.Sight) {
	st.Locate(ctx, src)
	sight := repository.ReadLog(src).Sight(ctx, st.Line(), history.Hint{})
	return history.Judge(history.Watch, history.View{Node: st.View(ctx, ""), Log: sight}), sight
}

// Unlogged returns the gap of a standby that has nothing to apply, although its source has later increments of the
// first release. v is the verdict of the last look.
func Unlogged(ctx context.Context, src backend.Source, v history.Verdict, st node.State) error {
	if v.Rule != history.Current && v.Rule != history.StaleSource {
		return nil
	}
	return legacy.Unlogged(ctx, src, st.Epoch(), string(st.Applied.Stamp))
}

// Refusal returns the error with which a watch in the state st would record a verdict; nil when it follows the source,
// or would continue now. node.ConditionOf gives its condition.
func Refusal(v history.Verdict, st node.State) error {
	switch {
	case v.Rule == history.Waiting, v.Rule == history.Gap && st.Applied.Entry == history.Ref{}:
		backup := "zodbrepl backup"
		if v.Rule == history.Gap { // there are deltas of a full that never arrived
			backup += " --full"
		}
		return fault.New(fault.Gap, "%s has no full backup to start from", v.Place).
			Keeping("nothing was changed").Remedy("run on the master: %s, then zodbrepl ship\n"+
			"if the master has shipped there already, check --from, and that it is mounted on this host", backup)
	case v.Rule == history.NoMaster:
		return node.NoMaster(v.Error())
	case v.Rule == history.Unreadable && !errors.Is(v.Err, fault.Corrupt) && !errors.Is(v.Err, fault.Diverged):
		return node.Unreadable(v.Error())
	}
	return v.Error()
}
