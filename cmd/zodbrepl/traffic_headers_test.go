package main

import (
	"io"
	"path"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/filestorage"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/catalog"
	"zodbrepl/internal/streams"
	"zodbrepl/internal/testing/s3test"
	"zodbrepl/internal/testing/sshtest"
	"zodbrepl/internal/testing/testkit"
	"zodbrepl/transport"
)

// countedTargets are the remote kinds of storage. Each returns its URL, and how many bytes it has been asked for.
var countedTargets = map[string]func(*testing.T) (url string, requested func() int64){
	"bucket": func(t *testing.T) (string, func() int64) {
		store := s3test.StartMemory(t)
		return store.URL("site"), func() (n int64) {
			store.With(func(c *s3test.Contents) { n = c.Downloaded })
			return n
		}
	},
	"sftp": func(t *testing.T) (string, func() int64) {
		dir := t.TempDir()
		server, home := sshtest.Start(t, sshtest.Options{Dir: dir}), sshtest.NewHome(t)
		home.Trust(server)
		home.AddKey("id_ed25519", server.Key)
		var requested atomic.Int64
		server.SetRule(func(r sshtest.Request) (pass sshtest.Verdict) {
			if r.Op == "read" {
				requested.Add(int64(r.Length))
			}
			return pass
		})
		return server.URL(dir), requested.Load
	},
}

func TestReadingAHeaderRequestsOnlyTheHeader(t *testing.T) {
	const fileSize, little = 400_000, 100_000
	for kind, start := range countedTargets {
		for _, key := range []string{"", "keys/recovery.key", "keys/writer.key"} {
			t.Run(kind+" "+path.Base(key), func(t *testing.T) {
				s := newOffsite(t, "directory")
				url, requested := start(t)
				options := " --key none"
				if key != "" {
					url = transport.WithKey(url, key)
					options = ""
				}
				s.configure("targets: ['" + url + "']")
				s.run(0, "backup"+options)
				(&packing{offsite: s}).commit(s.data, 1, fileSize, false)
				for oid := range filestorage.OID(3) {
					s.upload(2+oid, string(testkit.Noise(fileSize)))
				}
				s.run(0, "backup"+options)
				cost := func(do func()) int64 {
					before := requested()
					do()
					return requested() - before
				}

				if strings.Contains(key, "writer") {
					require.Less(t, cost(func() { s.run(0, "verify --max-download 1MiB") }), int64(little))
					require.Less(t, cost(func() { s.run(0, "verify --quick -r "+url) }), int64(little))
					return
				}

				place, err := transport.Open(url, transport.Options{})
				require.NoError(t, err)
				defer place.Close()
				deltas, _ := filepath.Glob("repo/*.deltafsz")
				delta := path.Base(deltas[0])
				whole, err := backend.ReadSmall(t.Context(), place, delta, 2*fileSize)
				require.NoError(t, err)
				require.Greater(t, len(whole), 3*little)
				require.Less(t, cost(func() { require.NoError(t, streams.TryOpen(t.Context(), place, delta)) }),
					int64(1000))
				require.Less(t, cost(func() {
					_, err := catalog.IsPatch(t.Context(), place, delta)
					require.NoError(t, err)
				}), int64(little))

				for _, expected := range []int{0, 10, len(whole) - 1, len(whole), 2 * len(whole)} {
					f, err := streams.OpenBeginning(t.Context(), place, delta, int64(expected))
					require.NoError(t, err)
					got, err := io.ReadAll(f)
					require.NoError(t, err)
					require.NoError(t, f.Close())
					require.True(t, string(whole) == string(got), "a reader goes beyond the %d bytes", expected)
				}
			})
		}
	}
}
