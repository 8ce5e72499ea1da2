package hints

import (
	"context"
	"time"

	"zodbrepl/incremental/backend"
)

const pruneFile = "prune"

// Prune is what this host knows of the retention of a repository and its targets: hints/prune. Each map is by the name
// of a copy, and is not nil.
type Prune struct {
	Header
	// Pruned is when a prune has last followed a backup or a shipment.
	Pruned map[string]time.Time `json:"pruned_at,omitempty"`
	// SiteRecords has the site record that this host has last written to a target, as package siterecord encodes it.
	SiteRecords map[string]string `json:"-"`
	// OldVersions has the last answer of a bucket.
	OldVersions map[string]backend.OldVersions `json:"-"`
}

// ReadPrune returns what this host knows of the retention of a repository and its targets.
func ReadPrune(ctx context.Context, repo backend.Source) Prune {
	h := read[Prune](ctx, repo, pruneFile)
	h.Pruned = orEmpty(h.Pruned)
	h.SiteRecords = orEmpty(h.SiteRecords)
	h.OldVersions = orEmpty(h.OldVersions)
	return h
}

// Write replaces the hint in a repository.
func (h Prune) Write(ctx context.Context, repo backend.Dir) error {
	return write(ctx, repo, pruneFile, &h)
}

func orEmpty[T any](m map[string]T) map[string]T {
	if m == nil {
		return map[string]T{}
	}
	return m
}
