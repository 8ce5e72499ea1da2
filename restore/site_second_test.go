package restore_test

import (
	"context"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"

	"github.com/stretchr/testify/require"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
	"zodbrepl/incremental/verify"
	"zodbrepl/internal/fault"
	"zodbrepl/restore/node"
	"zodbrepl/restore/standby"
	"zodbrepl/transport"
)

// secondTarget is a directory that all masters ship to, and that only a promotion reads. It is often down.
type secondTarget struct {
	dir    backend.Dir
	rng    *rand.Rand
	isDown bool
}

func (s *site) addSecond(seed uint64) {
	s.second = &secondTarget{dir: backend.Dir(filepath.Join(s.dir, "second")), rng: rand.New(rand.NewPCG(seed, 8))}
	require.NoError(s.t, os.Mkdir(string(s.second.dir), 0o755))
}

func (t *secondTarget) instead(o *transport.ShipOptions) { o.Targets = []string{string(t.dir)} }

// consult lets a promotion read the second target.
func (t *secondTarget) consult(o *standby.PromoteOptions) {
	if t == nil {
		return
	}
	o.Copies = []standby.Copy{{Name: string(t.dir), Place: t.dir}}
	if t.isDown {
		o.Copies[0] = standby.Copy{Name: string(t.dir), Err: fault.New(fault.Unreachable, "it is down")}
	}
}

// requireNothingLeftInSecond: a standby that was promoted has the last increment of the former epoch in the second
// target, or has reported that transactions are missing or unknown.
func (s *site) requireNothingLeftInSecond(h *siteHost, before node.State, res standby.PromoteResult) {
	if s.second == nil || len(res.Missing)+len(res.Unknown) > 0 {
		return
	}
	require.False(s.t, s.second.isDown, "promote does not say that the second target is unknown")
	log := repository.ReadLog(s.second.dir)
	head := log.Sight(context.Background(), history.Line{}, history.Hint{}).Hint().Head
	last, ok, err := log.NewestIncrement(context.Background(), head)
	require.NoError(s.t, err)
	if !ok || last.Epoch != res.Epoch-1 {
		return
	}

	got := s.state(h).Promotion.Boundary
	require.True(s.t, got.Entry.Compare(last.Name) >= 0 || got.LastTID >= last.Data.LastTID,
		"%s is promoted without entry %s of the second target", h.name, last.Name)
	if before.Applied.Entry.Compare(last.Name) < 0 {
		s.outcomes["promote: the second target was ahead of the standby"]++
	}
}

// maybeShipSecond lets one host ship to the second target, if it counts itself a master and the target is not down.
// Some of the shipments are cut.
func (s *site) maybeShipSecond() {
	t := s.second
	h := s.hosts[t.rng.IntN(len(s.hosts))]
	if t.isDown = t.isDown != (t.rng.IntN(5) == 0); !t.isDown && s.mayWrite(h) {
		_, err := s.ship(h, s.hosts[0], max(0, t.rng.Int64N(8000)-6000), t.instead)
		s.told("ship to the second target", err)
	}
}

// requireSecondFollows: the second target follows the last master without Anew, unless it has a promotion that this
// master does not know. Then a person must decide.
func (s *site) requireSecondFollows(m *siteHost) {
	t := s.second
	if t == nil {
		return
	}
	err := s.shipPatiently(m, s.hosts[0], t.instead)
	there := repository.ReadLog(t.dir).Sight(context.Background(), history.Line{}, history.Hint{})
	isUnknown := func(e history.Epoch) bool { return e.Zero.Epoch > 1 && s.state(m).Zeros.Find(e.Zero) == nil }
	if err != nil && slices.ContainsFunc(there.Epochs, isUnknown) {
		require.Contains(s.t, []int{3, 5, 6}, fault.ExitCode(err), "%v", err)
		s.outcomes["the second target has another promotion"]++
		return
	}
	require.NoError(s.t, err, "the second target does not follow %s", m.name)
	require.Equal(s.t, s.newest(m).Head, there.Hint().Head)
	s.requireRecovery(m, t.dir)
	_, err = verify.Repository(context.Background(), t.dir, verify.Options{})
	require.NoError(s.t, err)
	s.outcomes["the second target follows"]++
}
