package hints

import (
	"context"
	"time"

	"zodbrepl/filestorage"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/history"
)

const liveFile = "live"

// Live is the hint of a live backup into a repository: hints/live.
type Live struct {
	Header
	// Delivered has, by the name of a copy, the last transaction that the copy got in the journal after the entry
	// After.
	After     history.Name               `json:"behind,omitzero"`
	Delivered map[string]filestorage.TID `json:"delivered_tids,omitempty"`
	// Journaled has the runs of about the last day, the oldest first, for the status page.
	Journaled []Journaled `json:"journaled,omitempty"`
}

// Journaled is a run of consecutive transactions that a live backup has stored in the repository's journal. The log
// shows only when their increment was made, which may be minutes later.
type Journaled struct {
	First filestorage.TID `json:"first_tid"`
	Last  filestorage.TID `json:"last_tid"`
	// Committed and Stored are the times of the transaction that has waited longest.
	Committed time.Time `json:"committed_at"`
	Stored    time.Time `json:"stored_at"`
}

// ReadLive returns the hint of this host's live backup into a repository.
func ReadLive(ctx context.Context, repo backend.Source) Live { return read[Live](ctx, repo, liveFile) }

// Write replaces the hint in a repository.
func (h Live) Write(ctx context.Context, repo backend.Dir) error {
	return write(ctx, repo, liveFile, &h)
}

// LastDelivered returns the last transaction that the copy with a name got in the journal after an entry, or in the
// journals that continue it. It returns 0 if the copy got none.
func (h Live) LastDelivered(name string, after history.Name) filestorage.TID {
	if h.After.Compare(after) < 0 {
		return 0
	}
	return h.Delivered[name]
}
