package continuity_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/continuity"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
	"zodbrepl/incremental/retention"
	"zodbrepl/restore/restoretest"
)

func TestTheDatabaseCoversATargetWhoseHeadWasPruned(t *testing.T) {
	ctx := t.Context()
	v := restoretest.NewVault(t)
	v.Commit(1)
	v.Backup()
	v.Commit(1)
	v.Backup()
	target := backend.Dir(t.TempDir())
	require.NoError(t, restoretest.Carry(v.Repo, target))
	originWith := func(data string) history.Origin {
		source := continuity.Origin{Repository: v.Repo, Log: repository.ReadLog(v.Repo), Data: data}
		source.Line = source.Log.Sight(ctx, history.Line{}, history.Hint{}).Line()
		log := repository.ReadLog(target)
		origin, err := source.Of(ctx, log, log.Sight(ctx, history.Line{}, history.Hint{}))
		require.NoError(t, err)
		return origin
	}

	for range 2 {
		v.Commit(1)
		v.Backup(restoretest.AsFull)
	}
	require.Equal(t, history.Same, originWith(v.G.Path()).Head)

	_, err := retention.Prune(ctx, v.Repo, retention.Options{Keep: retention.Keep{Last: 1}})
	require.NoError(t, err)
	require.Equal(t, history.Covered, originWith(v.G.Path()).Head)
	require.Equal(t, history.Covered, originWith("").Head, "the repository has the transaction too")

	other := restoretest.NewVault(t)
	other.Commit(1)
	require.Equal(t, history.Absent, originWith(other.G.Path()).Head, "this file is missing the second commit")
}
