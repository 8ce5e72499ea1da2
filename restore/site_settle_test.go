package restore_test

import (
	"context"
	"encoding/json"
	"errors"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/stretchr/testify/require"

	"zodbrepl/incremental"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/hints"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
	"zodbrepl/restore"
	"zodbrepl/restore/diff"
	"zodbrepl/restore/handover"
	"zodbrepl/restore/node"
	"zodbrepl/restore/rejoin"
	"zodbrepl/restore/restoretest"
	"zodbrepl/restore/standby"
	"zodbrepl/transport"
)

// settle puts the site in order as the runbooks say: one master, all others its standbys.
func (s *site) settle() {
	for _, h := range s.hosts {
		s.stopZEO(h)
		h.skew = 0
		for _, other := range s.hosts {
			if other != h {
				s.heal(h, other)
			}
		}
	}
	s.finishHandovers()
	if s.shared != nil {
		s.settleShared()
		return
	}
	m := s.master()
	for range 2 {
		s.startZEO(m)
		s.commit(m)
		s.stopZEO(m)
		_, err := s.backup(m)
		if errors.Is(err, fault.Diverged) { // the other of two masters has written there, too
			s.begunAnew(m)
			_, err = s.backup(m)
		}
		require.NoError(s.t, err, "the master %s", m.name)
		for _, h := range s.hosts {
			if h != m {
				if s.follow(m, h); s.state(h).Role == node.Promoted { // its watch could continue a promotion only now
					s.settle()
					return
				}
				s.requireSameFile(m, h)
			}
		}
	}
	s.requireSecondFollows(m)
}

// begunAnew gives a host an empty repository.
func (s *site) begunAnew(h *siteHost) {
	h.repo = backend.Dir(string(h.repo) + "-anew")
	h.kept = map[string][32]byte{}
	require.NoError(s.t, os.Mkdir(string(h.repo), 0o755))
	for _, other := range s.hosts {
		if other != h {
			s.cut(other, h)
			s.heal(other, h)
		}
	}
}

// master is the host of the highest epoch whose ZEO server may write; one of them, when two were promoted to it. Where
// the verdict on its repository is that nobody is the master, it is promoted, and so is the standby with the newest
// transaction when no host is a master, other than one that has been replaced.
func (s *site) master() (m *siteHost) {
	for _, h := range s.hosts {
		if p := s.state(h).Promoting; p != nil && h.own != nil && s.newest(h).Promotion == p.ID {
			_, err := s.rejoin(h) // its own promotion died in the last step, which rejoin finds out
			require.NoError(s.t, s.promoteAsAdvised(h, err))
		}
		replaced := s.newest(h).Head.Epoch > max(1, s.state(h).Epoch())
		if h.own != nil && !replaced && (m == nil || s.state(h).Epoch() > s.state(m).Epoch()) {
			m = h
		}
	}
	if m == nil {
		for _, h := range s.hosts {
			st := s.state(h)
			if !h.touched && !st.Rejoin.IsPending() && (m == nil || st.Applied.LastTID > s.state(m).Applied.LastTID) {
				m = h
			}
		}
	} else if e := s.newest(m); !e.Kind.Closes() && e.Kind != history.Offered ||
		e.Head.Epoch != max(1, s.state(m).Epoch()) {
		return m
	}
	_, err := s.promote(m)
	if e := s.newest(m); e.Kind == history.Offered && m.own != nil {
		require.ErrorContains(s.t, err, "a handover is pending")
		to := slices.IndexFunc(s.hosts, func(h *siteHost) bool { return s.line(m, h) == e.Offer.Target })
		_, err = handover.Cancel(context.Background(), s.handoverOptions(m, s.hosts[to]))
		err = s.promoteAsAdvised(m, err)
	}
	if next := fault.Next(err); strings.Contains(next, "or follow it instead") ||
		strings.Contains(next, "in which the promotion began") { // its promotion has died there
		later := slices.MaxFunc(s.hosts, func(a, b *siteHost) int {
			return s.newest(a).Head.Compare(s.newest(b).Head.Name)
		})
		_, err = s.promote(m, func(o *standby.PromoteOptions) { o.Source = backend.Dir(s.line(m, later)) })
	}
	require.NoError(s.t, err, "nobody is the master, and %s cannot be promoted", m.name)
	return m
}

// promoteAsAdvised promotes a host in the repository that the next step of a refusal names.
func (s *site) promoteAsAdvised(h *siteHost, refusal error) error {
	from := advised(refusal, "promote", "--from")
	require.NotEmpty(s.t, from, "no next step makes %s the master: %v", h.name, refusal)
	_, err := s.promote(h, func(o *standby.PromoteOptions) { o.Source = backend.Dir(from) })
	return err
}

// closedEarly reports whether a promotion has closed an epoch in the repository of a host before entries had arrived
// that led to a later epoch. They can never arrive, since their numbers are taken.
func (s *site) closedEarly(h *siteHost) bool {
	epochs := repository.ReadLog(h.repo).Sight(context.Background(), history.Line{}, history.Hint{}).Epochs
	return slices.ContainsFunc(epochs, func(later history.Epoch) bool {
		return slices.ContainsFunc(epochs, func(e history.Epoch) bool {
			return e.Kind.Closes() && e.Head.Epoch == later.Fork.Epoch && e.Head.Number <= later.Fork.Number
		})
	})
}

// recoverAsAdvised recovers the moment that the next step of a refusal names.
func (s *site) recoverAsAdvised(h *siteHost, out string, refusal error) error {
	_, option, _ := strings.Cut(fault.Next(refusal), "--at ")
	tid, _, _ := strings.Cut(option, " ")
	require.NotEmpty(s.t, tid, "%s", fault.Explain(refusal))
	at := restoretest.Moment(s.t, tid)
	_, err := restore.Recover(context.Background(), restore.RecoverOptions{Source: s.source(h), Output: out, At: at,
		Blobs: restore.BlobOptions{None: true}})
	return err
}

// advised returns the value of an option of a command in the next step of a refusal; "" if it has none.
func advised(refusal error, command, option string) (value string) {
	fault.NextStep(refusal).Map(func(c fault.Command) fault.Command {
		if i := slices.Index(c.Args(), option); c.Name == command && i >= 0 {
			value = c.Args()[i+1]
		}
		return c
	})
	return value
}

// follow makes h a standby of m that is current. A target that holds another history is begun anew. One that was
// closed by a promotion that died is taken over by promoting the master there.
func (s *site) follow(m, h *siteHost) {
	err := s.shipPatiently(m, h)
	refused := errors.Is(err, fault.Refused)
	died := refused && !s.newest(h).Kind.Closes() && s.state(m).Promoting != nil
	if died { // the promotion there is its own, which rejoin finds out
		require.Contains(s.t, fault.Next(err), "rejoin")
		_, err = s.rejoin(m)
	}
	if died || refused && s.newest(h).Kind.Closes() {
		err = s.promoteAsAdvised(m, err)
		require.NoError(s.t, err, "%s is promoted in the repository of %s", m.name, h.name)
		_, err = s.backup(m)
		require.NoError(s.t, err)
		err = s.shipPatiently(m, h)
	}
	if errors.Is(err, fault.Diverged) {
		_, err = s.ship(m, h, 0, func(o *transport.ShipOptions) { o.Anew = true })
		h.kept = map[string][32]byte{}
	}
	require.NoError(s.t, err, "from %s to %s", m.name, h.name)
	s.catchUp(m, h)
}

// catchUp makes h apply all that m has shipped, after a rejoin if it needs one.
func (s *site) catchUp(m, h *siteHost) {
	_, err := s.watch(h)
	if err == nil {
		return
	}
	why := err
	for _, full := range []bool{false, true} {
		// A promotion that died had closed the epoch there before its last increments had arrived: only a full leads
		// past.
		if full {
			_, err = s.backup(m, func(o *incremental.BackupOptions) { o.Full = true })
			require.NoError(s.t, err)
			err = s.shipPatiently(m, h)
			require.NoError(s.t, err)
		}
		if _, err = s.rejoin(h, func(o *rejoin.Options) { o.YieldPromotion = true }); err == nil {
			h.touched = false
			_, err = s.watch(h)
		} else if next := fault.Next(err); strings.Contains(next, "rename "+h.data+" and ") ||
			strings.Contains(next, "move its Data.fs and Data.fs.zodbrepl away") {
			s.moveAway(h)
			_, err = s.watch(h)
		}
		if !errors.Is(err, fault.Gap) {
			break
		}
		require.Contains(s.t, fault.Next(err), "backup --full")
	}
	require.NoError(s.t, err, "%s rejoins %s, after: %v", h.name, m.name, why)
}

// moveAway lets a host begin with nothing, and keeps what it had. Packs have removed all that it shared with the
// master, which only a database of few objects allows.
func (s *site) moveAway(h *siteHost) {
	kept := h.data + diff.DivergedExt
	require.NoError(s.t, os.Rename(h.data, kept))
	require.NoError(s.t, os.RemoveAll(node.StatePath(h.data)))
	if h.blobs != "" {
		require.NoError(s.t, os.Rename(h.blobs, kept+".blobs"))
	}
	h.own, h.epoch, h.touched = nil, 0, false
}

// shipPatiently ships, and again after the full backup that a target needs, and after the ten minutes for which a file
// of another master, whose shipment was cut before its entry, keeps the name of an increment.
func (s *site) shipPatiently(from, to *siteHost, change ...func(*transport.ShipOptions)) error {
	_, err := s.ship(from, to, 0, change...)
	if due := transport.Bridge(context.Background(), from.repo); due.Reason != "" {
		s.outcomes["ship: a full backup bridges a gap"]++
		_, err = s.backup(from, func(o *incremental.BackupOptions) { o.Due = due })
		require.NoError(s.t, err)
		_, err = s.ship(from, to, 0, change...)
	}
	for range 10 {
		if !errors.Is(err, fault.Busy) {
			break
		}
		require.Contains(s.t, fault.Next(err), "after 10 minutes")
		for _, name := range restoretest.FileNames(s.t, from.repo.Path("hints")) {
			if strings.HasPrefix(name, "taken-") {
				path := from.repo.Path("hints/" + name)
				content, err := os.ReadFile(path)
				require.NoError(s.t, err)
				var note hints.TakenName
				require.NoError(s.t, json.Unmarshal(content, &note))
				note.Seen = note.Seen.Add(-10 * time.Minute)
				content, err = json.Marshal(note)
				require.NoError(s.t, err)
				require.NoError(s.t, os.WriteFile(path, content, 0o600))
			}
		}
		_, err = s.ship(from, to, 0, change...)
	}
	return err
}

// finishHandovers brings to an end what was left half-way, as the messages say: what was taken is finished, what was
// not is withdrawn.
func (s *site) finishHandovers() {
	for _, h := range s.hosts {
		if h.own == nil {
			_, _ = s.watch(h) // one that has taken the role continues
		}
	}
	for _, from := range s.hosts {
		for _, to := range s.hosts {
			if to == from || from.own == nil || s.state(from).Role == node.Standby {
				continue
			}
			s.tryCancel(from, to)
			e := s.newest(from)
			offer, err := repository.ReadLog(from.repo).Read(context.Background(), e.Before.Name)
			isOwn := err == nil && offer.Entry.Path == from.data && offer.Epoch >= s.state(from).Epoch()
			if e.Kind == history.Taken && isOwn { // else a master that was promoted since would begin a new handover
				o := s.handoverOptions(from, to)
				o.Wait = time.Second
				s.finishHandover(from, o)
			}
		}
	}
}

func (s *site) requireSameFile(m, h *siteHost) {
	want, err := os.ReadFile(m.data)
	require.NoError(s.t, err)
	got, err := os.ReadFile(h.data)
	require.NoError(s.t, err)
	restoretest.RequireSame(s.t, want, got)
}
