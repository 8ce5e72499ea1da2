package repository

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"time"

	"zodbrepl/incremental/backend"
)

// This file ends the status file of a standby, also for an account that may not delete.

// StandbyFileDir is the directory of the statuses in a repository.
const StandbyFileDir = "standby"

// ErrRetired is the error of reading a status that Retire has replaced. It is an fs.ErrNotExist.
var ErrRetired = fmt.Errorf("the standby was retired: %w", fs.ErrNotExist)

// tombstone stands for a removed status.
type tombstone struct {
	Node    string    `json:"node"`
	Retired time.Time `json:"retired_at"`
}

// RetireStatus removes the status of a node, or else replaces it atomically with one that counts as absent.
func RetireStatus(ctx context.Context, p backend.Place, node string, now time.Time) error {
	name := StandbyFileDir + "/" + node
	if err := p.Remove(ctx, name); !errors.Is(err, fs.ErrPermission) {
		return err
	}
	b, err := json.Marshal(tombstone{Node: node, Retired: now.UTC().Truncate(time.Second)})
	if err != nil {
		return err
	}
	return backend.WriteFile(ctx, p, name, append(b, '\n'))
}

// IsRetiredStatus reports whether Retire has written a status.
func IsRetiredStatus(status []byte) bool {
	var t tombstone
	return json.Unmarshal(status, &t) == nil && !t.Retired.IsZero()
}
