package verify

import (
	"context"
	"fmt"
	"slices"

	"zodbrepl/incremental/copies/heal"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
)

// warnOfDat reports a .dat that was incomplete before its chain was read, unless a shipment has completed it since.
func (v *verifier) warnOfDat(ctx context.Context, c repository.Chain) {
	name, what := repository.DatName(c.Stamp), "incomplete"
	if state := heal.StateOfDat(ctx, v.repo, c.Increments); state == heal.DatFine {
		return
	} else if state == heal.DatMissing {
		what = "missing"
	}
	if v.res.HasOmissions = true; v.Faulty != nil {
		v.Faulty(name)
	}
	advice := fmt.Sprintf("repozo needs it, although zodbrepl recovers without it; to write it again: %s",
		fault.Run("repair", "-r", v.repo.Source()))
	if heal.CheckUnlisted(ctx, v.repo, c.Stamp, c.Last().File) != nil {
		advice = "the last backups of that chain are not in the log either, and were not verified; if it is the " +
			"newest chain, the next backup corrects that"
	}
	v.res.Warnings = append(v.res.Warnings, fmt.Sprintf("%s is %s: %s", name, what, advice))
}

// warnOfUnlisted reports the backups of repozo that have lost their lines. Only the newest chain may have a delta that
// is about to get its line.
func (v *verifier) warnOfUnlisted(ctx context.Context) {
	if !heal.HasDats(v.repo.Source()) {
		return
	}
	unlisted, isNewest, isLogged := "", true, false
	for _, f := range slices.Backward(v.repo.Files()) {
		isLogged = isLogged || v.past.Mentions(f.File) // a stray file before a logged one is no part of the chain
		if _, found := slices.BinarySearch(v.res.Unpublished, f.File); found && !isLogged &&
			!heal.IsEmptyDelta(ctx, v.repo.Source(), f) {
			unlisted = f.File
		}
		if f.Kind != history.Full {
			continue
		}
		if unlisted != "" && (!isNewest || !v.past.Mentions(f.File)) {
			if _, size, _ := v.repo.Dat(ctx, f.Stamp); !isNewest || unlisted == f.File || size < 0 {
				v.res.HasOmissions = true
				v.res.Warnings = append(v.res.Warnings, fmt.Sprintf("%s is missing or incomplete, so the backups of "+
					"that chain from %s on were not verified; if you need them, restore the .dat from a copy",
					repository.DatName(f.Stamp), unlisted))
			}
		}
		unlisted, isNewest, isLogged = "", false, false
	}
}
