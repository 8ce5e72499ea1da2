package round

import (
	"context"
	"sync"

	"zodbrepl/incremental"
)

// Group is what the rounds of several databases in one command share. No delta must wait for the long work of another
// database. So the command makes only one of the full backups that are due, after all deltas, and fills gaps last:
//
//	run the round of each database
//	if database, ok := group.ChooseFull(); ok { run the round of that database again }
//	group.Fill(ctx)
type Group struct {
	// BackUpOthers runs the rounds of all databases but one, with the Group of Interim: see replaceTimer.
	BackUpOthers func(ctx context.Context, except string)

	hasNoUpkeep bool
	timer       timer

	mu       sync.Mutex          // guards the rest: several databases are backed up at once
	due      incremental.DueFull // the full backup that has waited longest
	database string              // whose full backup that is
	isChosen bool
	unfilled []*Master
}

// Interim returns the Group of the backups that are made during the upkeep of another database. They leave the upkeep,
// and a full backup that is due, to the next run.
func Interim() *Group { return &Group{hasNoUpkeep: true} }

// isInterim reports whether g, which may be nil, is from Interim.
func (g *Group) isInterim() bool { return g != nil && g.hasNoUpkeep }

func (g *Group) proposeFull(database string, due incremental.DueFull) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.due.Reason == "" || due.Since.Before(g.due.Since) {
		g.due = due
		g.database = database
	}
}

// ChooseFull returns the database whose full backup has been due longest. Its next round makes that backup.
func (g *Group) ChooseFull() (database string, ok bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.isChosen = g.due.Reason != ""
	return g.database, g.isChosen
}

// chosenFull returns the full backup of ChooseFull, and the zero value before that call. g may be nil.
func (g *Group) chosenFull() incremental.DueFull {
	if g == nil {
		return incremental.DueFull{}
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	if !g.isChosen {
		return incremental.DueFull{}
	}
	return g.due
}

func (g *Group) queueFill(m *Master) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.unfilled = append(g.unfilled, m)
}

// Fill is the last job of the upkeep, for all databases. Their rounds must have ended.
func (g *Group) Fill(ctx context.Context) {
	for _, m := range g.unfilled {
		stop := m.replaceTimer(ctx)
		m.fill(ctx)
		stop()
	}
}
