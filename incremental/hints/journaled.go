package hints

import (
	"context"
	"time"

	"zodbrepl/filestorage"
	"zodbrepl/incremental/backend"
)

// Journaled is a run of consecutive transactions that a live backup has stored in the repository's journal. The log
// shows only when their increment was made, which may be minutes later.
type Journaled struct {
	First filestorage.TID `json:"first_tid"`
	Last  filestorage.TID `json:"last_tid"`
	// Committed and Stored are the times of the transaction that has waited longest.
	Committed time.Time `json:"committed_at"`
	Stored    time.Time `json:"stored_at"`
}

// ReadJournaled returns the runs of about the last day that this host has recorded, the oldest first.
func ReadJournaled(ctx context.Context, repo backend.Source) []Journaled {
	return Read(ctx, repo, liveHint).Journaled
}
