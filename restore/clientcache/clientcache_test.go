package clientcache

import (
	"context"
	"os"
	"path/filepath"
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"zodbrepl/filestorage"
	"zodbrepl/fixtures"
	"zodbrepl/internal/sys/clock"
	"zodbrepl/internal/sys/crashpoint"
)

var now = time.Date(2040, 5, 6, 7, 8, 0, 0, time.UTC)

func at(t time.Time) context.Context { return clock.With(context.Background(), clock.Stopped(t)) }

// newData returns the path and the size of a Data.fs in a project's directory var.
func newData(t *testing.T) (string, int64) {
	data := filepath.Join(t.TempDir(), "site", "var", "filestorage", "Data.fs")
	require.NoError(t, os.MkdirAll(filepath.Dir(data), 0o700))
	require.NoError(t, os.WriteFile(data, fixtures.Plain(), 0o600))
	return data, int64(len(fixtures.Plain()))
}

// appended returns the tids after a position. The file must be sound, and have only empty transactions there.
func appended(t *testing.T, data string, from int64) (tids []filestorage.TID) {
	file, closer, err := filestorage.Open(data)
	require.NoError(t, err)
	defer closer.Close()
	end, err := file.Committed(t.Context(), filestorage.MagicSize)
	require.NoError(t, err)
	require.Equal(t, filestorage.TailClean, end.Tail)
	for txn, err := range file.Transactions(from) {
		require.NoError(t, err)
		_, description, _, err := txn.Meta()
		require.NoError(t, err)
		require.True(t, txn.IsEmpty())
		require.Equal(t, Description, string(description))
		tids = append(tids, txn.TID)
	}
	require.IsIncreasing(t, tids)
	return tids
}

func TestTheEmptyTransactionsAreLaterThanEachLostOne(t *testing.T) {
	tid := func(d time.Duration) filestorage.TID { return filestorage.TIDFromTime(now.Add(d)) }
	for name, c := range map[string]struct{ lost, first filestorage.TID }{
		"none is known":              {0, tid(0)},
		"it is past":                 {tid(-time.Minute), tid(0)},
		"the old master is ahead":    {tid(time.Minute), tid(time.Minute) + 1},
		"its clock was out by years": {tid(20_000 * time.Hour), tid(0)},
	} {
		t.Run(name, func(t *testing.T) {
			data, size := newData(t)
			require.NoError(t, Expire(at(now), data, Options{From: size, Lost: c.lost, Count: 100}))
			tids := appended(t, data, size)
			require.Len(t, tids, 100)
			require.Equal(t, c.first, tids[0])
		})
	}
}

func TestAnInterruptedExpiryIsFinishedAndNotRepeated(t *testing.T) {
	for _, point := range []string{"expiring", "expired"} {
		t.Run(point, func(t *testing.T) {
			data, size := newData(t)
			o := Options{From: size, Count: 101} // half of them ends inside a transaction
			require.False(t, HasOnlyEmptyEnd(t.Context(), data, size))
			ctx := crashpoint.With(at(now), func(reached string) {
				if reached == point {
					panic(point)
				}
			})
			require.PanicsWithValue(t, point, func() { _ = Expire(ctx, data, o) })
			require.True(t, HasOnlyEmptyEnd(t.Context(), data, size))
			require.False(t, HasOnlyEmptyEnd(t.Context(), data, filestorage.MagicSize))

			for range 2 {
				require.NoError(t, Expire(at(now.Add(-time.Hour)), data, o)) // the clock has gone back
				require.Len(t, appended(t, data, size), 101)
				_, root := lastRoot(t, data)
				require.NotEmpty(t, root)
			}
		})
	}
}

func TestThoseOfAnEarlierExpiryDoNotCount(t *testing.T) {
	data, size := newData(t)
	require.NoError(t, Expire(at(now), data, Options{From: size, Count: 100}))
	fi, err := os.Stat(data)
	require.NoError(t, err)
	require.NoError(t, Expire(at(now.Add(time.Hour)), data, Options{From: fi.Size(), Count: 100}))
	require.Len(t, appended(t, data, size), 200)
}

func TestTheQueueSizeIsThatOfTheSite(t *testing.T) {
	for name, c := range map[string]struct {
		file, path, zeo string
		setting, want   int
		obstacle        string
	}{
		"ZEO's default":       {file: "etc", want: 100},
		"a smaller queue":     {file: "etc", zeo: "invalidation-queue-size 5", want: 100},
		"a buildout":          {file: "parts/zeo/etc", zeo: "invalidation-queue-size 1000", want: 1000},
		"a relative path":     {file: "etc", path: "var/Data.fs", zeo: "invalidation-queue-size 300", want: 300},
		"another database":    {file: "etc", path: "/nowhere/Data.fs", zeo: "invalidation-queue-size 300", want: 100},
		"a file out of sight": {file: "other", zeo: "invalidation-queue-size 300", setting: 300, want: 300},
		"invalidation-age":    {file: "etc", zeo: "invalidation-age 3600", want: 100, obstacle: "invalidation-age"},
	} {
		t.Run(name, func(t *testing.T) {
			data, _ := newData(t)
			if c.path == "" {
				c.path = data
			}
			writeConf(t, filepath.Join(data, "../../..", c.file), c.zeo, c.path)

			require.Equal(t, c.want, QueueSize(data, c.setting))
			if c.obstacle == "" {
				require.NoError(t, Obstacle(data, c.setting))
			} else {
				require.ErrorContains(t, Obstacle(data, c.setting), c.obstacle)
			}
		})
	}
}

func writeConf(t *testing.T, dir, zeo, data string) string {
	require.NoError(t, os.MkdirAll(dir, 0o700))
	file := filepath.Join(dir, "zeo.conf")
	text := "<zeo>\naddress 8100\n" + zeo + "\n</zeo>\n<filestorage 1>\npath " + data + "\n</filestorage>\n"
	require.NoError(t, os.WriteFile(file, []byte(text), 0o600))
	return file
}

func TestALargerQueueOfTheRunningServerNeedsTheSetting(t *testing.T) {
	data, _ := newData(t)
	conf := writeConf(t, t.TempDir(), "invalidation-queue-size 500", data)
	input, keepsOpen, err := os.Pipe()
	require.NoError(t, err)
	server, err := os.StartProcess("/bin/sh", []string{"sh", "-c", "read line", "runzeo", "-C", conf},
		&os.ProcAttr{Files: []*os.File{input}})
	require.NoError(t, err)
	defer func() {
		input.Close()
		keepsOpen.Close()
		_, _ = server.Wait()
	}()
	require.NoError(t, os.WriteFile(data+".lock", []byte(" "+strconv.Itoa(server.Pid)+"\n"), 0o600))

	require.Eventually(t, func() bool { return Obstacle(data, 0) != nil }, time.Minute, time.Millisecond)
	require.ErrorContains(t, Obstacle(data, 499), "invalidation-queue-size 500")
	require.NoError(t, Obstacle(data, 500))
}
