package backend

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"zodbrepl/internal/fault"
	"zodbrepl/internal/sys/crashpoint"
	"zodbrepl/internal/sys/kernel"
	"zodbrepl/internal/testing/testkit"
)

const entryName = "log/00001-0000000042"

func withLink(ctx context.Context, f linking) context.Context {
	return crashpoint.WithWrapper(ctx, func(linking) linking { return f })
}

func withMove(ctx context.Context, f moving) context.Context {
	return crashpoint.WithWrapper(ctx, func(moving) moving { return f })
}

func linkFails(err error) linking { return func(int, string, int, string) error { return err } }
func moveFails(err error) moving  { return func(int, string, int, string) error { return err } }

// below returns the content of all files below a directory, by their paths.
func below(t *testing.T, dir Dir) map[string]string {
	t.Helper()
	all := make(map[string]string)
	require.NoError(t, filepath.WalkDir(string(dir), func(path string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() {
			return err
		}
		b, err := os.ReadFile(path)
		rel, _ := filepath.Rel(string(dir), path)
		all[rel] = string(b)
		return err
	}))
	return all
}

func TestCreateWithoutHardLinksRenames(t *testing.T) {
	for _, without := range noLinks {
		d := Dir(t.TempDir())
		ctx := withLink(t.Context(), linkFails(without))
		require.NoError(t, d.Create(ctx, entryName, []byte("ours")))
		require.NoError(t, d.Create(ctx, entryName, []byte("ours")))
		require.ErrorIs(t, d.Create(ctx, entryName, []byte("theirs")), ErrExists)
		require.Equal(t, map[string]string{entryName: "ours"}, below(t, d))
		require.NoError(t, ProveExclusive(ctx, d))
		require.Equal(t, map[string]string{entryName: "ours"}, below(t, d))
	}
}

func TestCreateRefusesAFileSystemThatCannotDoItExclusively(t *testing.T) {
	for _, without := range []error{unix.EINVAL, unix.ENOSYS, unix.ENOTSUP} {
		d := Dir(t.TempDir())
		ctx := withMove(withLink(t.Context(), linkFails(unix.EPERM)), moveFails(without))
		for _, err := range []error{d.Create(ctx, entryName, []byte("ours")), ProveExclusive(ctx, d)} {
			require.ErrorIs(t, err, ErrNotExclusive)
			require.ErrorIs(t, err, without)
			require.ErrorContains(t, err, d.String())
			require.NotEmpty(t, fault.Next(err))
			require.NotErrorIs(t, err, ErrUnknown)
			require.NotErrorIs(t, err, ErrExists)
		}
		require.Empty(t, below(t, d))
	}
}

// The file system answers otherwise than it has done. Whatever it says, the bytes decide.
func TestTheBytesDecideWhenTheFileSystemAnswersWrongly(t *testing.T) {
	link := func(dir int, from string, into int, to string) { _ = linkat(dir, from, into, to) }
	for _, c := range []struct {
		name string
		link linking
		is   error // nil: it succeeds
		left string
	}{
		{"a repeated request answers that the name exists", func(dir int, from string, into int, to string) error {
			link(dir, from, into, to)
			return linkat(dir, from, into, to)
		}, nil, "ours"},
		{"a time-out after the link was made", func(dir int, from string, into int, to string) error {
			link(dir, from, into, to)
			return unix.ETIMEDOUT
		}, nil, "ours"},
		{"an I/O error after another was faster", func(dir int, from string, into int, to string) error {
			_ = unix.Unlinkat(dir, from, 0)
			f, _ := os.Create(fmt.Sprintf("/proc/self/fd/%d/%s", into, to))
			_, _ = f.WriteString("theirs")
			f.Close()
			return unix.EIO
		}, ErrExists, "theirs"},
		{"a time-out before the link was made", linkFails(unix.ETIMEDOUT), unix.ETIMEDOUT, ""},
		{"the disk is full", linkFails(unix.ENOSPC), unix.ENOSPC, ""},
		{"it may not be written", linkFails(unix.EROFS), unix.EROFS, ""},
	} {
		t.Run(c.name, func(t *testing.T) {
			d := Dir(t.TempDir())
			err := d.Create(withLink(t.Context(), c.link), entryName, []byte("ours"))
			if c.is == nil {
				require.NoError(t, err)
			} else {
				require.ErrorIs(t, err, c.is)
				require.NotErrorIs(t, err, ErrUnknown)
			}
			want := map[string]string{entryName: c.left}
			if c.left == "" {
				want = map[string]string{}
			}
			require.Equal(t, want, below(t, d))
		})
	}
}

func TestTheBytesDecideWhenARenameIsRepeated(t *testing.T) {
	d := Dir(t.TempDir())
	ctx := withLink(t.Context(), linkFails(unix.EPERM))
	ctx = withMove(ctx, func(dir int, from string, into int, to string) error {
		if err := kernel.RenameNew(dir, from, into, to); err != nil {
			return err
		}
		return kernel.RenameNew(dir, from, into, to)
	})
	require.NoError(t, d.Create(ctx, entryName, []byte("ours")))
	require.ErrorIs(t, d.Create(ctx, entryName, []byte("theirs")), ErrExists)
	require.Equal(t, map[string]string{entryName: "ours"}, below(t, d))
}

// After a time-out the server may still carry out the request, when nobody waits for it. It finds no file then.
func TestALinkThatIsMadeTooLateFindsNothing(t *testing.T) {
	d := Dir(t.TempDir())
	var late func() error
	err := d.Create(withLink(t.Context(), func(dir int, from string, into int, to string) error {
		late = func() error { return os.Link(d.Path("log/"+from), d.Path("log/"+to)) }
		return unix.ETIMEDOUT
	}), entryName, []byte("ours"))
	require.ErrorIs(t, err, unix.ETIMEDOUT)
	require.ErrorIs(t, late(), fs.ErrNotExist)
	require.Empty(t, below(t, d))
}

func TestAnOutcomeThatCannotBeFoundOutIsUnknown(t *testing.T) {
	d := Dir(t.TempDir())
	for _, cause := range []error{unix.EEXIST, unix.ETIMEDOUT, unix.EIO} {
		for _, made := range []bool{false, true} {
			err := d.Create(withLink(t.Context(), func(dir int, from string, into int, to string) error {
				if made {
					_ = linkat(dir, from, into, to)
				}
				// From here on the directory answers with errors, as a mount whose server is gone.
				null, err := os.Open(os.DevNull)
				require.NoError(t, err)
				defer null.Close()
				require.NoError(t, unix.Dup3(int(null.Fd()), dir, unix.O_CLOEXEC))
				return cause
			}), entryName, []byte("ours"))
			require.ErrorIs(t, err, ErrUnknown)
			require.NotErrorIs(t, err, ErrExists)
			require.NotErrorIs(t, err, fs.ErrExist)
			require.ErrorContains(t, err, cause.Error())
			require.NoError(t, os.RemoveAll(d.Path("log")))
		}
	}
	c := Creation{Place: d, Name: entryName}
	for _, cause := range []error{unix.EEXIST, fs.ErrNotExist, unix.EIO} {
		err := c.Unknown(cause)
		require.ErrorIs(t, err, ErrUnknown)
		require.NotErrorIs(t, err, fs.ErrExist)
		require.NotErrorIs(t, err, fs.ErrNotExist)
		require.ErrorContains(t, err, cause.Error())
		require.NotEmpty(t, fault.Next(err))
	}
}

// Someone who tidies up may remove the temporary file of a process that still runs.
func TestCreateBeginsAgainWhenItsTemporaryFileIsRemoved(t *testing.T) {
	d := Dir(t.TempDir())
	removed := 0
	ctx := crashpoint.With(t.Context(), func(point string) {
		if point == "temporary file written" && removed < createTries-1 {
			for name := range below(t, d) {
				require.True(t, IsCreateTemp(filepath.Base(name)), name)
				require.NoError(t, os.Remove(d.Path(name)))
				removed++
			}
		}
	})
	require.NoError(t, d.Create(ctx, entryName, []byte("ours")))
	require.Equal(t, createTries-1, removed)
	require.Equal(t, map[string]string{entryName: "ours"}, below(t, d))
}

func TestCreateGivesUpWhenItsTemporaryFileIsAlwaysRemoved(t *testing.T) {
	d := Dir(t.TempDir())
	ctx := crashpoint.With(t.Context(), func(point string) {
		if point == "temporary file written" {
			for name := range below(t, d) {
				require.NoError(t, os.Remove(d.Path(name)))
			}
		}
	})
	err := d.Create(ctx, entryName, []byte("ours"))
	require.Error(t, err)
	require.NotErrorIs(t, err, fs.ErrExist)
	require.Empty(t, below(t, d))
}

func TestTemporaryNamesAreRecognised(t *testing.T) {
	c := Creation{Name: "log/00001-0000000042"}
	require.True(t, IsCreateTemp(c.TempName()))
	require.NotEqual(t, c.TempName(), c.TempName())
	for _, name := range []string{c.Name, c.Name + ".tmp", "0123456789abcdef.new.tmp", c.TempName() + "x",
		"a.0123456789abcdeg.new.tmp", "a.0123456789abcdef.tmp"} {
		require.False(t, IsCreateTemp(name), name)
	}
}

func TestRootGivesWhatItCreatesToTheOwnerOfTheRepository(t *testing.T) {
	testkit.NeedRoot(t, "it changes the owner of files")
	d := Dir(t.TempDir())
	require.NoError(t, os.Chown(string(d), 12345, 54321))
	require.NoError(t, os.Chmod(string(d), 0o775))
	require.NoError(t, d.Create(t.Context(), entryName, nil))
	for name, mode := range map[string]uint32{"log": unix.S_IFDIR | 0o775, entryName: unix.S_IFREG | 0o640} {
		var st unix.Stat_t
		require.NoError(t, unix.Lstat(d.Path(name), &st))
		require.EqualValues(t, 12345, st.Uid, name)
		require.EqualValues(t, 54321, st.Gid, name)
		require.Equal(t, mode, st.Mode, name)
	}
}

// Everybody may write to such a directory, so its owner is not the user of the repository.
func TestRootGivesWhatItCreatesInASharedDirectoryToWhoeverBeganTheLog(t *testing.T) {
	testkit.NeedRoot(t, "it changes the owner of files")
	d := Dir(t.TempDir())
	require.NoError(t, os.Chmod(string(d), 0o777|fs.ModeSticky))
	require.NoError(t, os.Mkdir(d.Path("log"), 0o700))
	require.NoError(t, os.Chown(d.Path("log"), 12345, 54321))
	require.NoError(t, d.Create(t.Context(), entryName, nil))
	require.NoError(t, d.Create(t.Context(), "hints/x", nil))
	for name, mode := range map[string]uint32{entryName: unix.S_IFREG | 0o600, "hints": unix.S_IFDIR | 0o1707,
		"hints/x": unix.S_IFREG | 0o600} {
		var st unix.Stat_t
		require.NoError(t, unix.Lstat(d.Path(name), &st))
		require.EqualValues(t, 12345, st.Uid, name)
		require.EqualValues(t, 54321, st.Gid, name)
		require.Equal(t, mode, st.Mode, name)
	}
}

const (
	killWhat = "INCREMENTAL_KILL_WHAT"
	killAt   = "INCREMENTAL_KILL_AT"
	killHow  = "INCREMENTAL_KILL_HOW"
	killDir  = "INCREMENTAL_KILL_DIR"
	theEntry = "the bytes of an entry"
)

// kills are the calls that a process dies in.
var kills = map[string]func(ctx context.Context, d Dir) error{
	"create":  func(ctx context.Context, d Dir) error { return d.Create(ctx, entryName, []byte(theEntry)) },
	"publish": func(ctx context.Context, d Dir) error { return d.Publish(ctx, "put", "file") },
	"extend":  func(ctx context.Context, d Dir) error { return d.Extend(ctx, "file", 4, []byte("more")) },
}

// TestTheProcessThatIsKilled is run by killed.
func TestTheProcessThatIsKilled(t *testing.T) {
	call := kills[os.Getenv(killWhat)]
	if call == nil {
		t.Skip("run by another test")
	}
	ctx := crashpoint.With(t.Context(), func(point string) {
		if point == os.Getenv(killAt) {
			_ = unix.Kill(os.Getpid(), unix.SIGKILL)
		}
	})
	if os.Getenv(killHow) != "" {
		ctx = withLink(ctx, linkFails(unix.EPERM))
	}
	_ = call(ctx, Dir(os.Getenv(killDir)))
	t.Fatal("it was not killed")
}

// killed makes one of the calls in a process that is killed at a point.
func killed(t *testing.T, d Dir, what, point, how string) {
	t.Helper()
	cmd := exec.Command(os.Args[0], "-test.run=^TestTheProcessThatIsKilled$")
	cmd.Env = append(os.Environ(), killWhat+"="+what, killAt+"="+point, killHow+"="+how, killDir+"="+string(d))
	out, err := cmd.CombinedOutput()
	var exit *exec.ExitError
	require.True(t, errors.As(err, &exit) && !exit.Exited(), "it was not killed: %s", out)
}

func TestACreateThatIsKilledLeavesAllOrNothing(t *testing.T) {
	for _, how := range []string{"", "without hard links"} {
		for i, point := range []string{"directory made", "temporary file begun", "temporary file written",
			"name given", "temporary file removed", "name durable"} {
			t.Run(strings.TrimSpace(point+" "+how), func(t *testing.T) {
				d := Dir(t.TempDir())
				killed(t, d, "create", point, how)

				left := below(t, d)
				content, given := left[entryName]
				require.Equal(t, i >= 3, given)
				if given {
					require.Equal(t, theEntry, content)
				}
				delete(left, entryName)
				temporary := map[bool]int{true: 1}[point == "temporary file begun" ||
					point == "temporary file written" ||
					point == "name given" && how == ""]
				require.Len(t, left, temporary)
				for name := range left {
					require.True(t, IsCreateTemp(filepath.Base(name)), name)
					require.NoError(t, d.Remove(t.Context(), name))
				}
				require.NoError(t, d.Create(t.Context(), entryName, []byte(theEntry)))
				require.ErrorIs(t, d.Create(t.Context(), entryName, []byte("others")), ErrExists)
				require.Equal(t, map[string]string{entryName: theEntry}, below(t, d))
			})
		}
	}
}
