package monitor_test

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/finding/triage"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/sys/crashpoint"
	"zodbrepl/restore/monitor"
	"zodbrepl/restore/node"
	"zodbrepl/restore/restoretest"
	"zodbrepl/restore/standby"
)

// readStatus reads a status while the lock of the Data.fs is held, as a ZEO server holds it. The master of a Pair has
// its Data.fs open without the lock, and ReadStatus takes a second to determine that. The lock file is empty, so the
// status is the same: it reports no process.
func readStatus(t *testing.T, o monitor.StatusOptions) (monitor.Status, error) {
	t.Helper()
	return readStatusIn(t.Context(), t, o)
}

func readStatusIn(ctx context.Context, t *testing.T, o monitor.StatusOptions) (monitor.Status, error) {
	t.Helper()
	if o.Data != "" {
		if lock, err := os.OpenFile(o.Data+".lock", os.O_RDWR|os.O_CREATE|os.O_EXCL, 0o600); err == nil {
			defer lock.Close()
			defer os.Remove(lock.Name())
			require.NoError(t, syscall.Flock(int(lock.Fd()), syscall.LOCK_EX))
		}
	}
	return monitor.ReadStatus(ctx, o)
}

func statusOf(t *testing.T, data string, source backend.Source) monitor.Status {
	t.Helper()
	s, err := readStatus(t, monitor.StatusOptions{Data: data, Source: source})
	require.NoError(t, err)
	if name := s.Condition.Name; name != "current" && name != "none" && name != "behind" && name != "promoted" {
		require.NotEmpty(t, s.Condition.Message)
		require.NotEmpty(t, s.Condition.Next, s.Condition.Message)
	}
	return s
}

func TestAStatusReportsNoDivergenceWhenAWatchAppliedMoreAfterItReadTheState(t *testing.T) {
	p := restoretest.Following(t)
	before := p.State()
	p.Step(2)
	_, err := p.WatchIn(crashpoint.With(t.Context(), func(at string) {
		if at == "appended" {
			s := monitor.Status{Data: p.Data, Size: int64(len(p.StandbyBytes()))}
			require.NoError(t, s.Compare(nil, nil, before))
			require.Empty(t, s.Condition.Name)
		}
	}))
	require.NoError(t, err)
}

// A watch died while it applied an increment, and then somebody started a server on the standby.
func TestAStatusFindsACommitBehindAnIncrementThatIsBeingApplied(t *testing.T) {
	for _, point := range []string{"intended", "appended"} {
		p := restoretest.Following(t)
		p.Step(2)
		p.Kill("watch", point, 1)
		require.NotNil(t, p.State().Next)
		require.NotEqual(t, "divergence", statusOf(t, p.Data, p.Shipped).Condition.Name)
		p.Write(1)
		require.Equal(t, "divergence", statusOf(t, p.Data, p.Shipped).Condition.Name, point)
	}
}

func TestAStatusCountsWhatIsToBeApplied(t *testing.T) {
	for _, c := range []struct {
		name    string
		do      func(p *restoretest.Pair)
		entries int64
		whole   bool // a full is among them
	}{
		{"nothing", func(*restoretest.Pair) {}, 0, false},
		{"two deltas", func(p *restoretest.Pair) { p.Step(1); p.Step(2) }, 2, false},
		{"a full and a delta", func(p *restoretest.Pair) { p.Step(1, restoretest.AsFull); p.Step(1) }, 2, true},
		{"a full that leads past a gap", func(p *restoretest.Pair) {
			gone := p.Step(1).Boundary
			p.Step(1, restoretest.AsFull)
			p.Unship(gone)
		}, 1, true},
		{"a promotion and a delta", func(p *restoretest.Pair) { p.PromoteAnother("other") }, 2, false},
		{"two promotions, each with a delta", func(p *restoretest.Pair) {
			p.PromoteAnother("other")
			p.PromoteAnother("third")
		}, 4, false},
		{"a promotion behind a delta that is not applied", func(p *restoretest.Pair) {
			p.Step(1)
			p.PromoteAnother("other")
		}, 3, false},
	} {
		t.Run(c.name, func(t *testing.T) {
			p := restoretest.Following(t)
			c.do(p)
			before := p.State().Applied
			s := statusOf(t, p.Data, p.Shipped)
			require.Equal(t, c.entries, s.Pending)
			require.Equal(t, map[bool]string{true: "current", false: "behind"}[c.entries == 0], s.Condition.Name)
			require.Equal(t, p.Newest(), s.Newest)
			_, err := p.Watch()
			require.NoError(t, err)
			after := p.State().Applied
			require.Equal(t, s.Newest, after.Boundary)
			if c.whole {
				before.Position = 0
			}
			require.Equal(t, after.Position-before.Position, s.PendingBytes)
			s = statusOf(t, p.Data, p.Shipped)
			require.Equal(t, "current", s.Condition.Name)
			require.Zero(t, s.Pending)
			require.Zero(t, s.PendingBytes)
		})
	}
}

// inOneDirectory returns a pair whose standby follows the master's own repository.
func inOneDirectory(t *testing.T) *restoretest.Pair {
	p := restoretest.NewPair(t)
	p.Shipped = p.Repo
	p.Step(3)
	_, err := p.Watch()
	require.NoError(t, err)
	return p
}

func TestAStatusNamesWhoIsTheMasterInstead(t *testing.T) {
	t.Run("another host was promoted", func(t *testing.T) {
		p := inOneDirectory(t)
		last := p.State().Applied
		require.Equal(t, "none", statusOf(t, p.G.Path(), p.Repo).Condition.Name)
		_, err := p.Promote()
		require.NoError(t, err)
		s := statusOf(t, p.G.Path(), p.Repo)
		require.Equal(t, "superseded", s.Condition.Name)
		require.Equal(t, []monitor.OtherMaster{{Host: p.State().Host, Epoch: 2, Relation: "superseded",
			CommonTID: last.LastTID, CommonPosition: last.Position, OnlyHere: new(int64)}}, s.Others)
		empty := restoretest.NewPair(t).Repo
		s, err = readStatus(t, monitor.StatusOptions{Data: p.G.Path(), Source: empty,
			Places: []monitor.Place{{Source: empty, Local: string(empty)}, {Source: p.Repo, Local: string(p.Repo)}}})
		require.NoError(t, err)
		require.Equal(t, "superseded", s.Condition.Name, "also when its own repository was lost")
		s = statusOf(t, p.Data, p.Repo)
		require.Equal(t, "promoted", s.Condition.Name)
		require.Empty(t, s.Others)
		p.PromoteAnother("other")
		s = statusOf(t, p.Data, p.Repo)
		require.Equal(t, "superseded", s.Condition.Name)
		require.Equal(t, 3, s.Others[0].Epoch)
		require.Equal(t, "superseded", statusOf(t, p.G.Path(), p.Repo).Condition.Name)
	})
	t.Run("two were promoted to one epoch", func(t *testing.T) {
		one, two, _ := restoretest.Split(t)
		common, only := one.State().Promotion, []int64{2, 0}
		for i, p := range [][2]*restoretest.Pair{{one, two}, {two, one}} {
			require.Equal(t, "promoted", statusOf(t, p[0].Data, p[0].Shipped).Condition.Name)
			s := statusOf(t, p[0].Data, p[1].Shipped)
			require.Equal(t, "split-brain", s.Condition.Name)
			require.Equal(t, []monitor.OtherMaster{{Host: common.Host, Epoch: 2, Relation: "split-brain",
				CommonTID: common.LastTID, CommonPosition: common.Position, OnlyHere: &only[i]}}, s.Others)
		}
	})
	t.Run("two were promoted to one epoch, and one of them had less", func(t *testing.T) {
		p := restoretest.Following(t)
		other := p.Node("other", backend.Dir(p.Dir+"/dir"))
		restoretest.CopyDir(t, string(p.Shipped), string(other.Shipped))
		_, err := other.Watch()
		require.NoError(t, err)
		p.Step(1)
		for _, q := range []*restoretest.Pair{p, other} {
			_, err := q.Promote()
			require.NoError(t, err)
		}
		less := other.State().Promotion
		require.Less(t, less.LastTID, p.State().Promotion.LastTID)
		require.Equal(t, less.LastTID, statusOf(t, p.Data, other.Shipped).Others[0].CommonTID)
		require.Equal(t, less.LastTID, statusOf(t, other.Data, p.Shipped).Others[0].CommonTID)
	})
	t.Run("nobody: a promotion has not ended", func(t *testing.T) {
		p := inOneDirectory(t)
		third := p.Node("third", p.Repo)
		_, err := third.Watch()
		require.NoError(t, err)
		p.Kill("promote", "closed", 1)
		require.Equal(t, "no-master", statusOf(t, p.G.Path(), p.Repo).Condition.Name)
		require.Equal(t, "no-master", statusOf(t, third.Data, p.Repo).Condition.Name)
		require.Equal(t, "promoting", statusOf(t, p.Data, p.Repo).Condition.Name)
	})
}

// reply creates an entry of the master behind the newest one of its repository.
func reply(p *restoretest.Pair, kind history.Kind, change func(*history.Entry)) {
	log := repository.OpenLog(p.Repo)
	at := log.Sight(context.Background(), history.Line{}, history.Hint{}).Line().At
	r, err := log.Read(context.Background(), at.Name)
	require.NoError(p.T, err)
	e := *r.Entry
	e.Name, e.Previous, e.Kind, e.Data, e.Offer = at.Next(), &at, kind, nil, nil
	change(&e)
	_, won, err := log.Append(context.Background(), &e)
	require.NoError(p.T, err)
	require.True(p.T, won)
}

func TestAStatusOfAMasterThatHandsOver(t *testing.T) {
	p := restoretest.Following(t)
	id := p.State().Node
	reply(p, history.Offered, func(e *history.Entry) {
		e.Offer = &history.Offer{Successor: id, SuccessorHost: "bms2", Acceptance: id, Target: string(p.Shipped)}
	})
	s := statusOf(t, p.G.Path(), p.Repo)
	require.Equal(t, "refused", s.Condition.Name)
	require.Contains(t, s.Condition.Message, "the role is offered")
	reply(p, history.Taken, func(e *history.Entry) { e.Promotion = &history.Promotion{ID: id} })
	s = statusOf(t, p.G.Path(), p.Repo)
	require.Equal(t, "handed-over", s.Condition.Name)
	require.Contains(t, s.Condition.Next, "zodbrepl handover")
}

// An unreadable repository may hold the promotion of another host.
func TestAnUnreadableRepositoryIsNeverFine(t *testing.T) {
	for _, c := range []struct {
		name      string
		do        func(t *testing.T, dir backend.Dir)
		condition string
	}{
		{"it is gone", func(t *testing.T, dir backend.Dir) { require.NoError(t, os.RemoveAll(string(dir))) },
			"source-unreadable"},
		{"its log is no directory", func(t *testing.T, dir backend.Dir) {
			require.NoError(t, os.RemoveAll(dir.Path(history.Dir)))
			require.NoError(t, os.WriteFile(dir.Path(history.Dir), nil, 0o644))
		}, "bad-increment"},
		{"an entry is damaged", func(t *testing.T, dir backend.Dir) {
			names := restoretest.FileNames(t, dir.Path(history.Dir))
			require.NoError(t, os.WriteFile(dir.Path(history.Dir+"/"+names[len(names)-1]), []byte("{"), 0o644))
		}, "bad-increment"},
	} {
		t.Run(c.name, func(t *testing.T) {
			p := restoretest.Following(t)
			other := p.Node("other", backend.Dir(p.Dir+"/dir"))
			restoretest.CopyDir(t, string(p.Shipped), string(other.Shipped))
			_, err := other.Watch()
			require.NoError(t, err)
			_, err = other.Promote(func(o *standby.PromoteOptions) { o.Source = nil })
			require.NoError(t, err)
			c.do(t, p.Shipped)
			for role, data := range map[string]string{"standby": p.Data, "promoted": other.Data, "none": p.G.Path()} {
				s := statusOf(t, data, p.Shipped)
				require.Equal(t, role, s.Role)
				require.Equal(t, c.condition, s.Condition.Name, role)
				require.Empty(t, s.Others)
			}
		})
	}
}

// flickering is a repository whose first listing fails.
type flickering struct {
	backend.Dir
	failed bool
}

func (f *flickering) List(ctx context.Context, dir string) ([]fs.DirEntry, error) {
	if !f.failed {
		f.failed = true
		return nil, errors.New("the line is cut")
	}
	return f.Dir.List(ctx, dir)
}

func TestAFormerMasterThatCouldNotBeIdentifiedIsNotFine(t *testing.T) {
	p := inOneDirectory(t)
	_, err := p.Promote()
	require.NoError(t, err)
	s := statusOf(t, p.G.Path(), &flickering{Dir: p.Repo})
	require.Equal(t, "source-unreadable", s.Condition.Name)
}

// counted counts how often each directory is listed.
type counted struct {
	backend.Dir
	lists map[string]int
}

func (c counted) List(ctx context.Context, dir string) ([]fs.DirEntry, error) {
	c.lists[dir]++
	return c.Dir.List(ctx, dir)
}

// A long log takes time to list, and each listing over a slow line does.
func TestAStatusListsEachDirectoryOnce(t *testing.T) {
	p := restoretest.Following(t)
	for name, data := range map[string]string{"a master": p.G.Path(), "a standby": p.Data, "a repository": ""} {
		src := counted{p.Repo, map[string]int{}}
		own := monitor.Place{Source: src, Local: string(p.Repo)}
		s, err := readStatus(t, monitor.StatusOptions{Data: data, Source: own.Source,
			Local: own.Local, Places: []monitor.Place{own}})
		require.NoError(t, err)
		require.NotZero(t, *s.Copies[0].Size)
		require.Equal(t, 1, src.lists[history.Dir], name)
		for dir, n := range src.lists {
			require.Equal(t, 1, n, "%s: %s", name, dir)
		}
	}
}

func TestAStatusChangesNothing(t *testing.T) {
	p := restoretest.Following(t)
	p.Step(1)
	before := restoretest.Tree(t, p.Dir)
	for _, data := range []string{p.Data, p.G.Path()} {
		_, err := monitor.ReadStatus(t.Context(), monitor.StatusOptions{Data: data, Source: p.Shipped})
		require.NoError(t, err)
	}
	require.Equal(t, before, restoretest.Tree(t, p.Dir))
	_, err := readStatus(t, monitor.StatusOptions{Data: p.Dir + "/none/Data.fs"})
	require.ErrorContains(t, err, "Data.fs cannot be read")
	require.Contains(t, fault.Next(err), "\nonly on a new standby, start zodbrepl watch")
	require.Equal(t, node.ConditionCurrent, statusOf(t, p.Data, nil).Condition.Name)
}

func TestTheZEOClientsOfAStandbyAreShownWhileItsWatchRuns(t *testing.T) {
	p := restoretest.Following(t)
	require.Nil(t, statusOf(t, p.Data, nil).Clients)
	c := node.Clients{Updated: time.Now().UTC(), Connected: []node.Client{{Address: "10.0.0.7:1234"}}}
	require.NoError(t, c.Write(p.Data))
	require.Nil(t, statusOf(t, p.Data, nil).Clients, "no watch runs")
	_, release := p.HoldLock(t)
	require.Equal(t, &c, statusOf(t, p.Data, nil).Clients)
	c.Updated = c.Updated.Add(-time.Hour)
	require.NoError(t, c.Write(p.Data))
	require.Nil(t, statusOf(t, p.Data, nil).Clients, "a watch before has written them")
	release()
	res, err := p.Promote()
	require.NoError(t, err)
	require.Equal(t, &c, res.Clients)
}

// A promotion that dies early leaves such a log in the standby's own repository.
func TestAStandbyIsNotAskedToBackUpIntoALogWithoutIncrements(t *testing.T) {
	p := restoretest.Following(t)
	source := backend.Dir(t.TempDir())
	first := p.Shipped.Path(history.Name{Epoch: 1}.Path())
	require.NoError(t, os.Mkdir(source.Path(history.Dir), 0o755))
	entry, err := os.ReadFile(first)
	require.NoError(t, err)
	require.NoError(t, os.WriteFile(source.Path(history.Name{Epoch: 1}.Path()), entry, 0o644))

	s := statusOf(t, p.Data, source)
	require.False(t, s.Follows())
	require.Empty(t, s.Copies[0].Next)
	require.Equal(t, triage.Critical, s.Check(monitor.Limits{}, p.Clock).Level)
}
