package hints

import (
	"time"

	"zodbrepl/incremental/history"
)

// LocksPrefix begins the name of the hint about the object locks of a target.
const LocksPrefix = "locks-"

// Locks is how far the object locks of a target are extended. Its times are those of the store.
type Locks struct {
	Days int `json:"days"` // of lock=
	// Chain is the oldest chain that may have got an increment after Done.
	Chain history.Name `json:"full,omitzero"`
	Done  LockPass     `json:"done,omitzero"`
	// Begun is an unfinished pass, and Reached the position of the last file that it has locked.
	Begun   LockPass `json:"begun,omitzero"`
	Reached string   `json:"reached,omitempty"`
}

// LockPass says that all files which the recovery point Head needs were locked at Since or later.
type LockPass struct {
	Since time.Time   `json:"since"`
	Head  history.Ref `json:"head"`
}
