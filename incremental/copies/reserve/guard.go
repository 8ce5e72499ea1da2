package reserve

import (
	"context"
	"fmt"
	"sync"

	"zodbrepl/internal/fault"
	"zodbrepl/internal/sys/diskspace"
	"zodbrepl/internal/text/units"
)

// Write is an amount that is about to be written to a disk.
type Write struct {
	To    Disk
	Bytes int64
}

// block is the unit in which a file takes space on most file systems.
const block = 4 << 10

// Stored returns the space that a file of that size takes.
func Stored(size int64) int64 { return (size + block - 1) / block * block }

// Shortage is the error for writes that would take the reserve.
type Shortage struct {
	Where      string
	Free, Need int64
	Left       int64 // what the writes must leave
}

// Error has no figures, so that the same shortage has the same text each day.
func (s *Shortage) Error() string {
	return fmt.Sprintf("the free space of %s is reserved for the site and its next backup", s.Where)
}

// Step returns the next step for a disk with a copy.
func (s *Shortage) Step() fault.Step {
	return fault.Stepf("%s: %s", s.Figures(), fault.FreeSpace(s.Where))
}

// Figures says how much space is missing.
func (s *Shortage) Figures() string {
	free, needed := units.CompareBytes(s.Free, s.Need+s.Left)
	return fmt.Sprintf("%s are free, and %s are needed, including a reserve of %s", free, needed, units.Bytes(s.Left))
}

// Guard admits the writes of one run. It is safe for concurrent use.
type Guard struct {
	site Site

	mu       sync.Mutex
	released *sync.Cond
	layout   *layout              // nil until the first write
	claimed  map[fileSystem]int64 // by the writes that are running
	refused  map[Disk]diskspace.Disk
}

// fileSystem identifies one on this host or on another.
type fileSystem struct {
	device uint64
	remote string
}

// Guard returns a guard. It reads nothing before the first write.
func (s Site) Guard() *Guard {
	g := &Guard{site: s, claimed: map[fileSystem]int64{}, refused: map[Disk]diskspace.Disk{}}
	g.released = sync.NewCond(&g.mu)
	return g
}

// Claim admits some writes together, or returns a *Shortage. Their space counts as taken until release is called.
// Claim waits for the running writes if only those are in the way, so a caller must hold no other claim.
func (g *Guard) Claim(ctx context.Context, u Urgency, writes ...Write) (release func(), _ error) {
	g.mu.Lock()
	defer g.mu.Unlock()
	for {
		needs, mayFitLater, err := g.fit(ctx, u, writes)
		if mayFitLater {
			g.released.Wait()
			continue
		}
		if err != nil {
			return nil, err
		}

		for on, bytes := range needs {
			g.claimed[on] += bytes
		}
		return func() { g.release(needs) }, nil
	}
}

// Check is Claim for writes that nothing else of this run overlaps.
func (g *Guard) Check(ctx context.Context, u Urgency, writes ...Write) error {
	release, err := g.Claim(ctx, u, writes...)
	if err == nil {
		release()
	}
	return err
}

func (g *Guard) release(needs map[fileSystem]int64) {
	g.mu.Lock()
	defer g.mu.Unlock()
	for on, bytes := range needs {
		g.claimed[on] -= bytes
	}
	g.released.Broadcast()
}

// fit returns the bytes that the writes take of each file system.
func (g *Guard) fit(ctx context.Context, u Urgency, writes []Write) (_ map[fileSystem]int64, mayFitLater bool,
	_ error) {
	if g.layout == nil {
		g.layout = new(g.site.layout(ctx))
	}
	needs := map[fileSystem]int64{}
	for _, w := range writes {
		if w.Bytes == 0 {
			continue
		}
		// A disk that has refused a write is not asked again for each of a million blobs.
		if state, ok := g.refused[w.To]; ok {
			if short := g.shortage(u, w.To, state, w.Bytes); short != nil {
				return nil, false, short
			}
		}

		state, err := w.To.measure(ctx)
		if err != nil {
			return nil, false, err
		}
		if !state.IsKnown() {
			continue
		}
		on := fileSystem{device: state.Device}
		if w.To.remote != nil {
			on.remote = w.To.Where
		}
		needs[on] += w.Bytes
		short := g.shortage(u, w.To, state, needs[on]+g.claimed[on])
		switch {
		case short == nil:
		case g.claimed[on] > 0:
			return nil, true, nil
		default:
			g.refused[w.To] = state
			return nil, false, short
		}
	}
	return needs, false, nil
}

func (g *Guard) shortage(u Urgency, d Disk, state diskspace.Disk, need int64) *Shortage {
	left := Of(g.layout.uses(d, state)).Left(u, state.Free)
	if state.Free-need >= left {
		return nil
	}
	return &Shortage{Where: d.Where, Free: state.Free, Need: need, Left: left}
}
