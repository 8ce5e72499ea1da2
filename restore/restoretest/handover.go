package restoretest

import (
	"context"
	"time"

	"zodbrepl/incremental/backend"
	"zodbrepl/restore/handover"
)

// HandoverOptions returns the options of a handover from a repository to the standby that reads place.
func HandoverOptions(data string, repo, place backend.Dir) handover.Options {
	o := handover.Options{Data: data, Repository: repo, Place: place, Wait: WaitLimit, Poll: time.Millisecond,
		WaitForReport: 100 * time.Millisecond}
	if place != repo {
		o.Ship = func(context.Context) error { return Carry(repo, place) }
	}
	return o
}
