package transport

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/fixtures/fixturetest"
	"zodbrepl/incremental"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
	"zodbrepl/incremental/retention"
	"zodbrepl/incremental/verify"
	"zodbrepl/internal/fault"
	"zodbrepl/transport/encrypted"
)

// sealedTarget is an encrypted directory with the history of a master, opened with writer.key.
type sealedTarget struct {
	place    backend.Place
	dir, url string
}

func (m *master) shipSealed() (s sealedTarget) {
	keys := m.t.TempDir()
	_, err := encrypted.Generate(keys)
	require.NoError(m.t, err)
	s.dir = m.t.TempDir()
	s.url = "file://" + s.dir + "?key=" + filepath.Join(keys, encrypted.WriterFile)
	m.ship(s.url)
	s.place, err = Open(s.url, Options{})
	require.NoError(m.t, err)
	return s
}

// flip changes a byte in the last file that matches a pattern, and returns its name.
func (s sealedTarget) flip(t *testing.T, pattern string, at int) string {
	paths, _ := filepath.Glob(filepath.Join(s.dir, pattern))
	path := paths[len(paths)-1]
	b, err := os.ReadFile(path)
	require.NoError(t, err)
	b[at] ^= 1
	require.NoError(t, os.WriteFile(path, b, 0o600))
	return path[len(s.dir)+1:]
}

func (s sealedTarget) markPruned(t *testing.T, first, last int64) {
	repo, err := repository.Open(t.Context(), s.place)
	require.NoError(t, err)
	require.NoError(t, repo.MarkPruned(t.Context(), s.place,
		history.Range{First: history.Name{Epoch: 1, Number: first}, Last: history.Name{Epoch: 1, Number: last}}))
}

func TestPruneWithTheWriterKeyRemovesNothingFromAChangedTarget(t *testing.T) {
	m, o := standard(t), retention.Options{Keep: retention.Keep{Last: 1}}
	for want, change := range map[string]func(sealedTarget){
		"does not match its checksum": func(s sealedTarget) { s.flip(t, "*.fs*", 400) },
		"cannot verify":               func(s sealedTarget) { require.NoError(t, os.RemoveAll(s.dir+"/meta")) },
		"1 as pruned":                 func(s sealedTarget) { s.markPruned(t, 1, 5) },
		"5 as pruned":                 func(s sealedTarget) { s.markPruned(t, 5, 5) },
		"another history": func(s sealedTarget) {
			require.NoError(t, s.place.Create(t.Context(), "pruned/00001-0000000001_00001-0000000003", []byte("x\n")))
		},
	} {
		t.Run(want, func(t *testing.T) {
			s := m.shipSealed()
			change(s)
			before := tree(t, s.dir)
			_, err := retention.Prune(t.Context(), s.place, o)
			require.ErrorContains(t, err, want)
			require.Equal(t, before, tree(t, s.dir))
		})
	}
	s := m.shipSealed()
	s.markPruned(t, 1, 3) // as a prune that died
	_, err := retention.Prune(t.Context(), s.place, o)
	require.NoError(t, err)
	checksums, _ := os.ReadDir(s.dir + "/meta")
	require.Len(t, checksums, 1)
}

func TestAnEncryptedTargetIsNotBegunAnew(t *testing.T) {
	s := standard(t).shipSealed()
	before, o := tree(t, s.dir), standard(t).to(s.url)
	o.Anew = true
	_, err := Ship(t.Context(), o)
	require.ErrorIs(t, err, errors.ErrUnsupported)
	require.Equal(t, before, tree(t, s.dir))
}

func TestVerifyWithTheWriterKeyFindsAReplacedBlob(t *testing.T) {
	m, ctx := newMaster(t), t.Context()
	_, err := incremental.Backup(ctx, incremental.BackupOptions{Data: fixturetest.Copy(t, "blobs.fs"),
		Blobs: incremental.BlobOptions{Directory: fixturetest.Path(t, "blobs")}, Repository: m.repo})
	require.NoError(t, err)
	s := m.shipSealed()
	check := func() error { _, err := verify.Repository(ctx, s.place, verify.Options{Quick: true}); return err }
	require.NoError(t, check())
	name := s.flip(t, "blobs/01/*", 40)
	require.ErrorIs(t, check(), fault.Corrupt)
	facts, err := s.place.Facts(ctx, name)
	require.NoError(t, err)
	require.NoError(t, backend.WriteFile(ctx, s.place, name, make([]byte, facts.Size)))
	require.ErrorIs(t, check(), fault.Corrupt)
}

func TestAFailedDrillShowsNoDataToTheWriterKey(t *testing.T) {
	s := standard(t).shipSealed()
	require.NoError(t, repository.WriteDrill(t.Context(), s.place, repository.Drill{Problem: "KeyError: 'salary'"}))
	drills, err := s.place.List(t.Context(), "drills")
	require.NoError(t, err)
	b, err := backend.ReadSmall(t.Context(), s.place, "drills/"+drills[0].Name(), backend.MaxCreate)
	require.NoError(t, err)
	require.Contains(t, string(b), `"problem"`)
	require.NotContains(t, string(b), "salary")
}
