package verify

import (
	"context"
	"fmt"

	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/heal"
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
	v.res.Warnings = append(v.res.Warnings, fmt.Sprintf("%s is %s: repozo needs it, although zodbrepl recovers "+
		"without it; to write it again: %s", name, what, fault.Run("repair", "-r", v.repo.Source())))
}

// warnOfUnlistedChains reports the full backups without an entry and a .dat. Every writer but repozo begins with the
// .dat, so such a chain has probably lost it.
func (v *verifier) warnOfUnlistedChains() {
	for _, name := range v.res.Unpublished {
		f, _ := repository.ParseFileName(name)
		if dat := repository.DatName(f.Stamp); f.Kind == history.Full && heal.HasDats(v.repo.Source()) &&
			!v.repo.Has(dat) {
			v.res.HasOmissions = true
			v.res.Warnings = append(v.res.Warnings, fmt.Sprintf("%s and its deltas were not verified, because %s "+
				"with their checksums is missing; if you need these backups, restore that file from a copy", name, dat))
		}
	}
}
