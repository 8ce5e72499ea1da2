package main

import (
	"bytes"
	"io"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"zodbrepl/filestorage"
	"zodbrepl/internal/sys/crashpoint"
	"zodbrepl/restore/clientcache"
)

// emptyAfter requires that a Data.fs has the bytes of another one, and counts the transactions that follow them. Each
// must be empty.
func emptyAfter(t *testing.T, original, restored string) (count int) {
	t.Helper()
	want, err := os.ReadFile(original)
	require.NoError(t, err)
	got, err := os.ReadFile(restored)
	require.NoError(t, err)
	require.True(t, bytes.HasPrefix(got, want), "%s does not begin with %s", restored, original)

	file, closer, err := filestorage.Open(restored)
	require.NoError(t, err)
	defer closer.Close()
	for txn, err := range file.Transactions(int64(len(want))) {
		require.NoError(t, err)
		require.True(t, txn.IsEmpty())
		count++
	}
	return count
}

// requireRestored requires the result of init --restore.
func requireRestored(t *testing.T, original, restored string) {
	t.Helper()
	require.Equal(t, clientcache.DefaultQueueSize, emptyAfter(t, original, restored))
	require.False(t, clientcache.Pending(restored).Exists())
}

func TestARestoreDeposesNoMasterWithoutAPersonsWord(t *testing.T) {
	h := newHosts(t)
	h.init("a", 0, "--target TARGET --start")
	h.lose("a")
	const options = "--target TARGET --restore"
	stored := h.stored("")

	t.Setenv("ZODBREPL_NOW", time.Now().Add(400*24*time.Hour).UTC().Format(time.RFC3339))
	require.Regexp(t, `(?s)would depose the master a, which last wrote to a target at 20.* ago.*--old-master-off`,
		h.init("c", 3, options))
	require.NoFileExists(t, "c/Data.fs")
	require.Equal(t, stored, h.stored(""))

	t.Setenv("ZODBREPL_NOW", "")
	require.Regexp(t, `(?s)the master a last wrote to \S+ at 20.*this host is the master`,
		h.init("c", 0, options+" --old-master-off"))
	requireRestored(t, "a/Data.fs", "c/Data.fs")

	require.Contains(t, h.run(3, "backup --config a/etc/z.yaml"), "c was promoted")

	h.init("c", 0, options) // there is nobody to depose
	requireRestored(t, "a/Data.fs", "c/Data.fs")
}

func TestARestoreRefusesWhileCommitsArriveInAJournal(t *testing.T) {
	for _, target := range []string{"TARGET", "BUCKET"} {
		t.Run(target, func(t *testing.T) {
			h := newHosts(t)
			h.init("a", 0, "--target "+target+" --encrypt")
			h.copyKey()
			h.run(0, "backup --config a/etc/z.yaml")
			live := h.start("backup --live --config a/etc/z.yaml")
			defer h.stop(live)
			h.words["READ"] = h.words[target]
			commit := func(oid filestorage.OID) {
				h.upload(oid, "live")
				until(t, "the commit in the target", func() bool {
					return reviewed(t.Context(), strings.Fields(h.expand("zodbrepl recover -r READ --key copy.key "+
						"--at latest --no-blobs -o out/Data.fs")), io.Discard, io.Discard) == 0 &&
						same(t, "a/Data.fs", "out/Data.fs")
				})
			}
			commit(2)

			ctx := crashpoint.With(t.Context(), func(point string) {
				if point == "init: recovered" {
					commit(3)
				}
			})
			var out bytes.Buffer
			line := "zodbrepl init ONC --key copy.key --restore --old-master-off --target " + target
			require.Equal(t, 3, reviewed(ctx, strings.Fields(h.expand(line)), &out, &out), "%s", &out)
			require.Contains(t, out.String(), "the master a is still backing up")
		})
	}
}

// dieAtPoint runs init --restore on a host up to a crash point.
func (h *hosts) dieAtPoint(host, options, at string) {
	ctx := crashpoint.With(h.t.Context(), func(point string) {
		if point == at {
			panic(point)
		}
	})
	args := strings.Fields(h.expand("zodbrepl init ON" + strings.ToUpper(host) + " " + options))
	require.PanicsWithValue(h.t, at, func() { reviewed(ctx, args, io.Discard, io.Discard) })
}

func TestARestoreThatIsKilledStillEndsWithEmptyTransactions(t *testing.T) {
	const options = "--target TARGET --restore --old-master-off"
	tear := func(h *hosts, data string) {
		require.NoError(h.t, os.Truncate(data, int64(len(h.read(data))-1000)))
	}
	for name, c := range map[string]struct {
		host, point string
		then        func(h *hosts, data string)
	}{
		"on the master's own host, after the recovery": {host: "a", point: "init: recovered"},
		"on the master's own host, in a transaction":   {"a", "init: caches expired", tear},
		"on a new host, in a transaction":              {"c", "init: caches expired", tear},
		"on a new host, after the first backup":        {host: "c", point: "init: adopted"},
		"the old master has made a last backup": {"c", "init: caches expired", func(h *hosts, _ string) {
			h.upload(2, "second")
			h.run(0, "backup --config a/etc/z.yaml")
			h.write("out/Data.fs", string(h.read("a/Data.fs")))
		}},
	} {
		t.Run(name, func(t *testing.T) {
			h := newHosts(t)
			h.init("a", 0, "--target TARGET")
			h.run(0, "backup --config a/etc/z.yaml")
			h.write("out/Data.fs", string(h.read("a/Data.fs")))
			data := c.host + "/Data.fs"
			require.NoError(t, os.RemoveAll(data))

			h.dieAtPoint(c.host, options, c.point)
			if c.then != nil {
				c.then(h, data)
			}
			h.init(c.host, 0, options)
			requireRestored(t, "out/Data.fs", data)
			h.run(0, "recover -r TARGET --at latest --no-blobs -o out/shipped.fs")
			require.True(t, same(t, data, "out/shipped.fs"), "the first backup has them")
			if c.host != "a" {
				require.Contains(t, h.run(3, "backup --config a/etc/z.yaml"), "c was promoted")
			}
		})
	}
}

func TestARestoreTakesTheSizeOfTheQueueFromZEOConf(t *testing.T) {
	h := newHosts(t)
	h.run(0, "backup A -r repo --target TARGET")
	h.write("c/zeo.conf", "<zeo>\naddress 8100\ninvalidation-queue-size 250\n</zeo>\n"+string(h.read("c/zeo.conf")))
	require.NotContains(t, h.init("c", 0, "--target TARGET --restore --old-master-off"), ".zec")
	require.Equal(t, 250, emptyAfter(t, "a/Data.fs", "c/Data.fs"))
}

func TestARestoreBesideARunningServerAppendsNothingAndSaysSo(t *testing.T) {
	h := newHosts(t)
	h.run(0, "backup A -r repo --target TARGET")
	h.run(0, "recover -r TARGET --at latest -o c/Data.fs --blobs c/blobs")
	serverRuns(t, "c/Data.fs")
	require.Contains(t, h.init("c", 0, "--target TARGET --restore --old-master-off"), "*.zec")
	require.True(t, same(t, "a/Data.fs", "c/Data.fs"))
}
