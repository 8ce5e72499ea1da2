package restore

import (
	"cmp"

	"zodbrepl/filestorage"
	"zodbrepl/filestorage/salvage"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
)

// A backup whose hashes are right may have been made of a damaged Data.fs. It is recovered as it is, and reported.

// inherited returns the damage that the result is known to have, or nil. Damaged headers are known after copyTo.
func (r *recovery) inherited() error {
	return cmp.Or(r.unverified, r.header, r.chain[0].Inherited(r.Source.String(), r.outputName()))
}

func (r *recovery) outputName() string {
	if r.Output == "" || r.scratch != "" {
		return "DATA.FS"
	}
	return r.Output
}

// damagedHeader returns the error about a damaged header in a verified increment, after the transaction before.
func (r *recovery) damagedHeader(inc repository.Increment, damage error, before filestorage.TID) error {
	earlier := fault.Stepf("for the earlier chains: %s", fault.Run("list", "-r", r.Source))
	good, isMarked := r.chain[0].GoodChain()
	if before != 0 && !isMarked {
		earlier = fault.Stepf("for the state before the damage, without the later transactions, run the command "+
			"recover with --at %s", before)
	}
	mend := salvage.Step(r.outputName())
	if good.Number != 0 {
		mend = fault.Stepf("try a repair first, which loses no transaction; --from adds another copy: %s\n%s",
			fault.Run("repair", "-f", r.outputName(), "-r", r.Source), mend)
	}
	return fault.New(fault.Corrupt, "the backup %s was made of a damaged Data.fs", inc.File).Because(damage).
		Remedy("%s\n%s", mend, earlier)
}

// mayWriteDamage keeps a damaged or unverified result from replacing a file, which may have those bytes intact.
func (r *recovery) mayWriteDamage() error {
	if r.unverified == nil && (r.header == nil || r.Discard) {
		return nil
	}
	if vacant, _ := isVacant(r.Output); vacant {
		return nil
	}
	return fault.New(nil, "%s is not replaced by a damaged file", r.Output).Because(r.inherited()).
		Keeping("the output is unchanged").
		Remedy("to get the backup with its damage, recover to a path that does not exist")
}

// reportInherited returns the error of a recovery that has written damage.
func (r *recovery) reportInherited() error {
	switch err := r.inherited(); {
	case err == nil, r.Output == "" && r.Stdout == nil && !r.DryRun:
		return nil
	case r.DryRun:
		r.Log.Warn("the recovered Data.fs would be damaged", "err", err, "next", fault.Next(err))
		return nil
	default:
		return fault.New(nil, "").Because(err).Keeping("the recovery is complete, with that damage")
	}
}
