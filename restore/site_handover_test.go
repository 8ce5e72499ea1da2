package restore_test

import (
	"bytes"
	"context"
	"errors"
	"os"
	"slices"
	"time"

	"github.com/stretchr/testify/require"

	"zodbrepl/incremental"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/sys/crashpoint"
	"zodbrepl/restore/handover"
	"zodbrepl/restore/node"
	"zodbrepl/restore/standby"
	"zodbrepl/transport"
)

var handingPoints = []string{
	"backed up",
	"shipped",
	"offered",
	"offer shipped",
	"withdrawn",
	"copied",
	"cut",
	"demoted",
	"standby: promoting",
	"standby: closed",
	"standby: entry kept",
	"standby: begun",
	"standby: promoted",
}

// handing is how a handover goes.
type handing struct {
	accept bool   // the standby takes over
	point  string // at which the master dies, or the standby
	cut    string // the line is cut when the offer is published, or when the standby has looked
}

func (s *site) handoverOptions(from, to *siteHost) handover.Options {
	return handover.Options{Data: from.data, Repository: from.repo, Place: s.open(s.line(from, to)),
		Blobs: incremental.BlobOptions{Directory: from.blobs},
		Ship: func(context.Context) error {
			_, err := transport.Ship(
				context.Background(), // its goroutines cannot die like the process
				transport.ShipOptions{Repository: from.repo, Targets: []string{s.line(from, to)}},
			)
			return err
		},
		// The timeouts are over after the first check, however fast the machine is.
		Wait: time.Nanosecond, Now: s.now(from), Poll: time.Nanosecond, WaitForReport: time.Nanosecond}
}

// tryHandOver hands over. The standby reads the moment at which the offer is published.
func (s *site) tryHandOver(from, to *siteHost, how handing) {
	if s.state(from).Role == node.Standby || from.own == nil || to.g != nil || s.state(to).Role != node.Standby {
		return
	}
	s.stopZEO(from)
	defer s.excuse(to)()
	// So that the master knows that the standby would.
	_, _ = s.watch(to, func(o *standby.WatchOptions) { o.AcceptHandover = true })
	o := s.handoverOptions(from, to)
	var err error
	died := dies(how.point, 1, func(dying context.Context) {
		ctx := crashpoint.With(dying, func(at string) {
			if at == "backed up" {
				s.rememberNewest(from)
			}
			if at == "offer shipped" {
				if how.cut == "shipped" {
					s.cut(from, to)
				}
				s.accepts(to, how)
				if how.cut == "answer" {
					s.cut(from, to)
				}
			}
			crashpoint.At(dying, at)
		})
		calmly(func() { _, err = handover.Run(ctx, o) })
	})
	from.hadOtherRuns()
	s.follows(from)
	s.follows(to)
	if died {
		s.outcomes["handover: died "+how.point]++
		if how.point == "cut" { // what hung behind the last commit is gone
			b, err := os.ReadFile(from.data)
			require.NoError(s.t, err)
			require.True(s.t, bytes.HasPrefix(from.own, b))
			from.own = b
		}
		return
	}
	s.told("handover", err)
	if err == nil {
		require.Equal(s.t, node.Standby, s.state(from).Role)
	}
}

// rememberNewest is remember for a backup that a handover has made.
func (s *site) rememberNewest(h *siteHost) {
	log := repository.ReadLog(h.repo)
	r, ok, err := log.NewestIncrement(context.Background(), s.newest(h).Head)
	require.NoError(s.t, err)
	require.True(s.t, ok)
	s.remember(h, incremental.BackupResult{File: r.Data.File, Boundary: repository.Boundary{Entry: r.Ref(),
		Boundary: r.Data.Boundary}})
}

// accepts is the watch of a standby that takes over.
func (s *site) accepts(h *siteHost, how handing) {
	if !how.accept {
		return
	}
	if dies(how.point, 1, func(dying context.Context) {
		o := s.watchOptions(h)
		o.AcceptHandover, o.Log, o.Interval = true, discard, time.Second
		ctx := crashpoint.With(dying, func(at string) { crashpoint.At(dying, "standby: "+at) })
		_, err := standby.Watch(ctx, o)
		s.told("take over", err)
	}) {
		s.outcomes["take over: died "+how.point]++
	}
	s.follows(h)
}

// requireOneMaster: who has handed over cannot be backed up as the master any more.
func (s *site) requireOneMaster() {
	for _, h := range s.hosts {
		st := s.state(h)
		if st.Role != node.Promoted || st.Promotion == nil || !st.Promotion.Handover {
			continue
		}
		log := repository.ReadLog(s.followed(h).repo)
		offer, err := log.Read(context.Background(), st.Zeros[len(st.Zeros)-1].Previous.Name)
		if errors.Is(err, os.ErrNotExist) {
			continue // its repository was begun anew
		}
		require.NoError(s.t, err)
		for _, from := range s.hosts {
			if offer.Entry.Path != from.data || from.own == nil || s.state(from).Epoch() >= st.Epoch() {
				continue // it follows, or has been promoted since
			}
			_, err := s.backup(from)
			clear(s.listed)
			require.Equal(s.t, 3, fault.ExitCode(err), "%s has handed over to %s, and is backed up all the same: %v",
				from.name, h.name, err)
		}
	}
}

// isWithdrawn reports whether a repository has the withdrawal of an offer. The target gets it first.
func (s *site) isWithdrawn(offer history.Ref) bool {
	return slices.ContainsFunc(s.hosts, func(h *siteHost) bool {
		r, err := repository.ReadLog(s.followed(h).repo).Read(context.Background(), offer.Next())
		return err == nil && r.Kind == history.Withdrawn && *r.Previous == offer
	})
}

func (s *site) tryCancel(from, to *siteHost) {
	if s.state(from).Role == node.Standby || from.own == nil {
		return
	}
	o := s.handoverOptions(from, to)
	var err error
	calmly(func() { _, err = handover.Cancel(context.Background(), o) })
	from.hadOtherRuns()
	s.told("handover --cancel", err)
}

// finishHandover is a further run of a handover that was taken. It fails only where a server was started since.
func (s *site) finishHandover(from *siteHost, o handover.Options) {
	_, err := handover.Run(context.Background(), o)
	from.hadOtherRuns()
	s.follows(from)
	if !errors.Is(err, fault.Diverged) && !errors.Is(err, fault.Usage) {
		require.NoError(s.t, err, "%s finishes its handover", from.name)
	}
}
