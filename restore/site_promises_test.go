package restore_test

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"io"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/stretchr/testify/require"

	"zodbrepl/filestorage"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/blob"
	"zodbrepl/incremental/copies/heal"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
	"zodbrepl/restore/node"
	"zodbrepl/restore/restoretest"
)

// requirePromises holds every host to what the design promises at every moment.
func (s *site) requirePromises() {
	for _, h := range s.hosts {
		s.requireNothingLost(h)
		s.requireBlobs(h)
		s.requireOwn(h)
		s.requireOnePast(h)
		s.requireStored(h)
		s.requireStored(s.followed(h))
		epoch := s.state(h).Epoch()
		if s.state(h).Applied.Position == 0 { // Data.fs is built anew, perhaps from a full of an earlier epoch
			epoch, h.epoch = 0, 0
		}
		require.GreaterOrEqual(s.t, epoch, h.epoch, "the epoch of %s went back", h.name)
		h.epoch = epoch
	}
	s.requireOneMaster()
}

// requireNothingLost: what the ZEO server of a host has acknowledged is in its Data.fs, or in what was saved from it.
func (s *site) requireNothingLost(h *siteHost) {
	if len(h.acked) == 0 {
		return
	}
	there := s.tids(h.data)
	for _, path := range s.saved(h) {
		for tid := range s.tids(path) {
			there[tid] = true
		}
	}
	var stored map[filestorage.TID]bool
	for tid := range h.acked {
		if !there[tid] && stored == nil {
			stored = s.stored(h)
			maps.Copy(stored, s.stored(s.followed(h)))
			maps.Copy(stored, s.journaled(s.followed(h), "")) // rejoin cuts off what watch applies again from there
		}
		require.True(
			s.t,
			there[tid] || stored[tid],
			"transaction %s, acknowledged by %s, is nowhere on it",
			tid,
			h.name,
		)
	}
}

// requireBlobs: every blob that the transactions of a host name is beside them.
func (s *site) requireBlobs(h *siteHost) {
	for _, path := range append(s.saved(h), h.data) {
		named := reread(s, h, "blobs of "+path, func() []blob.ID { return restoretest.NamedBlobs(s.t, path) }, path)
		for _, id := range named {
			name := filestorage.Bushy.Path(id.OID, id.TID)
			got, err := os.ReadFile(filepath.Join(h.blobs, name))
			if path != h.data && errors.Is(err, os.ErrNotExist) {
				got, err = os.ReadFile(filepath.Join(path+".blobs", name))
			}
			require.NoError(s.t, err, "%s of %s names it", path, h.name)
			require.Equal(s.t, string(restoretest.BlobContent(id)), string(got))
		}
	}
}

// stored returns the transactions of the increments that a host has, stale ones and those in quarantine included.
func (s *site) stored(h *siteHost) map[filestorage.TID]bool {
	tids := map[filestorage.TID]bool{}
	src := renamed{h.repo, map[string]string{}}
	for _, inc := range s.increments(h) {
		src.names[inc.Entry.Data.File] = inc.File // it may be in the base of a stale patch
		check := filestorage.NewChecker(inc.File, inc.Start)
		check.OnTransaction = func(_ int64, t filestorage.TxnHeader) error {
			tids[t.TID] = true
			return nil
		}
		require.NoError(s.t, inc.Copy(context.Background(), src, check, 0))
	}
	return tids
}

// renamed opens files under the names that they have now.
type renamed struct {
	backend.Dir
	names map[string]string
}

func (r renamed) Open(ctx context.Context, name string) (io.ReadCloser, error) {
	return r.Dir.Open(ctx, cmp.Or(r.names[name], name))
}

// increments returns what the log of a host names, each with the name under which its data is stored now.
func (s *site) increments(h *siteHost) []repository.Increment {
	repo, err := repository.Open(context.Background(), h.repo)
	require.NoError(s.t, err)
	past, err := repo.Past(context.Background())
	require.NoError(s.t, err)
	require.Empty(s.t, past.Problems)
	files := restoretest.FileNames(s.t, string(h.repo))
	all := slices.Concat(past.Increments, past.Stale)
	for i, inc := range all {
		if inc.Empty() { // it has no data
			continue
		}
		if slices.Contains(files, inc.File) {
			b, err := os.ReadFile(h.repo.Path(inc.File))
			require.NoError(s.t, err)
			if sha256.Sum256(b) == heal.DataOf(inc).As(int64(len(b))).SHA256 {
				continue
			}
		}
		for _, name := range files {
			b, _ := os.ReadFile(h.repo.Path(name))
			if strings.HasPrefix(name, inc.File) && sha256.Sum256(b) == heal.DataOf(inc).As(int64(len(b))).SHA256 {
				all[i].File = name
			}
		}
		require.NotEqual(s.t, inc.File, all[i].File, "%s has no data of entry %s", h.name, inc.Entry.Name)
	}
	return all
}

// requireOwn: nobody but its ZEO server writes to the Data.fs of a master.
func (s *site) requireOwn(h *siteHost) {
	if h.own == nil {
		return
	}
	b, err := os.ReadFile(h.data)
	require.NoError(s.t, err, "the Data.fs of the master %s", h.name)
	require.True(s.t, bytes.Equal(h.own, b), "somebody wrote to the Data.fs of the master %s", h.name)
}

// requireOnePast: a standby's Data.fs is, up to its position, what some master had when it made that increment; and
// what stands behind it is a part of the one that is being applied.
func (s *site) requireOnePast(h *siteHost) {
	st := s.state(h)
	if st.Role != node.Standby || st.Applied.Position == 0 || st.Next != nil && st.Next.Whole ||
		st.Rejoin.IsPending() ||
		h.touched {
		return
	}
	b, err := os.ReadFile(h.data)
	require.NoError(s.t, err)
	require.GreaterOrEqual(s.t, int64(len(b)), st.Applied.Position)
	require.True(s.t, s.histories[st.Applied.Boundary.Boundary][sha256.Sum256(b[:st.Applied.Position])],
		"the Data.fs of %s is nobody's past at entry %s", h.name, st.Applied.Entry.Name)
	if st.Next == nil && (st.Promoting == nil || st.Promoting.Entry == nil) { // else it may have empty transactions
		require.EqualValues(s.t, st.Applied.Position, len(b), "bytes on %s that nobody announced", h.name)
	}
}

// requireEmptyEnd is for a host that has just become the master. Unless it has taken a handover, a queue's worth of
// empty transactions follows all that it has applied.
func (s *site) requireEmptyEnd(h *siteHost) {
	report, want := s.state(h).Promotion, s.queueSize
	if report.Handover {
		want = 0
	}
	f, closer, err := filestorage.Open(h.data)
	require.NoError(s.t, err)
	defer closer.Close()

	last, count := report.LastTID, 0
	for txn, err := range f.Transactions(report.Position) {
		require.NoError(s.t, err)
		if !txn.IsEmpty() {
			break // a server was started before the promotion's last step
		}
		require.Greater(s.t, txn.TID, last)
		require.NotZero(s.t, txn.DescriptionLen)
		last = txn.TID
		count++
	}
	require.Equal(s.t, want, count, "the empty transactions after the promotion of %s", h.name)
}

// requireStored: an increment that was published somewhere stays there as it was, at most in quarantine.
func (s *site) requireStored(h *siteHost) {
	reread(s, h, "stored", func() bool { s.keep(h); return true }, s.repositoryOf(h)...)
}

func (s *site) keep(h *siteHost) {
	there := map[[32]byte]bool{}
	for _, name := range restoretest.FileNames(s.t, string(h.repo)) {
		if strings.Contains(name, "fs") && !strings.HasSuffix(name, ".tmp") {
			b, err := os.ReadFile(h.repo.Path(name))
			require.NoError(s.t, err)
			there[sha256.Sum256(b)] = true
		}
	}
	for name, sum := range h.kept {
		require.True(s.t, there[sum], "the increment %s on %s was lost or changed", name, h.name)
	}
	for _, inc := range s.increments(h) {
		if p := inc.Entry.Data.Patch; p != nil && there[p.StoredSHA256] {
			h.kept[inc.Entry.String()] = p.StoredSHA256
		} else if !inc.Empty() {
			h.kept[inc.Entry.String()] = inc.Entry.Data.StoredSHA256
		}
	}
}

// newest returns the newest epoch in the log of a host's repository; the zero Epoch when it has no log.
func (s *site) newest(h *siteHost) history.Epoch {
	return reread(s, h, "newest", func() history.Epoch {
		sight := repository.ReadLog(h.repo).Sight(context.Background(), history.Line{}, history.Hint{})
		require.NoError(s.t, sight.Err)
		if len(sight.Epochs) == 0 {
			return history.Epoch{}
		}
		return sight.Epochs[len(sight.Epochs)-1]
	}, s.repositoryOf(h)...)
}

// repositoryOf returns the directories of a host's repository whose files count for its history.
func (s *site) repositoryOf(h *siteHost) []string {
	return []string{string(h.repo), h.repo.Path(history.Dir), h.repo.Path("pruned")}
}

// requireRefused requires a refusal that changed no file of the host.
func (s *site) requireRefused(h *siteHost, f func() error) {
	before := restoretest.Tree(s.t, filepath.Dir(h.data))
	err := f()
	require.Contains(s.t, []int{3, 5}, fault.ExitCode(err), "%v", err)
	require.NotEmpty(s.t, fault.Next(err), "a refusal without a remedy: %v", err)
	after := restoretest.Tree(s.t, filepath.Dir(h.data))
	require.Equal(s.t, len(before), len(after), "%v", err)
	for name := range before {
		require.True(s.t, before[name] == after[name], "%s was changed, although: %v", name, err)
	}
}
