package restore_test

import (
	"cmp"
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/stretchr/testify/require"

	"zodbrepl/incremental"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/history"
	"zodbrepl/internal/fault"
	"zodbrepl/restore"
	"zodbrepl/restore/node"
	"zodbrepl/restore/standby"
	"zodbrepl/transport"
)

// settleShared is settle for hosts that share a target.
func (s *site) settleShared() {
	m := s.sharedMaster()
	for range 2 {
		s.startZEO(m)
		s.commit(m)
		s.stopZEO(m)
		require.NoError(s.t, s.deliver(m), "the master %s", m.name)
		for _, h := range s.hosts {
			if h == m {
				continue
			}
			if s.catchUp(m, h); s.state(h).Role == node.Promoted { // its watch could continue a promotion only now
				s.settle()
				return
			}
			s.requireSameFile(m, h)
		}
	}
	s.requireRecovery(m, s.source(m))
	s.requireSecondFollows(m)
	if s.shared.bucket != nil && s.rng.IntN(2) == 0 {
		s.moveToNewPrefix(m)
	}
}

// moveToNewPrefix is what a bucket has in place of ship --anew. The standbys continue from there.
func (s *site) moveToNewPrefix(m *siteHost) {
	dir, err := os.MkdirTemp(s.dir, "other")
	require.NoError(s.t, err)
	other := newSite(s.t, dir, s.rng.Uint64(), "a")
	defer other.close()
	other.begin()
	_, err = s.ship(m, nil, 0, func(o *transport.ShipOptions) { o.Repository, o.Anew = other.hosts[0].repo, true })
	require.ErrorIs(s.t, err, errors.ErrUnsupported)
	s.requirePromises()
	s.newPrefix()
	require.NoError(s.t, s.deliver(m))
	s.requireRecovery(m, s.source(m))
	for _, h := range s.hosts {
		if h != m {
			s.catchUp(m, h)
			s.requireSameFile(m, h)
		}
	}
	s.outcomes["a new prefix"]++
}

// requireRecovery: a target alone recovers the master's Data.fs and blobs.
func (s *site) requireRecovery(m *siteHost, target backend.Source) {
	dir, err := os.MkdirTemp(s.dir, "fresh")
	require.NoError(s.t, err)
	fresh := &siteHost{name: "a new host", data: filepath.Join(dir, "Data.fs"), seen: map[string]remembered{}}
	o := restore.RecoverOptions{Source: target, Output: fresh.data}
	if m.blobs != "" {
		fresh.blobs = fresh.data + "-blobs"
		o.Blobs.Directory = fresh.blobs
	}
	_, err = restore.Recover(context.Background(), o)
	require.NoError(s.t, err)
	s.requireSameFile(m, fresh)
	s.requireBlobs(fresh)
}

// deliver backs a host up, and ships.
func (s *site) deliver(h *siteHost) error {
	if _, err := s.backup(h); err != nil {
		return err
	}
	err := s.shipPatiently(h, nil)
	// In a bucket, the file of a stale master keeps its name.
	for range 5 {
		if s.shared.bucket == nil || !strings.Contains(fault.Next(err), "which gets another name") {
			break
		}
		s.outcomes["ship: a name is taken"]++
		_, err = s.backup(h, func(o *incremental.BackupOptions) { o.Full = true })
		require.NoError(s.t, err)
		err = s.shipPatiently(h, nil)
	}
	return err
}

// sharedMaster returns the host whose backups the target accepts. If it refuses all, a host is promoted there.
func (s *site) sharedMaster() *siteHost {
	hosts := slices.Clone(s.hosts)
	slices.SortStableFunc(hosts, func(a, b *siteHost) int {
		return cmp.Or(cmp.Compare(s.state(b).Epoch(), s.state(a).Epoch()),
			cmp.Compare(s.state(b).Applied.LastTID, s.state(a).Applied.LastTID))
	})
	var refusals []string
	succeeds := func(h *siteHost, err error) bool {
		if err != nil {
			refusals = append(refusals, h.name+": "+fault.Explain(err))
			require.NotEmpty(s.t, fault.Next(err), "%v", refusals)
		}
		return err == nil
	}
	for _, h := range hosts {
		if !s.mayWrite(h) {
			continue
		}
		err := s.deliver(h)
		if errors.Is(err, fault.Diverged) && s.isMasterOfTarget(h) && s.hasRivalInRepository(h) {
			s.outcomes["the second target has brought a rival's promotion"]++
			s.begunAnew(h)
			err = s.deliver(h)
		}
		if succeeds(h, err) {
			return h
		}
		require.False(s.t, s.isMasterOfTarget(h), "the target refuses its master: %v", refusals)
		require.True(s.t, errors.Is(err, fault.Refused) || errors.Is(err, fault.Diverged), "%v", refusals)
	}
	for _, asItIs := range []bool{false, true} {
		for _, h := range hosts {
			_, err := s.promote(h, func(o *standby.PromoteOptions) { o.NoDrain = asItIs })
			if succeeds(h, err) && succeeds(h, s.deliver(h)) {
				h.touched = false
				return h
			}
		}
	}
	require.Fail(s.t, "nobody is the master, and nobody can be promoted", "%v", refusals)
	return nil
}

// isMasterOfTarget reports whether the newest epoch of the shared target is a host's own, and still open.
func (s *site) isMasterOfTarget(h *siteHost) bool {
	e := s.newest(s.followed(h))
	zeros := s.state(h).Zeros
	isItsOwn := e.Head.Epoch == 1 || len(zeros) > 0 && zeros[len(zeros)-1].Ref() == e.Zero
	return isItsOwn && !e.Kind.Closes() && e.Kind != history.Offered
}

// hasRivalInRepository reports whether a host's repository has the promotion of another host to the same epoch. A
// shipment copies it there if it comes before the first backup.
func (s *site) hasRivalInRepository(h *siteHost) bool {
	e, st := s.newest(h), s.state(h)
	return e.Head.Epoch > 1 && e.Head.Epoch == st.Epoch() && st.Zeros.Find(e.Zero) == nil
}
