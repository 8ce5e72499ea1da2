package restore_test

import (
	"context"
	"io"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/fixtures"
	"zodbrepl/incremental"
	"zodbrepl/incremental/backend"
	"zodbrepl/internal/fault"
	"zodbrepl/restore"
	"zodbrepl/restore/restoretest"
)

// staging is a copy that is refreshed from the master's repository. It notes the data files that are opened there.
type staging struct {
	*restoretest.Pair
	backend.Source
	t      *testing.T
	output string
	news   []string // the files that the copy needs

	mu     sync.Mutex
	opened []string
}

func newStaging(t *testing.T) *staging {
	p := restoretest.NewPair(t)
	s := &staging{Pair: p, Source: p.Repo, t: t, output: filepath.Join(t.TempDir(), "Data.fs")}
	p.Enlarge(300 << 10)
	p.PackMaster()
	s.backUp(false)
	s.requireRefreshed(false)
	return s
}

func (s *staging) Open(ctx context.Context, name string) (io.ReadCloser, error) {
	f, err := s.Source.Open(ctx, name)
	s.mu.Lock()
	defer s.mu.Unlock()
	if err == nil && strings.HasSuffix(name, "fsz") {
		s.opened = append(s.opened, name)
	}
	return f, err
}

func (s *staging) backUp(packs bool) {
	if s.Grow(5); packs {
		s.PackMaster()
	}
	res := s.Backup(func(o *incremental.BackupOptions) {
		o.Patches = func(context.Context) bool { return true }
	})
	if require.Equal(s.t, packs, res.PatchSize > 0); packs {
		s.news, res.File = append(s.news, res.OldFile), "patches/"+res.File
	}
	s.news = append(s.news, res.File)
}

func (s *staging) refresh(o restore.RecoverOptions) error {
	o.Source, o.Output, s.opened = s, s.output, nil
	_, err := restore.Recover(s.t.Context(), o)
	return err
}

func (s *staging) requireRefreshed(discard bool) {
	s.t.Helper()
	require.NoError(s.t, s.refresh(restore.RecoverOptions{Discard: discard}))
	restoretest.RequireSame(s.t, restoretest.Read(s.t, s.G.Path()), restoretest.Read(s.t, s.output))
	restoretest.RequireFresh(s.t, s.output)
	require.ElementsMatch(s.t, s.news, s.opened)
	s.news = nil
}

func (s *staging) commitOwn() {
	g, err := fixtures.Open(s.output, fixtures.Options{NoSync: true})
	require.NoError(s.t, err)
	defer g.Close()
	_, err = g.CommitRandom(rand.New(rand.NewPCG(1, 2)), 1, 10)
	require.NoError(s.t, err)
}

func TestARefreshFetchesEachNewFileOnce(t *testing.T) {
	s := newStaging(t)
	for _, packs := range [][]bool{{}, {false, false}, {true}, {false, true, false, true, false}} {
		for _, hasOwn := range []bool{false, true} {
			for _, pack := range packs {
				s.backUp(pack)
			}
			if hasOwn {
				s.commitOwn()
				require.ErrorIs(t, s.refresh(restore.RecoverOptions{}), fault.Diverged)
			}
			s.requireRefreshed(hasOwn)
		}
	}
}

func TestARefreshTakesNoDamageFromTheCopy(t *testing.T) {
	for _, packs := range []bool{false, true} {
		s := newStaging(t)
		for pos := int64(500); pos < 20_000; pos += 3000 {
			restoretest.Overwrite(t, s.output, pos, []byte("damage"))
		}
		s.backUp(packs)
		require.NoError(t, s.refresh(restore.RecoverOptions{}))
		restoretest.RequireSame(t, restoretest.Read(t, s.G.Path()), restoretest.Read(t, s.output))
	}
}

func TestARefreshAcrossPatchesKeepsNoCopy(t *testing.T) {
	for _, isSigned := range []bool{true, false} {
		s := newStaging(t)
		if !isSigned {
			unsign(t, s.output)
		}
		for night := range 3 {
			for range 4 {
				s.backUp(true)
			}
			if night == 0 && !isSigned { // it reads the old chain, too
				require.NoError(t, s.refresh(restore.RecoverOptions{}))
				s.news = nil
			}
			s.requireRefreshed(false)
			require.NoFileExists(t, s.output+".replaced")
		}
	}
}

func TestARefreshKeepsAnUnsignedCopyWhoseBackupIsLostOrDamaged(t *testing.T) {
	for _, harm := range []func(path string){
		func(path string) { require.NoError(t, os.Remove(path)) },
		func(path string) { restoretest.Overwrite(t, path, 1000, []byte("damage")) },
	} {
		s := newStaging(t)
		first, old := s.opened[0], restoretest.Read(t, s.output)
		unsign(t, s.output)
		for range 4 {
			s.backUp(true)
		}
		harm(s.Repo.Path(first))
		require.NoError(t, s.refresh(restore.RecoverOptions{}))
		restoretest.RequireSame(t, old, restoretest.Read(t, s.output+".replaced"))
	}
}
