package incremental_test

import (
	"bytes"
	"os"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/fixtures/fixturetest"
	"zodbrepl/incremental"
	"zodbrepl/incremental/retention"
)

// The released Repository is no alias: each of its methods has to reach the repository that Open has listed.
func TestTheReleasedRepositoryReadsAndForeseesAPrune(t *testing.T) {
	data, dir := fixturetest.Copy(t, "blobs.fs"), incremental.Dir(t.TempDir())
	for range 2 {
		_, err := incremental.Backup(t.Context(), incremental.BackupOptions{Data: data, Repository: dir, Full: true})
		require.NoError(t, err)
	}
	repo, err := incremental.Open(t.Context(), dir)
	require.NoError(t, err)
	repo.Jobs = 1
	require.Equal(t, dir, repo.Source())
	chains, problems, err := repo.Chains(t.Context())
	require.NoError(t, err)
	require.Len(t, chains, 2)

	var got bytes.Buffer
	require.NoError(t, repo.Copy(t.Context(), chains[1].Last(), &got))
	want, err := os.ReadFile(data)
	require.NoError(t, err)
	require.Equal(t, want, got.Bytes())

	keep := retention.Options{Keep: retention.Keep{Last: 1}}
	outlook, err := repo.Outlook(t.Context(), chains, problems, keep)
	require.NoError(t, err)
	require.Len(t, outlook, 2)
	require.Equal(t, []int{1, 0}, []int{outlook[0].Removed, outlook[1].Removed})

	repo, err = incremental.Open(t.Context(), incremental.Dir(dir.Path("missing")))
	require.Error(t, err)
	require.Nil(t, repo)
}
