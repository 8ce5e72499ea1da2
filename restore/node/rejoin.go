package node

import (
	"time"

	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
)

// Rejoined is the record of a rejoin in the state of the node.
type Rejoined struct {
	Time    time.Time           `json:"rejoined_at,omitzero"`
	Common  repository.Boundary `json:"common"`               // the last that both sides had
	Saved   string              `json:"saved_path"`           // file of the transactions that only this node had
	Epoch   int                 `json:"epoch_before"`         // of this node, before it
	Pending bool                `json:"unfinished,omitempty"` // it has not ended
}

// IsPending reports whether a rejoin died before its end; r may be nil.
func (r *Rejoined) IsPending() bool { return r != nil && r.Pending }

// Unfinished returns the refusal of every command but rejoin while a rejoin of the Data.fs at the path data is
// pending, else nil.
func (r *Rejoined) Unfinished(data string) error {
	if !r.IsPending() {
		return nil
	}
	return fault.New(fault.Refused, "%s: the rejoin started at %s did not finish", data,
		fault.Time(r.Time.Truncate(time.Second))).
		Keeping("nothing was changed").
		Remedy("finish the rejoin: %s", fault.Run("rejoin", "--data", data, "--from", "REPOSITORY"))
}
