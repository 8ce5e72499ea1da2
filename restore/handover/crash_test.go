package handover_test

import (
	"context"
	"errors"
	"io"
	"io/fs"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
	"zodbrepl/restore/handover"
	"zodbrepl/restore/node"
	"zodbrepl/restore/restoretest"
	"zodbrepl/restore/standby"
)

func (w *twin) killHandover(point string) {
	w.T.(*testing.T).Helper()
	restoretest.Child{Do: "handover", Data: w.master.Data, Repository: string(w.master.Shipped),
		Source: string(w.standby().Shipped), Kill: point, Nth: 1}.Killed(w.T)
}

func TestAHandoverThatIsKilledOnTheMasterIsFinishedByTheNextRun(t *testing.T) {
	for row, point := range []string{"backed up", "shipped", "offered", "offer shipped", "withdrawn", "copied", "cut",
		"demoted"} {
		t.Run(point, func(t *testing.T) {
			eitherWay(t, row, func(t *testing.T, w *twin) {
				if point == "offer shipped" && w.shared() {
					t.Skip("nothing is shipped")
				}
				w.write(2)
				var run *restoretest.Running
				switch point {
				case "offer shipped": // a standby that runs may take it before
					w.willing()
				case "withdrawn": // the offer of a run that died, before a server was started
					w.willing()
					w.killHandover("offered")
					w.write(1)
				default:
					run = w.accepting()
				}
				w.killHandover(point)
				require.LessOrEqual(t, w.masters(), 1)
				if run == nil {
					run = w.accepting()
				}
				res, err := w.handOver()
				require.NoError(t, err)
				require.Equal(t, "handed-over", res.State)
				require.Equal(t, point == "demoted", res.Already)
				last := w.last()
				require.Equal(t, last, res.LastTID)
				w.taken(run)

				o := restoretest.HandoverOptions(w.standby().Data, w.standby().Shipped, w.master.Shipped)
				for _, o.DryRun = range []bool{true, false} {
					before := restoretest.Tree(t, w.Dir)
					res, err = handover.Run(context.Background(), o)
					require.NoError(t, err)
					require.True(t, res.Already)
					require.Equal(t, last, res.LastTID)
					require.Equal(t, before, restoretest.Tree(t, w.Dir))
				}
				w.write(1)
				w.sync()
			})
		})
	}
}

func TestTheOfferOfAHandoverThatWasKilledIsWithdrawn(t *testing.T) {
	for row, point := range []string{"backed up", "shipped", "offered", "offer shipped"} {
		t.Run(point, func(t *testing.T) {
			eitherWay(t, row, func(t *testing.T, w *twin) {
				if point == "offer shipped" && w.shared() {
					t.Skip("nothing is shipped")
				}
				w.write(2)
				w.willing()
				w.killHandover(point)
				offered := strings.HasPrefix(point, "offer")
				_, err := w.master.BackupInto(w.master.Shipped)
				if offered {
					require.ErrorIs(t, err, fault.Refused)
					require.ErrorContains(t, err, "the role is offered")
					require.Contains(t, fault.Next(err), "withdraws the offer")
				} else {
					require.NoError(t, err)
				}
				for range 2 {
					res, err := handover.Cancel(context.Background(), w.options())
					require.NoError(t, err)
					require.Equal(t, map[bool]string{true: "withdrawn", false: "none"}[offered], res.State)
					offered = false
				}
				require.Equal(t, 1, w.masters())
				w.write(1)
				w.sync()
				require.Equal(t, node.Standby, w.standby().State().Role)
				w.exchange() // and it may be offered again
			})
		})
	}
}

func TestAHandoverThatIsKilledOnTheStandbyIsFinishedByTheNextRun(t *testing.T) {
	for row, point := range []string{"promoting", "closed", "entry kept", "begun", "promoted"} {
		for _, then := range restoretest.Sample([]string{"accepting watch", "watch", "promote"}, 3, row) {
			t.Run(point+", then "+then, func(t *testing.T) {
				eitherWay(t, row, func(t *testing.T, w *twin) {
					w.write(2)
					s := w.standby()
					cmd := restoretest.Child{Do: "accept", Data: s.Data, Source: string(s.Shipped), Kill: point,
						Nth: 1}.Command(t)
					require.NoError(t, cmd.Start())
					w.untilAccepted()
					done := make(chan error, 1)
					go func() {
						_, err := w.handOver()
						done <- err
					}()
					require.Error(t, cmd.Wait(), "it kills itself")
					var err error
					if then == "promote" {
						_, err = s.Promote()
					} else {
						_, err = s.Watch(func(o *standby.WatchOptions) { o.AcceptHandover = then != "watch" })
					}
					if point == "promoted" && then == "watch" {
						require.ErrorIs(t, err, fault.Refused)
					} else {
						require.NoError(t, err)
					}
					require.NoError(t, <-done)
					w.exchanged()
					w.write(1)
					w.sync()
				})
			})
		}
	}
}

// faulty is a place whose line may be cut. A call may also do its work and lose the answer.
type faulty struct {
	backend.Dir
	fault func(call string) (before, after error)
}

var errLine = errors.New("the line is cut")

func (f *faulty) around(call string, do func() error) error {
	before, after := f.fault(call)
	if before != nil {
		return before
	}
	return errors.Join(do(), after)
}

func (f *faulty) List(ctx context.Context, dir string) (entries []fs.DirEntry, err error) {
	return entries, f.around("list", func() error { entries, err = f.Dir.List(ctx, dir); return err })
}

func (f *faulty) Open(ctx context.Context, name string) (r io.ReadCloser, err error) {
	before, _ := f.fault("open")
	if before != nil {
		return nil, before
	}
	return f.Dir.Open(ctx, name)
}

// Create names the kind of the entry.
func (f *faulty) Create(ctx context.Context, name string, content []byte) error {
	kind := ""
	if n, err := history.ParseName(name[len(history.Dir)+1:]); err == nil {
		if e, err := history.Decode(n, content); err == nil {
			kind = string(e.Kind)
		}
	}
	return f.around("create "+kind, func() error { return f.Dir.Create(ctx, name, content) })
}

// answers returns faults of one call: the line is cut before it, or after it.
func answers(call string, lost bool) func(string) (before, after error) {
	return func(c string) (error, error) {
		switch {
		case c != call:
			return nil, nil
		case lost:
			return nil, errLine
		}
		return errLine, nil
	}
}

func TestTheMasterGetsNoAnswerWhenItWithdrawsTheOffer(t *testing.T) {
	for name, lost := range map[string]bool{"it was withdrawn": true, "it was not": false} {
		t.Run(name, restoretest.Simulated(func(t *testing.T) {
			w := newTwin(t, t.TempDir(), false)
			w.write(1)
			w.willing()
			place := &faulty{w.standby().Shipped, answers("create withdrawn", lost)}
			_, err := w.handOver(waiting(time.Millisecond), func(o *handover.Options) { o.Place = place })
			require.ErrorIs(t, err, errLine)
			require.ErrorContains(t, err, "is under way")
			require.Contains(t, fault.Next(err), "do NOT start ZEO here")
			require.Zero(t, w.masters())
			run := w.accepting() // not the one to which it was offered
			_, err = w.handOver()
			require.NoError(t, err)
			w.taken(run)
		}))
	}
}

func TestTheStandbyGetsNoAnswerWhenItTakesTheOffer(t *testing.T) {
	for name, lost := range map[string]bool{"it was taken": true, "it was not": false} {
		t.Run(name, restoretest.Simulated(func(t *testing.T) {
			w := newTwin(t, t.TempDir(), false)
			w.write(1)
			s := w.standby()
			run := w.accepting(func(o *standby.WatchOptions) {
				o.Source = &faulty{s.Shipped, answers("create taken", lost)}
			})
			if lost { // the next look shows that it was
				_, err := w.handOver()
				require.NoError(t, err)
				w.taken(run)
				return
			}
			_, err := w.handOver(waiting(200 * time.Millisecond))
			require.ErrorContains(t, err, "has not taken over")
			require.NoError(t, run.Stop(t))
			require.Equal(t, node.Standby, s.State().Role)
			require.Equal(t, 1, w.masters())
			w.exchange()
		}))
	}
}

func TestAnOfferThatHasNotReachedThePlace(t *testing.T) {
	t.Run("is shipped when the line is back", func(t *testing.T) {
		w := newTwin(t, t.TempDir(), false)
		w.write(1)
		run := w.accepting()
		failures := 0
		_, err := w.handOver(func(o *handover.Options) {
			ship := o.Ship
			o.Ship = func(ctx context.Context) error {
				if head(t, w.master.Shipped).Kind == history.Offered && failures < 3 {
					failures++
					return errLine
				}
				return ship(ctx)
			}
		})
		require.NoError(t, err)
		require.Equal(t, 3, failures)
		w.taken(run)
	})
	t.Run("is not withdrawn where nobody can decide it", func(t *testing.T) {
		w := newTwin(t, t.TempDir(), false)
		w.write(1)
		w.willing()
		w.killHandover("offered")
		down := func(o *handover.Options) { o.Ship = func(context.Context) error { return errLine } }
		_, err := handover.Cancel(context.Background(), w.options(down))
		require.ErrorIs(t, err, errLine)
		require.ErrorContains(t, err, "is under way")
		require.Zero(t, w.masters())
		res, err := handover.Cancel(context.Background(), w.options())
		require.NoError(t, err)
		require.Equal(t, "withdrawn", res.State)
		require.Equal(t, head(t, w.a.Shipped), head(t, w.b.Shipped))
	})
}

// head returns the last entry of a log.
func head(t *testing.T, dir backend.Dir) history.Record {
	log := repository.ReadLog(dir)
	listing, err := log.Listing(t.Context())
	require.NoError(t, err)
	r, err := log.Read(t.Context(), slices.MaxFunc(listing.Entries, history.Name.Compare))
	require.NoError(t, err)
	return r
}

func TestThePlaceIsOutOfReachWhileTheStandbyTakesTheRole(t *testing.T) {
	restoretest.Simulate(t, func(t *testing.T) {
		w := newTwin(t, t.TempDir(), false)
		w.write(1)
		run := w.accepting()
		place := &faulty{w.standby().Shipped, func(string) (error, error) {
			if head(t, w.master.Shipped).Kind == history.Offered {
				return errLine, nil
			}
			return nil, nil
		}}
		_, err := w.handOver(waiting(20*time.Millisecond), func(o *handover.Options) { o.Place = place })
		require.ErrorIs(t, err, errLine)
		require.ErrorContains(t, err, "is under way")
		require.Zero(t, w.masters())
		_, err = w.handOver(waiting(time.Millisecond), func(o *handover.Options) { o.Place = place })
		require.ErrorContains(t, err, "is under way")

		_ = w.options().Ship(t.Context()) // by cron; it may meet the new master already
		w.standby().Until("taken", func(st node.State) bool { return st.Role == node.Promoted })
		_, err = handover.Cancel(context.Background(), w.options())
		require.ErrorIs(t, err, fault.Refused)
		require.ErrorContains(t, err, "has taken over already")
		_, err = w.handOver()
		require.NoError(t, err)
		w.taken(run)
	})
}

func TestAnotherDirectoryInItsPlaceIsNotTakenForThePlace(t *testing.T) {
	for name, dir := range map[string]func(t *testing.T) string{
		"an empty mount point": func(t *testing.T) string { return t.TempDir() },
		"another database": func(t *testing.T) string {
			w := newTwin(t, t.TempDir(), false)
			for range 3 { // it has all the numbers
				w.write(1)
				w.sync()
			}
			return string(w.b.Shipped)
		},
	} {
		t.Run(name, func(t *testing.T) {
			w := newTwin(t, t.TempDir(), false)
			w.write(1)
			w.willing()
			w.killHandover("offer shipped")
			real, other := string(w.standby().Shipped), dir(t)
			require.NoError(t, os.Rename(real, real+".away"))
			require.NoError(t, os.Rename(other, real))
			before := restoretest.Tree(t, real)
			_, err := handover.Cancel(context.Background(), w.options())
			require.ErrorContains(t, err, "is under way")
			require.ErrorContains(t, err, "does not have the entry")
			_, err = w.handOver(waiting(time.Millisecond))
			require.ErrorContains(t, err, "is under way")
			require.Equal(t, before, restoretest.Tree(t, real))
			require.NoError(t, os.Rename(real, other))
			require.Zero(t, w.masters())
			require.NoError(t, os.Rename(real+".away", real))
			w.exchange()
		})
	}
}

func TestAnOfferIsWithdrawnOnlyWhereItIsDecided(t *testing.T) {
	w := newTwin(t, t.TempDir(), false)
	w.write(1)
	w.willing()
	w.killHandover("offer shipped")
	another := backend.Dir(restoretest.Mkdir(t, w.Dir, "another"))
	require.NoError(t, restoretest.Carry(w.master.Shipped, another)) // with the offer
	o := restoretest.HandoverOptions(w.master.Data, w.master.Shipped, another)
	before := restoretest.Tree(t, w.Dir)
	for _, do := range []func(context.Context, handover.Options) (handover.Result, error){handover.Cancel,
		handover.Run} {
		_, err := do(context.Background(), o)
		require.ErrorIs(t, err, fault.Usage)
		require.ErrorContains(t, err, "was offered in "+string(w.standby().Shipped))
	}
	require.Equal(t, before, restoretest.Tree(t, w.Dir))
	w.exchange()
}
