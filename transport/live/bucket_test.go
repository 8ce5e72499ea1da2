package live_test

import (
	"context"
	"errors"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"zodbrepl/incremental"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/testing/s3test"
	"zodbrepl/internal/testing/sshtest"
	"zodbrepl/restore/node"
	"zodbrepl/restore/restoretest"
	"zodbrepl/restore/standby"
)

func (s *site) await(what string, holds func() bool) {
	s.t.Helper()
	require.Eventually(s.t, holds, time.Minute, 50*time.Millisecond, what)
}

func (s *site) backUpAndShip() {
	require.NoError(s.t, s.o.Backup(s.t.Context(), history.Boundary{}))
	require.NoError(s.t, s.o.Targets[0].Ship(s.t.Context(), false))
}

// runUntilShipped returns when later commits go into a journal.
func (s *site) runUntilShipped(reader backend.Source) {
	s.run()
	s.await("the first increment", func() bool { return s.recoverable(reader) == s.g.LastTID() })
}

// requireIdleLooks waits for ten looks in a row that ask only for the next entry and the next segment.
func (s *site) requireIdleLooks(server *s3test.Server) {
	server.Reset()
	s.await("idle looks", func() bool {
		var got strings.Builder
		for _, r := range server.Requests() {
			got.WriteString(r.Method + " " + strings.TrimRight(r.Key, "0123456789-/") + ",")
		}
		return strings.Contains(got.String(), strings.Repeat("GET p/log,GET p/journal,", 10))
	})
}

func TestTwoHostsThatShareOnlyABucketAreAPair(t *testing.T) {
	writer, recovery := newKeys(t)
	for kind, keys := range map[string][2][]string{"plain": {}, "encrypted": {{writer}, {recovery}}} {
		t.Run(kind, func(t *testing.T) {
			server, s, next := s3test.Start(t), newSite(t), newSite(t)
			s.o.Blobs.Directory, next.o.Blobs.Directory = t.TempDir(), t.TempDir()
			next.o.Data = filepath.Join(t.TempDir(), "Data.fs")
			s.shipTo(server.URL("p", keys[0]...))
			source := s.open(server.URL("p", keys[1]...))
			restoretest.CommitBlobs(t, s.g, s.o.Blobs.Directory, 9001)
			s.runUntilShipped(source)
			s.watch(standby.WatchOptions{Source: source, Data: next.o.Data, Interval: 20 * time.Millisecond,
				Blobs: standby.BlobOptions{Directory: next.o.Blobs.Directory}})
			s.requireIdleLooks(server)

			var lost atomic.Bool
			server.Intercept(func(r *s3test.Request) s3test.Fault {
				isSegment := r.Method == http.MethodPut && strings.HasPrefix(r.Key, "p/journal/")
				return s3test.Fault{LoseAnswer: isSegment && !lost.Swap(true)}
			})
			for range 2 {
				tid := restoretest.CommitBlobs(t, s.g, s.o.Blobs.Directory, 9001, 9002)
				s.await("the commit", func() bool {
					at, _ := node.AppliedTo(t.Context(),
						next.o.Data)
					return at.LastTID == tid
				})
			}
			require.EqualValues(t, 1, s.backups.Load())
			s.requireIdleLooks(server)

			res, err := standby.Promote(t.Context(), standby.PromoteOptions{Data: next.o.Data, Source: source})
			require.NoError(t, err)
			require.Empty(t, res.Undelivered)
			require.Empty(t, res.Missing)
			restoretest.RequireSame(t, restoretest.Read(t, s.o.Data), restoretest.Read(t, next.o.Data))
			restoretest.RequireBlobs(t, next.o.Data, next.o.Blobs.Directory)
			s.commit(1)
			s.await("the end of the stale master", func() bool { return len(s.ended) > 0 })
			require.ErrorIs(t, <-s.ended, fault.Refused)
			require.Equal(t, res.LastTID, s.recoverable(source))

			stale := server.List("p/journal/")
			require.Len(t, stale, 3)
			next.becomeMaster()
			next.shipTo(server.URL("p", keys[0]...))
			next.backUpAndShip()
			_, err = repository.RemoveReplacedJournals(t.Context(), source)
			require.NoError(t, err)
			next.run()
			s.await("the mark", func() bool { return len(server.List("p/journal/00001-0000000001.aside")) > 0 })
			require.NoError(t, next.end())
			require.Subset(t, server.List("p/journal/"), stale)
			require.Equal(t, res.LastTID, s.recoverable(source))
		})
	}
}

// becomeMaster makes the backups those of a promoted node.
func (s *site) becomeMaster() {
	s.o.Backup = func(ctx context.Context, had history.Boundary) error {
		_, err := node.Backup(ctx,
			incremental.BackupOptions{Data: s.o.Data, Repository: s.o.Repository, Delivered: had,
				Blobs: s.o.Blobs})
		return err
	}
}

func TestAFailedReadOfASegmentGivesNoOlderRecovery(t *testing.T) {
	server, s := s3test.Start(t), newSite(t)
	s.shipTo(server.URL("p"))
	source := s.open(server.URL("p"))
	s.runUntilShipped(source)
	s.commit(1)
	s.await("the commit", func() bool { return s.recoverable(source) == s.g.LastTID() })
	var failed atomic.Bool
	server.Intercept(func(r *s3test.Request) s3test.Fault {
		if strings.HasPrefix(r.Key, "p/journal/") && !failed.Swap(true) {
			return s3test.Fault{Status: http.StatusForbidden, Code: "AccessDenied"}
		}
		return s3test.Fault{}
	})
	require.Zero(t, s.recoverable(source))
	require.NoError(t, s.end())
	require.Empty(t, server.List("p/journal/"))
}

func TestPromoteRefusesABucketThatCannotDecideAndAKeyThatDoesNotFit(t *testing.T) {
	writer, recovery := newKeys(t)
	_, wrong := newKeys(t)
	const archive = "archive=yes"
	for name, c := range map[string]struct {
		ship, watch, promote []string
		store                s3test.Interceptor
		want                 error
	}{
		"an archive":             {[]string{archive}, []string{archive}, []string{archive}, nil, fault.Refused},
		"an archive by its mark": {[]string{archive}, nil, nil, nil, fault.Refused},
		"an ignored condition":   {nil, nil, nil, s3test.IgnoreConditions, fault.Refused},
		"writer.key":             {[]string{writer}, []string{recovery}, []string{writer}, nil, backend.ErrSealed},
		"a wrong key":            {[]string{writer}, []string{recovery}, []string{wrong}, nil, fault.Usage},
		"no key":                 {[]string{writer}, []string{recovery}, nil, nil, fault.Usage},
		"a needless key":         {nil, nil, []string{recovery}, nil, fault.Usage},
	} {
		t.Run(name, func(t *testing.T) {
			server, s := s3test.Start(t), newSite(t)
			s.shipTo(server.URL("p", c.ship...))
			s.backUpAndShip()
			server.Intercept(c.store)
			watch := standby.WatchOptions{Source: s.open(server.URL("p", c.watch...)), Once: true,
				Data: filepath.Join(t.TempDir(), "Data.fs"), AcceptHandover: true}
			_, err := standby.Watch(t.Context(), watch)
			require.NoError(t, err)
			statuses, _, err := repository.ReadStandbyStatuses(t.Context(), watch.Source)
			require.NoError(t, err)
			require.Equal(t, errors.Is(c.want, fault.Refused), statuses[0].Acceptance == "")

			state, log := restoretest.Read(t, node.StatePath(watch.Data)), server.List("p/log/")
			promote := standby.PromoteOptions{Data: watch.Data, Source: s.open(server.URL("p", c.promote...))}
			_, err = standby.Promote(t.Context(), promote)
			require.ErrorIs(t, err, c.want)
			require.Equal(t, state, restoretest.Read(t, node.StatePath(watch.Data)))
			require.Equal(t, log, server.List("p/log/"))

			require.Contains(t, fault.Next(err), "--from EMPTY-DIR")
			promote.Source = backend.Dir(t.TempDir())
			res, err := standby.Promote(t.Context(), promote)
			require.NoError(t, err)
			require.Equal(t, s.g.LastTID(), res.LastTID)
		})
	}
}

func TestWatchRefusesWriterKeyBeforeItWrites(t *testing.T) {
	sealed(t, func(t *testing.T, s *sealedSite) {
		s.backUpAndShip()
		dir := t.TempDir()
		_, err := standby.Watch(t.Context(), standby.WatchOptions{Source: s.o.Targets[0], Once: true,
			Data: filepath.Join(dir, "Data.fs")})
		require.ErrorIs(t, err, backend.ErrSealed)
		require.Empty(t, restoretest.FileNames(t, dir))
	})
}

func TestALiveBackupOverSFTPCanBeEncrypted(t *testing.T) {
	s := newSite(t)
	server, _ := sshtest.StartTrusted(t, sshtest.Options{Dir: string(s.target)})
	writer, recovery := newKeys(t)
	s.shipTo(server.URL(string(s.target)) + "?" + writer)
	source := s.open(server.URL(string(s.target)) + "?" + recovery)
	s.runUntilShipped(source)
	for range 2 {
		s.commit(1)
		s.await("the commit", func() bool { return s.recoverable(source) == s.g.LastTID() })
	}
	require.Len(t, s.segments(), 2)
	require.NoError(t, s.end())
	require.Empty(t, restoretest.FileNames(t, s.target.Path("journal")))
	s.await("the server closes the directory", func() bool {
		descriptors, _ := filepath.Glob("/proc/self/fd/*") // the server runs in this process
		return !slices.ContainsFunc(descriptors, func(fd string) bool {
			file, _ := os.Readlink(fd)
			return strings.HasPrefix(file, s.target.Path("journal/0"))
		})
	})
}
