//go:build interop

package interop

import (
	"os"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/retention"
	"zodbrepl/restore/monitor"
	"zodbrepl/restore/restoretest"
)

// shown is a state of a site as a page shows it.
type shown struct {
	name, role string
	now        time.Time
	sites      monitor.Sites
}

// siteOf reads what a page shows of a node whose server, or watch, runs.
func siteOf(t *testing.T, data string, src backend.Dir, now time.Time, places ...monitor.Place) monitor.Site {
	t.Helper()
	lock, err := os.Create(data + ".lock")
	require.NoError(t, err)
	defer lock.Close()
	require.NoError(t, unix.Flock(int(lock.Fd()), unix.LOCK_EX))
	_, err = lock.WriteString("1")
	require.NoError(t, err)
	s, err := monitor.ReadStatus(t.Context(), monitor.StatusOptions{Data: data, Source: src, Places: places})
	require.NoError(t, err)
	past := monitor.ReadPast(t.Context(), data, src, retention.Options{Keep: retention.Keep{Last: 2}}, now)
	return monitor.Site{Storage: "plone", Read: now, Status: &s, Past: &past,
		Verdict: s.Check(monitor.Limits{Age: 15 * time.Minute, Lag: 5 * time.Minute, Free: 1}, now)}
}

// states returns the states in which an operator may find a site, the usual one first.
func states(t *testing.T) (all []shown) {
	add := func(name, role, data string, src backend.Dir, now time.Time, places ...monitor.Place) {
		t.Helper()
		s := siteOf(t, data, src, now, places...)
		all = append(all, shown{name, role, now, monitor.Sites{Level: s.Level, Databases: []monitor.Site{s}}})
	}
	p := restoretest.Following(t)
	places := []monitor.Place{{Source: p.Repo, Local: string(p.Repo)}, {Source: p.Shipped}}
	for range 2 {
		p.Forward(3 * time.Hour)
		p.Step(2, restoretest.AsFull)
		p.Step(1)
	}
	_, err := p.Watch()
	require.NoError(t, err)
	add("normal", "Master", p.G.Path(), p.Repo, p.Now(), places...)
	add("standby", "Standby", p.Data, p.Shipped, p.Now())
	p.Grow(3)
	add("lagging", "Master", p.G.Path(), p.Repo, p.Forward(40*time.Minute), places...)
	gone := p.Step(1).Boundary
	p.Step(1)
	p.Unship(gone)
	add("gap", "Standby", p.Data, p.Shipped, p.Now())
	require.NoError(t, os.WriteFile(p.Data, p.StandbyBytes()[:1000], 0o644))
	add("diverged", "Standby", p.Data, p.Shipped, p.Now())

	p = restoretest.Following(t)
	_, err = p.Promote()
	require.NoError(t, err)
	p.Write(2)
	p.MustBackupInto(p.Shipped)
	add("promoted", "Master", p.Data, p.Shipped, p.Now(), monitor.Place{Source: p.Shipped})

	one, two, _ := restoretest.Split(t)
	add("split brain", "One of two masters", one.Data, two.Shipped, two.Now(), monitor.Place{Source: one.Shipped})

	p = restoretest.NewPair(t)
	p.Grow(1)
	add("first start", "Not backed up yet", p.G.Path(), p.Repo, p.Now(), monitor.Place{Source: p.Repo})
	add("unreadable", "Role not known", p.G.Path(), p.Repo+"-away", p.Now(), monitor.Place{Source: p.Repo + "-away"})
	return all
}
