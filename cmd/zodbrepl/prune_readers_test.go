package main

import (
	"io"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"zodbrepl/fixtures"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/blob"
	"zodbrepl/incremental/catalog"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/sys/crashpoint"
	"zodbrepl/internal/testing/sshtest"
	"zodbrepl/restore/restoretest"
)

// The reader and the prune are on different hosts, either way round.
func TestPruneLeavesTheChainOfARecoveryOnAnotherHost(t *testing.T) {
	for _, remoteReader := range []bool{true, false} {
		p := newPair(t, sshtest.Options{})
		g, err := fixtures.Open("Data.fs", fixtures.Options{NoSync: true})
		require.NoError(t, err)
		backup := []string{"backup", "-f", "Data.fs", "-r", "repo", "--blobs", "blobs", "--target", p.url()}
		old := restoretest.CommitBlobs(t, g, "blobs", 5001)
		p.run(0, backup...)
		require.NoError(t, g.Pack(restoretest.CommitBlobs(t, g, "blobs", 5001)))
		require.NoError(t, g.Close())
		p.run(0, backup...)
		reads, prunes := p.server.Dir, p.url()
		if remoteReader {
			reads, prunes = prunes, reads
		}
		prune := []string{"prune", "-r", prunes, "--keep-last", "1", "-v"}
		during := ""
		ctx := crashpoint.WithWrapper(t.Context(), func(from blob.Source) blob.Source {
			during, _ = p.run(0, prune...)
			return from
		})
		require.NoError(t, execute(ctx, []string{"zodbrepl", "recover", "-r", reads, "--at", old.String(), "-o",
			"old.fs", "--blobs", "old"}, io.Discard, io.Discard))
		restoretest.RequireBlobs(t, "old.fs", "old")
		host, err := os.Hostname()
		require.NoError(t, err)
		require.Contains(t, during, "reader "+host)
		after, _ := p.run(0, prune...)
		require.Contains(t, after, " all ")
	}
}

func TestALeaseAgesByTheTestClock(t *testing.T) {
	t.Chdir(t.TempDir())
	require.NoError(t, os.Mkdir("repo", 0o755))
	for n, now := range []string{"2024-03-01T10:00:00Z", "2024-03-01T11:00:00Z"} {
		t.Setenv("ZODBREPL_NOW", now)
		require.NoError(t, grow("Data.fs", n == 0, 1, 100, "", false))
		success(t, "backup", "-f", "Data.fs", "-r", "repo", "--full")
	}

	const chain = "2024-03-01-10-00-00"
	repo := backend.Dir("repo")
	require.NoError(t, catalog.NewArrival(repo, chain).Renew(hostContext(t)))
	lease := repository.NewLease(t.Context(), repo, repository.Increment{Stamp: chain})
	defer lease.Release()
	lease.Renew(hostContext(t))

	leasesAfterPrune := func(now string) []string {
		t.Setenv("ZODBREPL_NOW", now)
		success(t, "prune", "-r", "repo", "--keep-last", "1")
		leases, err := filepath.Glob("repo/readers/*")
		require.NoError(t, err)
		return leases
	}
	require.Len(t, leasesAfterPrune("2024-03-02T10:00:00Z"), 2)
	require.FileExists(t, "repo/"+chain+".fsz")
	require.Empty(t, leasesAfterPrune("2024-03-02T12:00:00Z"))
	require.NoFileExists(t, "repo/"+chain+".fsz")
}

func TestAKilledReaderRetainsItsChainForADay(t *testing.T) {
	for name, c := range map[string]struct {
		age   time.Duration
		stays bool
	}{
		"an hour ago":             {time.Hour, true},
		"two days ago":            {48 * time.Hour, false},
		"by a clock a year ahead": {-365 * 24 * time.Hour, false},
	} {
		for _, whole := range []bool{true, false} {
			t.Run(name, func(t *testing.T) {
				t.Chdir(t.TempDir())
				require.NoError(t, os.MkdirAll("repo/readers", 0o755))
				for n := range 2 {
					require.NoError(t, grow("Data.fs", n == 0, 1, 100, "", false))
					success(t, "backup", "-f", "Data.fs", "-r", "repo", "--full")
				}
				fulls, err := filepath.Glob("repo/*.fsz")
				require.NoError(t, err)
				left := "repo/readers/" + filepath.Base(fulls[0])[:len("2006-01-02-15-04-05")] + ".0123456789abcdef"
				at := time.Now().Add(-c.age)
				if whole {
					content := `{"host": "bms2", "renewed_at": "` + at.Format(time.RFC3339) + `"}`
					require.NoError(t, os.WriteFile(left, []byte(content), 0o644))
				} else {
					left += ".tmp"
					require.NoError(t, os.WriteFile(left, nil, 0o644))
					require.NoError(t, os.Chtimes(left, at, at))
				}
				success(t, "prune", "-r", "repo", "--keep-last", "1")
				for _, file := range []string{fulls[0], left} {
					_, err = os.Stat(file)
					require.Equal(t, c.stays, err == nil, file)
				}
			})
		}
	}
}
