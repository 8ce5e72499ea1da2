package transport

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/incremental"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/repository"
	"zodbrepl/incremental/retention"
	"zodbrepl/internal/fault"
)

// olderStatus is what release 1.2 has stored for the standby of the sample first-gzip, when it migrated the target.
const (
	olderNode   = "ca604d87-5653-5a39-b750-7c3c72225a02"
	olderStatus = `{"node": "` + olderNode + `", "host": "bms2", "data": "/srv/sample/bms2/Data.fs",
		"lineage": "889e76e4-b778-4048-8e39-0ea357bf95a2", "epoch": 1, "role": "standby", "position": 0,
		"last_tid": "0000000000000000", "applied_at": "2026-12-26T23:39:28.55760598Z",
		"condition_name": "older-release", "message": "it runs an older release (aa0274d)",
		"updated_at": "2026-12-26T23:39:28.567156897Z"}`
)

// withOlderStandby returns a migrated repository and its target, which has olderStatus. The answer of that standby
// is changed by pairs of old and new texts.
func withOlderStandby(t *testing.T) (o ShipOptions, share backend.Dir, changeAnswer func(pairs ...string)) {
	dir := t.TempDir()
	const sample = "../fixtures/released/aa0274d/sample/first-gzip.tar.gz"
	require.NoError(t, exec.Command("tar", "-xzf", sample, "-C", dir).Run())
	share = backend.Dir(filepath.Join(dir, "share"))
	require.NoError(t, backend.WriteFile(t.Context(), share, "standby/"+olderNode, []byte(olderStatus)))

	o = ShipOptions{Repository: backend.Dir(filepath.Join(dir, "bms1/repo")), Targets: []string{share.String()},
		Statuses: true}
	_, err := Ship(t.Context(), o)
	require.NoError(t, err)

	return o, share, func(pairs ...string) {
		path := share.Path("bms2.826c44e9.standby")
		answer, err := os.ReadFile(path)
		require.NoError(t, err)
		require.NoError(t, os.WriteFile(path, []byte(strings.NewReplacer(pairs...).Replace(string(answer))), 0o600))
	}
}

func TestAnOlderStandbyHasThePositionOfItsAnswerAndIsNotCurrent(t *testing.T) {
	_, share, _ := withOlderStandby(t)

	statuses, problems, err := repository.ReadStandbyStatuses(t.Context(), share)
	require.NoError(t, err)
	require.Empty(t, problems)
	require.Len(t, statuses, 1)
	require.EqualValues(t, 72177, statuses[0].Position)
	require.Equal(t, "older-release", statuses[0].Condition)
}

func TestAPruneKeepsWhatAnOlderStandbyNeeds(t *testing.T) {
	_, share, changeAnswer := withOlderStandby(t)
	repo, err := repository.Open(t.Context(), share)
	require.NoError(t, err)
	chains, _, err := repo.Chains(t.Context())
	require.NoError(t, err)
	middle := chains[1].Increments[0]
	changeAnswer("2026-12-26-23-39-28", string(middle.Stamp), "72177", fmt.Sprint(middle.End),
		"040df74b7691f3f2", middle.Entry.Data.LastTID.String())

	_, err = retention.Prune(t.Context(), share, retention.Options{Keep: retention.Keep{Last: 1}})
	require.NoError(t, err)
	require.NoFileExists(t, share.Path(chains[0].Increments[0].File))
	require.FileExists(t, share.Path(chains[1].Last().File))
}

func TestAShipmentNoticesThatAnOlderStandbyWasPromoted(t *testing.T) {
	o, _, changeAnswer := withOlderStandby(t)
	_, err := incremental.Backup(t.Context(), incremental.BackupOptions{Data: o.Repository.Path("../Data.fs"),
		Repository: o.Repository, Adopt: true, Full: true, Blobs: incremental.BlobOptions{None: true}})
	require.NoError(t, err)
	_, err = Ship(t.Context(), o) // the log now ends with an entry of today's format, and the hint has that end
	require.NoError(t, err)

	changeAnswer(`"epoch": 1`, `"epoch": 3`, `"role": "standby"`, `"role": "promoted"`)
	_, err = Ship(t.Context(), o)
	require.ErrorIs(t, err, fault.Refused)
	require.ErrorContains(t, err, "promotion")
}
