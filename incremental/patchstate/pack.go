package patchstate

import (
	"context"
	"encoding/json"
	"fmt"
	"time"

	"zodbrepl/incremental/backend"
	"zodbrepl/internal/text/units"
)

const (
	packHint = "hints/pack"
	maxHint  = 1 << 20
)

// Pack describes the full backup after a pack. It has one of Patch, Saving and Obstacle.
type Pack struct {
	File    string    `json:"file"`
	Created time.Time `json:"created_at"`
	Stored  int64     `json:"stored_bytes"` // of the whole file
	Patch   int64     `json:"patch_bytes,omitempty"`
	// Saving estimates what a patch would have saved each target, where none has opted in: the share of the whole file
	// that earlier backups had already.
	Saving   int64  `json:"patch_saving_bytes,omitempty"`
	Obstacle string `json:"patch_obstacle,omitempty"` // why it has no patch in spite of an opt-in
}

// Write records the pack as the last one.
func (p Pack) Write(ctx context.Context, repo backend.Dir) error {
	b, err := json.MarshalIndent(p, "", "  ")
	if err != nil {
		return err
	}
	return backend.WriteFile(ctx, repo, packHint, append(b, '\n'))
}

// LastPack returns nil if none is recorded.
func LastPack(ctx context.Context, repo backend.Dir) (p *Pack) {
	b, err := backend.ReadSmall(ctx, repo, packHint, maxHint)
	if err != nil || json.Unmarshal(b, &p) != nil {
		return nil
	}
	return p
}

// String is for people.
func (p Pack) String() string {
	whole := "a full backup of " + units.Bytes(p.Stored)
	switch {
	case p.Patch > 0:
		return fmt.Sprintf("a patch of %s for %s", units.Bytes(p.Patch), whole)
	case p.Obstacle != "":
		return fmt.Sprintf("%s without a patch: %s", whole, p.Obstacle)
	case p.Saving > 0:
		return fmt.Sprintf("%s; patches would have saved each target about %s", whole, units.Bytes(p.Saving))
	}
	return whole
}
