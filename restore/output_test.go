package restore_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"strconv"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"zodbrepl/filestorage"
	"zodbrepl/incremental"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/catalog"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/sys/crashpoint"
	"zodbrepl/internal/sys/durable"
	"zodbrepl/restore"
	"zodbrepl/restore/node"
	"zodbrepl/restore/restoretest"
)

// recovery of three increments, to an output that is something else or an earlier recovery.
type recoveries struct {
	*restoretest.Vault
	all []moment
	out string
}

func newRecoveries(t *testing.T) *recoveries {
	v := restoretest.NewVault(t)
	for range 3 {
		v.Commit(3)
		v.Backup()
	}
	return &recoveries{v, moments(t, v.Bytes()), filepath.Join(t.TempDir(), "Data.fs")}
}

func (r *recoveries) recover(change ...func(*restore.RecoverOptions)) (restore.RecoverResult, error) {
	return r.recoverIn(r.T.Context(), change...)
}

func (r *recoveries) recoverIn(
	ctx context.Context,
	change ...func(*restore.RecoverOptions),
) (restore.RecoverResult, error) {
	o := restore.RecoverOptions{Source: r.Repo, Output: r.out}
	for _, c := range change {
		c(&o)
	}
	return restore.Recover(ctx, o)
}

// before makes the output what it is before the recovery that is tested: how are "none", "other" and "earlier".
func (r *recoveries) before(how string) map[string]string {
	r.T.Helper()
	for _, ext := range []string{"", ".index", durable.TempSuffix, ".index" + durable.TempSuffix} {
		require.NoError(r.T, durable.Remove(r.out+ext))
	}
	switch how {
	case "other":
		require.NoError(r.T, os.WriteFile(r.out, []byte("FS30, another database"), 0o640))
		require.NoError(r.T, os.WriteFile(r.out+".index", []byte("its index"), 0o640))
	case "earlier": // in the middle of the second increment
		_, err := r.recover(func(o *restore.RecoverOptions) { o.At = catalog.MomentAt(r.all[4].tid) })
		require.NoError(r.T, err)
	}
	return restoretest.Tree(r.T, filepath.Dir(r.out))
}

// whole requires that the output is now the newest state.
func (r *recoveries) whole() {
	r.T.Helper()
	restoretest.RequireSame(r.T, r.all[len(r.all)-1].raw, restoretest.Read(r.T, r.out))
	requireIndexed(r.T, r.out)
	requireClean(r.T, r.out)
}

// requireUnchanged allows for the lock file, which is never removed.
func requireUnchanged(t *testing.T, before map[string]string, dir string) {
	t.Helper()
	after := restoretest.Tree(t, dir)
	for name := range before {
		if filepath.Ext(name) == ".lock" {
			delete(before, name)
		}
	}
	for name := range after {
		if filepath.Ext(name) == ".lock" {
			delete(after, name)
		}
	}
	require.Equal(t, before, after)
}

var outputs = []string{"none", "other", "earlier"}

func TestTheOutputIsReplacedOrAppendedTo(t *testing.T) {
	r := newRecoveries(t)
	size := func(i int) int64 { return int64(len(r.all[i].raw)) }
	for _, c := range []struct {
		name, before string
		at, appended int64
	}{
		{"a new one is made", "none", 8, 0},
		{"another file is replaced", "other", 8, 0},
		{"an earlier recovery is appended to", "earlier", 8, size(8) - size(4)},
		{"an earlier recovery is appended to up to a moment in the same increment", "earlier", 5, size(5) - size(4)},
		{"an earlier recovery up to the same moment gets nothing", "earlier", 4, 0},
		{"an earlier recovery that is longer than wanted is made anew", "earlier", 3, 0},
	} {
		t.Run(c.name, func(t *testing.T) {
			r.T = t
			r.before(c.before)
			var inode uint64
			if fi, err := os.Stat(r.out); err == nil {
				inode = fi.Sys().(*syscall.Stat_t).Ino
			}
			res, err := r.recover(func(o *restore.RecoverOptions) { o.At = catalog.MomentAt(r.all[c.at].tid) })
			require.NoError(t, err)
			require.Equal(t, c.appended, res.Appended)
			require.Equal(t, size(int(c.at)), res.Size)
			restoretest.RequireSame(t, r.all[c.at].raw, restoretest.Read(t, r.out))
			requireIndexed(t, r.out)
			requireClean(t, r.out)
			fi, err := os.Stat(r.out)
			require.NoError(t, err)
			if c.before == "earlier" && c.at >= 4 {
				require.Equal(t, inode, fi.Sys().(*syscall.Stat_t).Ino, "it was written anew")
			}
			if c.before == "other" {
				require.Equal(t, os.FileMode(0o640), fi.Mode().Perm(), "the mode of the file that it replaces")
			}
		})
	}
}

func TestAnEarlierRecoveryThatWasChangedIsMadeAnew(t *testing.T) {
	r := newRecoveries(t)
	for _, at := range []int{0, len(r.all[0].raw) - 9, len(r.all[1].raw) + 20, len(r.all[4].raw) - 1} {
		r.before("earlier")
		b := restoretest.Read(t, r.out)
		b[at] ^= 1
		require.NoError(t, os.WriteFile(r.out, b, 0o644))
		res, err := r.recover(func(o *restore.RecoverOptions) { o.Discard = at == 0 }) // what begins so is no Data.fs
		require.NoError(t, err)
		require.Zero(t, res.Appended)
		r.whole()
	}
	// Cut in the middle of a transaction it is still a beginning.
	r.before("earlier")
	require.NoError(t, os.Truncate(r.out, int64(len(r.all[4].raw)-7)))
	res, err := r.recover()
	require.NoError(t, err)
	require.EqualValues(t, len(r.all[8].raw)-len(r.all[4].raw)+7, res.Appended)
	r.whole()
}

// TestWeakness_ARecoveryThatFailsLeavesTheOldFile: repozo deletes the output before it has read anything.
func TestWeakness_ARecoveryThatFailsLeavesTheOldFile(t *testing.T) {
	r := newRecoveries(t)
	failure := errors.New("read error")
	for _, how := range outputs {
		for i, inc := range r.Increments() {
			if how == "earlier" && i == 0 { // the output has it
				continue
			}
			size := inc.Entry.Data.StoredSize
			for _, after := range []int64{0, 1, size / 2, size - 1} {
				t.Run(fmt.Sprintf("output %s, increment %d fails after %d bytes", how, i, after), func(t *testing.T) {
					r.T = t
					before := r.before(how)
					_, err := r.recover(func(o *restore.RecoverOptions) {
						o.Source = &flaky{Dir: r.Repo, file: inc.File, after: after, from: 1, err: failure}
					})
					require.ErrorIs(t, err, failure)
					requireUnchanged(t, before, filepath.Dir(r.out))
				})
			}
		}
		r.T = t
		_, err := r.recover()
		require.NoError(t, err)
		r.whole()
	}
}

// The increments are read once to verify and compare, and again to append: what fails then is withdrawn.
func TestAnAppendThatFailsIsTakenBack(t *testing.T) {
	r := newRecoveries(t)
	failure := errors.New("read error")
	for i, inc := range r.Increments()[1:] {
		size := inc.Entry.Data.StoredSize
		for _, after := range []int64{0, size / 2, size - 1} {
			before := r.before("earlier")
			withoutSpace := crashpoint.WithWrapper(t.Context(), func(f *os.File) *os.File { f.Close(); return f })
			_, err := restore.Recover(withoutSpace, restore.RecoverOptions{Output: r.out,
				Source: &flaky{Dir: r.Repo, file: inc.File, after: after, from: 2, err: failure}})
			require.ErrorIs(t, err, failure, "increment %d", i)
			requireUnchanged(t, before, filepath.Dir(r.out))
		}
	}
	_, err := r.recover()
	require.NoError(t, err)
	r.whole()
}

// TestWeakness_ATruncatedGzipIsAClearError, and so is any other damage; nothing is changed by it.
func TestWeakness_ATruncatedGzipIsAClearError(t *testing.T) {
	for _, c := range []struct {
		name   string
		damage func(b []byte) []byte
		codec  string
	}{
		{"a gzip that was cut", func(b []byte) []byte { return b[:len(b)-9] }, "gzip"},
		{"a gzip that was cut to its header", func(b []byte) []byte { return b[:10] }, "gzip"},
		{"a gzip that was emptied", func([]byte) []byte { return nil }, "gzip"},
		{"a gzip with a flipped bit", func(b []byte) []byte { b[len(b)/2] ^= 4; return b }, "gzip"},
		{"a gzip with a flipped bit in its check sum", func(b []byte) []byte { b[len(b)-6] ^= 4; return b }, "gzip"},
		{"a gzip with something behind it", func(b []byte) []byte { return append(b, "more"...) }, "gzip"},
		{"a plain file that was cut", func(b []byte) []byte { return b[:len(b)-9] }, "none"},
		{"a plain file with a flipped bit in the data", func(b []byte) []byte { b[len(b)-20] ^= 4; return b }, "none"},
		{"a plain file with a flipped bit in a header", func(b []byte) []byte { b[4+16+1] ^= 4; return b }, "none"},
		{"a zstd that was cut", func(b []byte) []byte { return b[:len(b)-9] }, "zstd"},
		{"a zstd that was cut before its table", func(b []byte) []byte { return b[:len(b)-25] }, "zstd"},
		{"a zstd with a flipped bit", func(b []byte) []byte { b[len(b)/2] ^= 4; return b }, "zstd"},
		{"a zstd with a flipped bit in its table", func(b []byte) []byte { b[len(b)-12] ^= 4; return b }, "zstd"},
		{"a zstd with something behind it", func(b []byte) []byte { return append(b, "more"...) }, "zstd"},
		{"a plain file that is longer", func(b []byte) []byte { return append(b, 0) }, "none"},
	} {
		t.Run(c.name, func(t *testing.T) {
			v := restoretest.NewVault(t)
			codec := func(o *incremental.BackupOptions) { o.Codec = c.codec }
			for range 3 {
				v.Commit(3)
				v.Backup(codec)
			}
			r := &recoveries{v, moments(t, v.Bytes()), filepath.Join(t.TempDir(), "Data.fs")}
			for row, inc := range r.Increments() {
				path := r.Repo.Path(inc.File)
				good := restoretest.Read(t, path)
				for _, how := range restoretest.Sample(outputs, 3, row) {
					before := r.before(how)
					require.NoError(t, os.WriteFile(path, c.damage(append([]byte{}, good...)), 0o644))
					_, err := r.recover()
					require.NoError(t, os.WriteFile(path, good, 0o644))
					if how == "earlier" && row == 0 { // the output has that increment, so it is not fetched
						require.NoError(t, err)
						r.whole()
						continue
					}
					require.ErrorIs(t, err, fault.Corrupt)
					require.ErrorContains(t, err, inc.File)
					require.NotEmpty(t, fault.Next(err))
					requireUnchanged(t, before, filepath.Dir(r.out))
				}
			}
		})
	}
}

func TestAnEntryThatLiesIsFoundOut(t *testing.T) {
	for name, lie := range map[string]func(d *history.Data){
		"about the first transaction":         func(d *history.Data) { d.FirstTID-- },
		"about the last transaction":          func(d *history.Data) { d.LastTID-- },
		"about the number of transactions":    func(d *history.Data) { d.Transactions++ },
		"about a pack":                        func(d *history.Data) { d.PackedTo = d.FirstTID },
		"about the raw bytes":                 func(d *history.Data) { d.RawTreeSHA256[0]++ },
		"about the size of the stored file":   func(d *history.Data) { d.StoredSize++ },
		"about the position where it is done": func(d *history.Data) { d.Position++ },
	} {
		t.Run(name, func(t *testing.T) {
			r := newRecoveries(t)
			before := r.before("earlier")
			e := r.Increments()[2].Entry
			lie(e.Data)
			doc, err := e.Encode()
			require.NoError(t, err)
			require.NoError(t, os.WriteFile(r.Repo.Path(e.Name.Path()), doc, 0o644))
			_, err = r.recover()
			require.ErrorIs(t, err, fault.Corrupt)
			requireUnchanged(t, before, filepath.Dir(r.out))
		})
	}
}

// A crash between any two steps leaves the old output or the new one, whole, never with the other's index; and the
// next recovery completes it.
func TestARecoveryThatCrashesLeavesTheOldOutputOrTheNew(t *testing.T) {
	r := newRecoveries(t)
	for _, c := range []struct {
		point, before string
		isNew         bool
	}{
		{"built", "none", false}, {"built", "other", false},
		{"unindexed", "none", false}, {"unindexed", "other", false},
		{"renamed", "none", true}, {"renamed", "other", true},
		{"extended", "earlier", true},
	} {
		t.Run(fmt.Sprintf("at %q with output %s", c.point, c.before), func(t *testing.T) {
			r.T = t
			r.before(c.before)
			old, _ := os.ReadFile(r.out)
			oldIndex, _ := os.ReadFile(r.out + ".index")
			reached := false
			func() {
				defer func() { require.Equal(t, "crash", recover()) }()
				r.recoverIn(crashpoint.With(t.Context(), func(point string) {
					if point == c.point {
						reached = true
						panic("crash")
					}
				}))
			}()
			require.True(t, reached)
			got, err := os.ReadFile(r.out)
			index, ierr := os.ReadFile(r.out + ".index")
			if c.isNew {
				require.NoError(t, err)
				restoretest.RequireSame(t, r.all[8].raw, got)
			} else {
				require.Equal(t, string(old), string(got))
				require.Equal(t, c.before != "none", err == nil)
			}
			switch {
			case c.before == "other" && c.point == "built":
				require.Equal(t, string(oldIndex), string(index))
			case c.point == "extended": // an older index of the same file
				require.Equal(t, oldIndex, index)
				f, closer, err := filestorage.Open(r.out)
				require.NoError(t, err)
				defer closer.Close()
				_, pos, err := f.LoadIndex(r.out + ".index")
				require.NoError(t, err)
				require.EqualValues(t, len(r.all[4].raw), pos)
			default:
				require.ErrorIs(t, ierr, os.ErrNotExist)
			}
			_, err = r.recover()
			require.NoError(t, err)
			r.whole()
		})
	}
}

func TestOutputsThatAreRefused(t *testing.T) {
	r := newRecoveries(t)
	for _, c := range []struct {
		name string
		make func(t *testing.T, dir string) (output string)
		kind error
		says string
	}{
		{"one that a server has locked", func(t *testing.T, dir string) string {
			lock, err := filestorage.AcquireLock(filepath.Join(dir, "Data.fs"))
			require.NoError(t, err)
			t.Cleanup(func() { lock.Release() })
			return filepath.Join(dir, "Data.fs")
		}, fault.Busy, fmt.Sprint("process ", os.Getpid())},
		{"a directory", func(t *testing.T, dir string) string { return dir }, nil, "not a regular file"},
		{"a symbolic link", func(t *testing.T, dir string) string {
			require.NoError(t, os.WriteFile(filepath.Join(dir, "real"), []byte("real"), 0o644))
			require.NoError(t, os.Symlink("real", filepath.Join(dir, "Data.fs")))
			return filepath.Join(dir, "Data.fs")
		}, nil, "a symbolic link to real"},
		{"one in the repository itself", func(t *testing.T, dir string) string { return r.Repo.Path("Data.fs") },
			fault.Usage, "repository itself"},
		{"one in a directory that is missing", func(t *testing.T, dir string) string {
			return filepath.Join(dir, "x",
				"Data.fs")
		}, nil, "no such file"},
		{"a standby", func(t *testing.T, dir string) string {
			r.writeState(filepath.Join(dir, "Data.fs"), node.Standby)
			return filepath.Join(dir, "Data.fs")
		}, fault.Refused, "is a standby"},
		{"one whose temporary name is a directory", func(t *testing.T, dir string) string {
			require.NoError(t, os.Mkdir(filepath.Join(dir, "Data.fs.tmp"), 0o755))
			return filepath.Join(dir, "Data.fs")
		}, nil, "is a directory"},
		{"one whose temporary name is a symbolic link", func(t *testing.T, dir string) string {
			require.NoError(t, os.WriteFile(filepath.Join(dir, "real"), []byte("real"), 0o644))
			require.NoError(t, os.Symlink("real", filepath.Join(dir, "Data.fs.tmp")))
			return filepath.Join(dir, "Data.fs")
		}, nil, "symbolic links"},
	} {
		t.Run(c.name, func(t *testing.T) {
			dir := t.TempDir()
			r.T = t
			r.out = c.make(t, dir)
			before, repo := restoretest.Tree(t, dir), restoretest.Tree(t, string(r.Repo))
			_, err := r.recover()
			require.ErrorContains(t, err, c.says)
			if c.kind != nil {
				require.ErrorIs(t, err, c.kind)
				require.NotEmpty(t, fault.Next(err))
			}
			require.NotEmpty(t, fault.Kept(err))
			requireUnchanged(t, before, dir)
			require.Equal(t, repo, restoretest.Tree(t, string(r.Repo)))
		})
	}
}

// writeState gives a Data.fs the state of a node that has the first increment.
func (r *recoveries) writeState(data string, role node.Role) {
	r.T.Helper()
	first := r.Increments()[0]
	zeros, err := repository.ReadLog(r.Repo).Zeros(r.T.Context(), first.Entry.Ref())
	require.NoError(r.T, err)
	st := node.State{Lineage: first.Entry.Lineage, Role: role, Zeros: zeros,
		Applied: node.Applied{Boundary: first.Boundary(), Time: time.Now()}}
	require.NoError(r.T, st.Identify(context.Background(), data))
	require.NoError(r.T, st.Write(data))
}

func TestAPromotedNodesDataFsMayBeRecoveredOver(t *testing.T) {
	r := newRecoveries(t)
	r.before("other")
	r.writeState(r.out, node.Promoted)
	_, err := r.recover()
	require.NoError(t, err)
	restoretest.RequireSame(t, r.all[8].raw, restoretest.Read(t, r.out))
}

const limitEnv = "ZODBREPL_TEST_FILE_SIZE_LIMIT"

// TestFullDiskChild is the process that recovers with a limit on the size of a file; alone it does nothing.
func TestFullDiskChild(t *testing.T) {
	limit, err := strconv.ParseUint(os.Getenv(limitEnv), 10, 64)
	if err != nil {
		t.Skip("a part of TestAFullDiskLeavesTheOldFile")
	}
	signal.Ignore(syscall.SIGXFSZ)
	require.NoError(t, syscall.Setrlimit(syscall.RLIMIT_FSIZE, &syscall.Rlimit{Cur: limit, Max: limit}))
	_, err = restore.Recover(
		t.Context(),
		restore.RecoverOptions{Source: backend.Dir(os.Getenv("REPO")), Output: os.Getenv("OUT")},
	)
	fmt.Println("recovery:", err, "next:", fault.Next(err))
}

func TestAFullDiskLeavesTheOldFile(t *testing.T) {
	r := newRecoveries(t)
	for _, how := range outputs {
		for _, limit := range []int{64, len(r.all[4].raw) + 1, len(r.all[8].raw) - 1} {
			before := r.before(how)
			cmd := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^TestFullDiskChild$", "-test.v")
			cmd.Env = append(os.Environ(), fmt.Sprintf("%s=%d", limitEnv, limit), "REPO="+string(r.Repo), "OUT="+r.out)
			out, err := cmd.CombinedOutput()
			require.NoError(t, err, "%s", out)
			require.Contains(t, string(out), "file too large")
			require.Contains(t, string(out), "next: check the disk")
			requireUnchanged(t, before, filepath.Dir(r.out))
		}
	}
	_, err := r.recover()
	require.NoError(t, err)
	r.whole()
}
