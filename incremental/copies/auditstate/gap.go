package auditstate

import (
	"context"
	"errors"
	"slices"
	"time"

	"zodbrepl/incremental/copies/placement"
	"zodbrepl/incremental/history"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/sys/clock"
)

// Gap says that a copy misses retained chains which another copy has.
type Gap struct {
	Since time.Time    `json:"since"`
	From  history.Name `json:"first_entry"` // of the oldest of those chains
	Count int          `json:"chain_count"`
	// Problem is why the last attempt could not send them; "": they are on their way, or wait for another copy.
	Problem    string `json:"problem,omitempty"`
	NeedsKey   bool   `json:"needs_key,omitempty"`   // with Problem: only recovery.key reads their source
	NeedsSpace bool   `json:"needs_space,omitempty"` // with Problem: they would take the reserve
	// Retry is when they are tried again; zero: with the next round.
	Retry time.Time `json:"retry_at,omitzero"`
}

// Exists reports whether chains are missing.
func (g Gap) Exists() bool { return g.Count > 0 }

// SetGap changes Record.Gap of a copy that has a record. It waits a moment for a turn that has the record.
func (o Of) SetGap(ctx context.Context, gap Gap) (err error) {
	_ = clock.Poll(ctx, time.Minute, 100*time.Millisecond, func() bool {
		err = o.trySetGap(ctx, gap)
		return !errors.Is(err, fault.Busy)
	})
	return err
}

// RetryGap makes the next turn examine the gap of the copy, if it has one.
func (o Of) RetryGap(ctx context.Context) error {
	gap := o.Read(ctx, Present).Gap
	if !gap.Exists() {
		return nil
	}
	gap.Retry = clock.Now(ctx)
	return o.SetGap(ctx, gap)
}

func (o Of) trySetGap(ctx context.Context, gap Gap) error {
	lock, err := o.Lock(ctx, string(Present))
	if err != nil {
		return err
	}
	defer lock.Close()

	record := o.Read(ctx, Present)
	if record.Copy == "" || record.Gap == gap {
		return nil
	}
	record.Gap = gap
	return o.Write(ctx, Present, record)
}

// OwedFrom returns the placement.Copy.From of the copy: it has had, or has been missing, the chains from there on. An
// emptied repository has lost the record of its first chain, and so is owed all that its policy retains. Without a
// policy it is owed none, since a target may have far more than it ever had.
func (o Of) OwedFrom(ctx context.Context, hasPolicy bool) history.Name {
	now := clock.Now(ctx)
	from := []history.Name{o.Read(ctx, Present).Gap.From}
	for _, h := range o.Healings(ctx, now) {
		from = append(from, h.LostReach.Chain)
		if h.WasEmpty && h.MissingMount == "" && hasPolicy && o.Copy == o.Repository.String() {
			return placement.Beginning
		}
	}

	from = slices.DeleteFunc(from, func(n history.Name) bool { return n == history.Name{} })
	if len(from) == 0 {
		return history.Name{}
	}
	return slices.MinFunc(from, history.Name.Compare)
}

// ChainsOf returns the chains of some reaches, for package placement.
func ChainsOf(reaches []Reach) (chains []placement.Chain) {
	for _, r := range reaches {
		chains = append(chains, placement.Spanning(r.Stamp, r.Chain, r.Last.Name))
	}
	return chains
}
