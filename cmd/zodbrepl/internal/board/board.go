package board

import (
	"context"
	"time"

	"zodbrepl/cmd/zodbrepl/internal/nodecheck"
	"zodbrepl/cmd/zodbrepl/internal/site"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/retention"
	"zodbrepl/internal/sys/clock"
	"zodbrepl/internal/text/strictjson"
	"zodbrepl/restore/monitor"
	"zodbrepl/restore/monitor/page"
)

// Database is a database on the page.
type Database struct {
	DB    site.Database
	Label string

	// Check reads and judges the status. Only a Board calls it.
	Check func(context.Context) nodecheck.Result
	// Open opens a repository with a connection of its own.
	Open func(context.Context, site.Address) (backend.Place, error)
	// ShownOptions returns the options that select a repository in a command on the page.
	ShownOptions func(site.Address) []string
	// NextPrune returns what a prune would keep now in the repository of DB.
	NextPrune func() (retention.Options, error)

	// Timeout is how long a reading of the status and one of the recovery points wait for each other.
	Timeout time.Duration
}

// Board has the last known status of each database.
type Board struct {
	*monitor.Board
	databases []Database
	refresh   time.Duration
	turns     map[string]turn // by the label of the database
}

// New returns a board on which each database is UNKNOWN until Start has read it.
func New(ctx context.Context, refresh time.Duration, databases []Database) Board {
	b := Board{databases: databases, refresh: refresh, turns: map[string]turn{},
		Board: &monitor.Board{MaxAge: 2*refresh + time.Minute, Pasts: map[string]*page.PastReader{},
			Searches: map[string]page.OpenRepository{}}}
	for _, d := range databases {
		t := newTurn(d.Timeout)
		b.turns[d.Label] = t
		b.Pasts[d.Label] = d.pastReader(ctx, t)
		b.Searches[d.Label] = d.OpenForSearch
		b.set(monitor.Site{Storage: d.Label})
	}
	return b
}

// Start reads each database in a goroutine of its own, again and again until ctx ends.
func (b Board) Start(ctx context.Context) {
	for _, d := range b.databases {
		go func() {
			for again := true; again; again = clock.Sleep(ctx, b.refresh) == nil {
				b.read(ctx, d)
			}
		}()
	}
}

func (b Board) read(ctx context.Context, d Database) {
	release := b.turns[d.Label].take()
	defer release()

	begun := time.Now().UTC()
	r := d.Check(ctx)
	b.set(monitor.Site{Storage: d.Label, Read: begun, Verdict: r.Verdict, Status: r.Status})
}

// set stores a status whose empty lists are not null in JSON.
func (b Board) set(s monitor.Site) { b.Set(strictjson.WithLists(s).(monitor.Site)) }
