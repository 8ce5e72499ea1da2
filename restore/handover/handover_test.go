package handover_test

import (
	"context"
	"os"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"zodbrepl/filestorage"
	"zodbrepl/fixtures"
	"zodbrepl/incremental"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
	"zodbrepl/incremental/verify"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/sys/crashpoint"
	"zodbrepl/internal/testing/testkit"
	"zodbrepl/restore/handover"
	"zodbrepl/restore/node"
	"zodbrepl/restore/restoretest"
	"zodbrepl/restore/standby"
)

// twin is two hosts, each with a Data.fs. The master backs up into a repository of its own and ships to the other's,
// which the standby there follows; or both hosts have one directory.
type twin struct {
	*restoretest.Pair
	a, b   *restoretest.Pair // Shipped is the host's own repository
	master *restoretest.Pair
	fulls  int // that were made
}

// newTwin has a as the master, whose transactions so far b has. shared: both hosts have one directory.
func newTwin(t require.TestingT, dir string, shared bool) *twin {
	p := restoretest.NewPairIn(t, dir)
	require.NoError(t, p.G.Close()) // it would look like a file of the server of a, whose lock this process takes
	w := &twin{Pair: p}
	w.a = p.Node("a", backend.Dir(restoretest.Mkdir(t, dir, "repo-a")))
	w.b = p.Node("b", backend.Dir(restoretest.Mkdir(t, dir, "repo-b")))
	if shared {
		w.b.Shipped = w.a.Shipped
	}
	w.master = w.a
	g, err := fixtures.Create(w.a.Data, fixtures.Options{NoSync: true, Now: p.Now})
	require.NoError(t, err)
	require.NoError(t, g.Close())
	w.write(5)
	w.backUp()
	w.write(2)
	w.sync()
	require.Equal(t, w.a.StandbyBytes(), w.b.StandbyBytes())
	return w
}

// bothWays runs a test with two repositories, and with one directory that both hosts share.
func bothWays(t *testing.T, test func(t *testing.T, w *twin)) { inWays(t, ways, test) }

// eitherWay is bothWays for a row of a matrix. Under -short, even rows share a directory and odd rows do not.
func eitherWay(t *testing.T, row int, test func(t *testing.T, w *twin)) {
	inWays(t, restoretest.Sample(ways, 2, row), test)
}

const oneDirectory = "one directory"

var ways = []string{oneDirectory, "two repositories"}

func inWays(t *testing.T, ways []string, test func(t *testing.T, w *twin)) {
	for _, way := range ways {
		t.Run(way, func(t *testing.T) { test(t, newTwin(t, t.TempDir(), way == oneDirectory)) })
	}
}

func (w *twin) shared() bool { return w.a.Shipped == w.b.Shipped }

func (w *twin) standby() *restoretest.Pair {
	if w.master == w.a {
		return w.b
	}
	return w.a
}

// write commits on the master. All nodes share one clock.
func (w *twin) write(transactions int) {
	w.tick()
	w.master.Write(transactions)
	w.Clock = w.master.Forward(0)
}

func (w *twin) tick() {
	w.Clock = w.Clock.Add(time.Minute)
	w.a.SetClock(w.Clock)
	w.b.SetClock(w.Clock)
}

func (w *twin) backUp() {
	w.tick()
	res := w.master.MustBackupInto(w.master.Shipped)
	if res.Action == "full" {
		w.fulls++
	}
}

// sync backs the master up, ships, and lets the standby follow.
func (w *twin) sync() {
	w.backUp()
	if !w.shared() {
		require.NoError(w.T, restoretest.Carry(w.master.Shipped, w.standby().Shipped))
	}
	_, err := w.standby().Watch()
	require.NoError(w.T, err)
}

func (w *twin) options(change ...func(*handover.Options)) handover.Options {
	o := restoretest.HandoverOptions(w.master.Data, w.master.Shipped, w.standby().Shipped)
	for _, c := range change {
		c(&o)
	}
	return o
}

func waiting(d time.Duration) func(*handover.Options) {
	return func(o *handover.Options) { o.Wait = d }
}

// handOver runs the command on the master.
func (w *twin) handOver(change ...func(*handover.Options)) (handover.Result, error) {
	return handover.Run(context.Background(), w.options(change...))
}

// accepting starts a watch that accepts the role, and waits until the master can know it.
func (w *twin) accepting(change ...func(*standby.WatchOptions)) *restoretest.Running {
	return w.acceptingIn(context.Background(), change...)
}

func (w *twin) acceptingIn(ctx context.Context, change ...func(*standby.WatchOptions)) *restoretest.Running {
	s := w.standby()
	run := s.StartIn(ctx, append(change, func(o *standby.WatchOptions) { o.AcceptHandover, o.Now = true, s.Now })...)
	w.untilAccepted()
	return run
}

// untilAccepted waits until the standby accepts the role, or has taken it: the offer may be there already.
func (w *twin) untilAccepted() {
	require.Eventually(w.T, func() bool {
		return w.accepted().Acceptance != "" || w.standby().State().Role == node.Promoted
	}, restoretest.WaitLimit, restoretest.WaitTick)
}

// accepted returns the status of the standby when it accepts the role, else the zero status.
func (w *twin) accepted() repository.StandbyStatus {
	s := w.standby()
	a, err := repository.ReadStandbyStatus(context.Background(), s.Shipped, s.State().Node)
	if err != nil || a.Condition != node.ConditionCurrent {
		return repository.StandbyStatus{}
	}
	return a
}

// willing leaves a standby that has accepted the role, and whose watch was stopped.
func (w *twin) willing() { require.NoError(w.T, w.accepting().Stop(w.T)) }

// exchange hands over.
func (w *twin) exchange() handover.Result {
	run := w.accepting()
	res, err := w.handOver(func(o *handover.Options) { o.WaitForReport = restoretest.WaitLimit })
	require.NoError(w.T, err)
	require.True(w.T, res.Promoted)
	w.taken(run)
	return res
}

// taken requires that a watch has taken the role, and that everything is as it must be after a handover, whatever
// happened on the way.
func (w *twin) taken(run *restoretest.Running) {
	require.NoError(w.T, run.End(w.T))
	require.True(w.T, run.Res.TookOver)
	w.exchanged()
}

func (w *twin) exchanged() {
	old, now := w.master, w.standby()
	w.master = now
	require.Equal(w.T, node.Promoted, now.State().Role)
	require.Equal(w.T, node.Standby, old.State().Role)
	require.Equal(w.T, now.State().Epoch(), old.State().Epoch()+1)
	zeros := now.State().Zeros
	require.Equal(w.T, old.State().Applied.Entry, *zeros[len(zeros)-1].Previous, "the offer is the fork point")
	restoretest.RequireSame(w.T, now.StandbyBytes(), old.StandbyBytes())
	_, err := old.BackupInto(old.Shipped)
	require.ErrorIs(w.T, err, fault.Refused, "the former master is not backed up")
	_, err = incremental.Backup(context.Background(),
		incremental.BackupOptions{Data: old.Data, Repository: old.Shipped})
	require.ErrorIs(w.T, err, fault.Refused, "not even when its state is lost: its log was closed")
	_, held, err := filestorage.LockHolder(old.Data)
	require.NoError(w.T, err)
	require.False(w.T, held)
	require.Equal(w.T, 1, w.masters())
}

// masters counts the hosts that would be backed up as the master. The role never goes back to the former one by
// itself, so the standby is asked first.
func (w *twin) masters() (n int) {
	for _, p := range []*restoretest.Pair{w.standby(), w.master} {
		if _, err := node.Backup(context.Background(),
			incremental.BackupOptions{Data: p.Data, Repository: p.Shipped}); err == nil {
			n++
		}
	}
	return n
}

func TestTenHandoversBackAndForthLoseNothingAndCopyNothingWhole(t *testing.T) {
	bothWays(t, func(t *testing.T, w *twin) {
		inode := map[*restoretest.Pair]os.FileInfo{}
		for _, p := range []*restoretest.Pair{w.a, w.b} {
			fi, err := os.Stat(p.Data)
			require.NoError(t, err)
			inode[p] = fi
		}
		var tids []filestorage.TID
		rounds := testkit.Size(3, 10)
		for i := range rounds {
			from := w.master
			if i != rounds/2 { // once nothing was committed since the last handover
				w.write(2)
			}
			last := w.last()
			tids = append(tids, last)
			res := w.exchange()
			require.Equal(t, "handed-over", res.State)
			require.Equal(t, last, res.LastTID, "what was committed last is there")
			require.Equal(t, i+2, res.Epoch)
			require.NotEqual(t, from, w.master)
			if i != rounds/2-1 {
				w.write(1)
			}
			w.sync() // the former master follows by a delta
			restoretest.RequireSame(t, w.master.StandbyBytes(), from.StandbyBytes())
			require.Equal(t, i+2, from.State().Epoch())
		}
		require.Equal(t, 1, w.fulls)
		for p, fi := range inode {
			now, err := os.Stat(p.Data)
			require.NoError(t, err)
			require.True(t, os.SameFile(fi, now), "a whole copy was made of %s", p.Data)
			res, err := verify.Repository(context.Background(), p.Shipped, verify.Options{})
			require.NoError(t, err)
			require.Len(t, res.Chains, 1)
		}
		got := restoretest.TIDs(t, w.master.Data)
		for _, tid := range tids {
			require.Contains(t, got, tid)
		}
		require.Len(t, got, 5+2+(rounds-1)*3)
	})
}

// last returns the last transaction of the master.
func (w *twin) last() filestorage.TID {
	tids := restoretest.TIDs(w.T, w.master.Data)
	return tids[len(tids)-1]
}

func TestAtNoPointOfAHandoverAreTwoHostsTheMaster(t *testing.T) {
	bothWays(t, func(t *testing.T, w *twin) {
		w.write(1)
		var mu sync.Mutex
		passed := map[string]bool{}
		at := func(point string) {
			mu.Lock()
			defer mu.Unlock()
			passed[point] = true
			// In the middle of a creation, a backup would take its temporary file away each time. At the last two
			// points Data.fs and its lock belong to this run.
			if !strings.HasPrefix(point, "temporary") && point != "cut" && point != "demoted" {
				require.LessOrEqual(t, w.masters(), 1, point)
			}
		}
		run := w.acceptingIn(crashpoint.With(t.Context(), at))
		_, err := handover.Run(crashpoint.With(t.Context(), at), w.options())
		require.NoError(t, err)
		w.taken(run)
		for _, point := range []string{"offered", "copied", "promoting", "closed", "begun", "promoted"} {
			require.True(t, passed[point], point)
		}
	})
}

func TestAnUnfinishedTransactionIsKeptBesideTheFileOfTheFormerMaster(t *testing.T) {
	w := newTwin(t, t.TempDir(), false)
	w.write(1)
	committed := w.master.StandbyBytes()
	g, err := fixtures.Open(w.master.Data, fixtures.Options{Now: w.Now})
	require.NoError(t, err)
	txn := g.Begin("", "never finished", nil)
	txn.Store(1, []byte("data"))
	require.NoError(t, txn.Vote())
	require.NoError(t, g.Close())
	whole := w.master.StandbyBytes()
	w.exchange()
	restoretest.RequireSame(t, committed, w.a.StandbyBytes())
	tail, err := os.ReadFile(w.a.Data + ".tr0")
	require.NoError(t, err)
	restoretest.RequireSame(t, whole[len(committed):], tail)
	w.write(1)
	w.sync()
}

func TestTheMasterWithdrawsAnOfferThatNobodyTakes(t *testing.T) {
	bothWays(t, func(t *testing.T, w *twin) {
		w.write(1)
		w.willing()
		_, err := w.handOver(waiting(time.Millisecond))
		require.ErrorContains(t, err, "has not taken over within 1ms")
		require.Contains(t, fault.Kept(err), "the master as before")
		require.Equal(t, 1, fault.ExitCode(err))
		require.Equal(t, 1, w.masters())

		ctx, cancel := context.WithCancel(t.Context())
		_, err = handover.Run(crashpoint.With(ctx, func(point string) {
			if point == "offered" {
				cancel()
			}
		}), w.options())
		require.ErrorContains(t, err, "stopped before")
		require.Equal(t, 1, w.masters())
		w.write(1)
		w.sync()
		require.Equal(t, node.Standby, w.standby().State().Role)
		w.exchange()
	})
}

func TestOfATakeOverAndAWithdrawalAtTheSameMomentOneWins(t *testing.T) {
	bothWays(t, func(t *testing.T, w *twin) {
		took, rounds := 0, testkit.Size(2, 12)
		for i := range rounds {
			w.write(1)
			run := w.accepting()
			_, err := w.handOver(waiting(max(1, time.Duration(i)*24*time.Millisecond/time.Duration(rounds))))
			if err == nil {
				w.taken(run)
				took++
			} else {
				require.Contains(t, fault.Kept(err), "the master as before")
				require.NoError(t, run.Stop(t))
				require.False(t, run.Res.TookOver)
				require.Equal(t, 1, w.masters())
			}
			w.sync()
			restoretest.RequireSame(t, w.a.StandbyBytes(), w.b.StandbyBytes())
		}
		t.Logf("taken %d of %d times", took, rounds)
	})
}

// atThePlace calls do before the first entry of a kind is created in a directory.
type atThePlace struct {
	backend.Dir
	kind history.Kind
	do   func()
}

func (p *atThePlace) Create(ctx context.Context, name string, content []byte) error {
	if n, err := history.ParseName(name[len(history.Dir)+1:]); err == nil && p.do != nil {
		if e, err := history.Decode(n, content); err == nil && e.Kind == p.kind {
			do := p.do
			p.do = nil
			do()
		}
	}
	return p.Dir.Create(ctx, name, content)
}

func TestTheStandbyTakesTheRoleWhileTheMasterWithdrawsIt(t *testing.T) {
	restoretest.Simulate(t, func(t *testing.T) {
		w := newTwin(t, t.TempDir(), false)
		w.write(1)
		place := &atThePlace{Dir: w.standby().Shipped, kind: history.Withdrawn}
		var run *restoretest.Running
		release := make(chan struct{})
		run = w.acceptingIn(crashpoint.With(t.Context(), func(point string) {
			if point == "promoting" {
				<-release
			}
		}))
		place.do = func() {
			close(release)
			w.standby().Until("taken", func(st node.State) bool { return st.Role == node.Promoted })
		}
		res, err := w.handOver(waiting(20*time.Millisecond), func(o *handover.Options) { o.Place = place })
		require.NoError(t, err)
		require.Equal(t, "handed-over", res.State)
		w.taken(run)
	})
}

func TestTheMasterWithdrawsTheOfferWhileTheStandbyTakesIt(t *testing.T) {
	restoretest.Simulate(t, func(t *testing.T) {
		w := newTwin(t, t.TempDir(), false)
		w.write(1)
		place := &atThePlace{Dir: w.standby().Shipped, kind: history.Taken}
		withdrawn := make(chan error, 1)
		place.do = func() {
			_, err := handover.Cancel(context.Background(), w.options())
			withdrawn <- err
		}
		run := w.accepting(func(o *standby.WatchOptions) { o.Source = place })
		_, err := w.handOver()
		require.ErrorContains(t, err, "the offer was withdrawn")
		require.Contains(t, fault.Kept(err), "the master as before")
		require.NoError(t, <-withdrawn)
		w.standby().Until("it knows", func(st node.State) bool { return st.Promoting == nil })
		require.NoError(t, run.Stop(t))
		require.Equal(t, node.Standby, w.standby().State().Role)
		require.Equal(t, 1, w.masters())
		w.write(1)
		w.sync()
		w.exchange()
	})
}

func TestTheRoleIsOfferedAnewAfterAServerWasStarted(t *testing.T) {
	bothWays(t, func(t *testing.T, w *twin) {
		w.write(1)
		withdrawn := make(chan struct{})
		run := w.acceptingIn(crashpoint.With(t.Context(), func(point string) {
			if point == "promoting" {
				<-withdrawn
			}
		}))
		w.killHandover("offered")
		w.write(2)
		once := sync.OnceFunc(func() { close(withdrawn) })
		res, err := handover.Run(crashpoint.With(t.Context(), func(point string) {
			if point == "copied" {
				once()
			}
		}), w.options())
		require.NoError(t, err)
		require.Equal(t, w.last(), res.LastTID)
		w.taken(run)
	})
}

func TestWhatAServerCommittedAfterTheRoleWasTakenIsNotCut(t *testing.T) {
	bothWays(t, func(t *testing.T, w *twin) {
		w.write(1)
		run := w.accepting()
		w.killHandover("copied")
		require.NoError(t, run.End(t))
		w.write(2)
		before := w.master.StandbyBytes()
		_, err := w.handOver()
		require.ErrorIs(t, err, fault.Diverged)
		require.ErrorContains(t, err, "a ZEO server was started on it")
		restoretest.RequireSame(t, before, w.master.StandbyBytes())
		require.Equal(t, 1, w.masters(), "it stays no master")
	})
}

func TestAWatchThatWasStartedAgainTakesTheOffer(t *testing.T) {
	bothWays(t, func(t *testing.T, w *twin) {
		w.write(1)
		w.willing()
		var run *restoretest.Running
		_, err := handover.Run(crashpoint.With(t.Context(), func(point string) {
			if point == "offered" && run == nil {
				run = w.accepting()
			}
		}), w.options())
		require.NoError(t, err)
		w.taken(run)
	})
}

// The new master is promoted by hand before the former one has seen that the offer was taken.
func TestAPromotionByHandInTheMiddleOfAHandoverFitsTheFormerMaster(t *testing.T) {
	bothWays(t, func(t *testing.T, w *twin) {
		w.write(1)
		s := w.standby()
		cmd := restoretest.Child{Do: "accept", Data: s.Data, Source: string(s.Shipped), Kill: "closed",
			Nth: 1}.Command(t)
		require.NoError(t, cmd.Start())
		w.untilAccepted()
		_, err := w.handOver()
		require.NoError(t, err)
		require.Error(t, cmd.Wait(), "it kills itself")
		res, err := s.Promote(func(o *standby.PromoteOptions) { o.Source = nil })
		require.NoError(t, err)
		require.Equal(t, 2, res.Epoch)
		w.master = s
		w.write(1)
		w.sync()
		restoretest.RequireSame(t, w.b.StandbyBytes(), w.a.StandbyBytes())
	})
}

// The standby is promoted by hand, and does not take the offer: the master does not become a standby by itself.
func TestAPromotionByHandInsteadOfTheHandover(t *testing.T) {
	test := func(t *testing.T, w *twin, withdrawn bool) {
		w.write(1)
		w.willing()
		w.killHandover("offered")
		if withdrawn {
			w.write(1)
			w.killHandover("withdrawn")
		}
		_, err := w.standby().Promote()
		require.NoError(t, err)
		for _, do := range []func(context.Context, handover.Options) (handover.Result, error){handover.Run,
			handover.Cancel} {
			_, err := do(context.Background(), w.options())
			require.ErrorIs(t, err, fault.Refused)
			require.ErrorContains(t, err, "was promoted (epoch 2 in")
			require.Contains(t, fault.Next(err), "rejoin")
		}
		require.Equal(t, 1, w.masters())
	}
	bothWays(t, func(t *testing.T, w *twin) { test(t, w, false) })
	t.Run("after the offer was withdrawn", func(t *testing.T) { test(t, newTwin(t, t.TempDir(), false), true) })
}
