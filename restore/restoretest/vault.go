package restoretest

import (
	"bytes"
	"math/rand/v2"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"zodbrepl/filestorage"
	"zodbrepl/fixtures"
	"zodbrepl/incremental"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/catalog"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
	"zodbrepl/restore"
)

// Vault is a database that grows, and its repository, to recover from.
type Vault struct {
	T     *testing.T
	G     *fixtures.Grower // the database
	Rng   *rand.Rand
	Clock time.Time
	Repo  backend.Dir
}

// NewVault returns a vault with an empty database and an empty repository.
func NewVault(t *testing.T) *Vault {
	v := &Vault{T: t, Rng: rand.New(rand.NewPCG(3, 4)), Clock: time.Date(2024, 3, 1, 10, 0, 0, 0, time.UTC),
		Repo: backend.Dir(t.TempDir())}
	var err error
	v.G, err = fixtures.Create(filepath.Join(t.TempDir(), "Data.fs"), fixtures.Options{NoSync: true, Now: v.Now})
	require.NoError(t, err)
	t.Cleanup(func() { v.G.Close() })
	return v
}

// Now returns the time of the vault's clock.
func (v *Vault) Now() time.Time { return v.Clock }

// Tick moves the clock on by a minute.
func (v *Vault) Tick() { v.Clock = v.Clock.Add(time.Minute) }

// Commit commits n transactions, a minute apart.
func (v *Vault) Commit(n int) {
	v.T.Helper()
	for range n {
		v.Tick()
		_, err := v.G.CommitRandom(v.Rng, 4, 300)
		require.NoError(v.T, err)
	}
}

// Backup backs the database up, a minute later.
func (v *Vault) Backup(change ...func(*incremental.BackupOptions)) incremental.BackupResult {
	v.T.Helper()
	return v.BackupOf(v.G.Path(), change...)
}

// BackupOf backs the Data.fs at path up into the vault's repository, a minute later.
func (v *Vault) BackupOf(path string, change ...func(*incremental.BackupOptions)) incremental.BackupResult {
	v.T.Helper()
	v.Tick()
	o := incremental.BackupOptions{Data: path, Repository: v.Repo, Now: v.Now}
	for _, c := range change {
		c(&o)
	}
	res, err := incremental.Backup(v.T.Context(), o)
	require.NoError(v.T, err)
	return res
}

// Bytes returns the committed bytes of the database.
func (v *Vault) Bytes() []byte {
	v.T.Helper()
	b, err := os.ReadFile(v.G.Path())
	require.NoError(v.T, err)
	return b[:v.G.Size()]
}

// Increments returns all increments of the repository's timeline, oldest first.
func (v *Vault) Increments() []repository.Increment {
	v.T.Helper()
	repo, err := repository.Open(v.T.Context(), v.Repo)
	require.NoError(v.T, err)
	past, err := repo.Past(v.T.Context())
	require.NoError(v.T, err)
	require.Empty(v.T, past.Problems)
	return past.Increments
}

// At recovers the database at a tid to memory.
func (v *Vault) At(tid filestorage.TID) ([]byte, error) {
	var b bytes.Buffer
	_, err := restore.Recover(v.T.Context(), restore.RecoverOptions{Source: v.Repo, Stdout: &b,
		At: catalog.MomentAt(tid), Blobs: restore.BlobOptions{None: true}})
	return b.Bytes(), err
}

// RequireAt requires that At returns want.
func (v *Vault) RequireAt(tid filestorage.TID, want []byte) {
	v.T.Helper()
	got, err := v.At(tid)
	require.NoError(v.T, err, "at %s", tid)
	RequireSame(v.T, want, got)
}

// RequireGap requires that the database at a tid cannot be recovered, and that its remedy names the given tids, which
// can. It returns the error.
func (v *Vault) RequireGap(tid filestorage.TID, named ...filestorage.TID) error {
	v.T.Helper()
	got, err := v.At(tid)
	require.ErrorIs(v.T, err, fault.Gap)
	require.Empty(v.T, got, "bytes were written before the gap was told")
	for _, n := range named {
		require.Contains(v.T, fault.Next(err)+err.Error(), n.String())
		_, err := v.At(n)
		require.NoError(v.T, err, "what the remedy names must be had")
	}
	return err
}

// Remove removes files of the repository.
func (v *Vault) Remove(names ...string) {
	v.T.Helper()
	for _, n := range names {
		require.NoError(v.T, os.Remove(v.Repo.Path(n)))
	}
}
