package node

import (
	"errors"

	"zodbrepl/incremental/history"
	"zodbrepl/internal/fault"
)

// The names of conditions. Those that only ConditionOf gives are not exported.
const (
	ConditionCurrent  = "current"
	ConditionBehind   = "behind" // only in a status
	conditionGap      = "gap"
	conditionBad      = "bad-increment"
	ConditionRefused  = "refused"   // the log does not let this node follow
	ConditionNoMaster = "no-master" // a promotion has closed the epoch, and has not ended
	conditionAddress  = "master-address"
	conditionName     = "address-unknown" // a name given with --refuse-if-address cannot be resolved
	ConditionDiverged = "divergence"
	ConditionNoSource = "source-unreadable"
	conditionBlobs    = "blobs-unmounted" // the blob directory is not the one that watch has filled
	ConditionFailed   = "failed"          // the disk, for example
	ConditionPending  = "rejoin-pending"  // only in a status: a rejoin died
	ConditionHanded   = "handed-over"     // to another host; watch has not run here since
	ConditionSameName = "same-name"       // only in a standby status: see ErrSameName
	// ConditionSuperseded: another host was promoted after this one.
	ConditionSuperseded = "superseded"
)

// NextStep returns Next as a step. A recorded condition holds text only, so the step is derived from the name for the
// two conditions that ask for a command on this host and that a reader cannot find again from the log or from Data.fs.
func (c Condition) NextStep() fault.Step {
	switch c.Name {
	case conditionAddress:
		return addressStep()
	case ConditionSuperseded:
		return history.Verdict{Rule: history.Superseded}.NextStep()
	}
	return fault.Text(c.Next)
}

// conditionError is an error whose kind does not tell its condition.
type conditionError struct {
	condition string
	error
}

func (e *conditionError) Unwrap() error { return e.error }

// ConditionOf returns the condition that an error of a watch is recorded and reported as, without Since;
// ConditionCurrent for nil.
func ConditionOf(err error) Condition {
	if err == nil {
		return Condition{Name: ConditionCurrent}
	}
	c := Condition{Name: ConditionFailed, Message: err.Error(), Next: fault.Next(err)}
	if named, ok := errors.AsType[*conditionError](err); ok && !errors.Is(err, fault.Diverged) {
		c.Name = named.condition
		return c
	}
	for _, k := range []struct {
		kind error
		name string
	}{
		{fault.LaterFormat, ConditionNoSource}, // it is no damage
		{fault.Diverged, ConditionDiverged}, {fault.Refused, ConditionRefused}, {fault.Unreachable, ConditionNoSource},
		{fault.Gap, conditionGap}, {fault.Corrupt, conditionBad},
	} {
		if errors.Is(err, k.kind) {
			c.Name = k.name
			break
		}
	}
	return c
}
