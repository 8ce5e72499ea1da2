package backend

import (
	"context"
	"os"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"zodbrepl/internal/sys/kernel"
	"zodbrepl/internal/testing/testkit"
)

func mustPut(t *testing.T, d Dir, name, content string) {
	t.Helper()
	_, err := d.Put(t.Context(), name, strings.NewReader(content), int64(len(content)), nil)
	require.NoError(t, err)
}

func TestAPublishThatIsKilledLeavesTheWholeFile(t *testing.T) {
	for _, how := range []string{"", "without hard links"} {
		for _, point := range []string{"name given", "temporary file removed", "name durable"} {
			t.Run(strings.TrimSpace(point+" "+how), func(t *testing.T) {
				d := Dir(t.TempDir())
				mustPut(t, d, "put", "whole")
				killed(t, d, "publish", point, how)
				want := map[string]string{"file": "whole"}
				if point == "name given" && how == "" {
					want["put.tmp"] = "whole"
				}
				require.Equal(t, want, below(t, d))

				// The temporary name may be a second name of the published file, which must not change.
				for _, other := range []string{"other", "whole, and more", ""} {
					mustPut(t, d, "put", other)
					require.Equal(t, map[string]string{"file": "whole", "put.tmp": other}, below(t, d))
				}
			})
		}
	}
}

func TestAnExtensionThatIsKilledKeepsTheBeginning(t *testing.T) {
	d := Dir(t.TempDir())
	require.NoError(t, d.Extend(t.Context(), "file", 0, []byte("four, torn")))
	killed(t, d, "extend", "cut", "")
	require.Equal(t, map[string]string{"file": "four"}, below(t, d))
	require.NoError(t, d.Extend(t.Context(), "file", 4, []byte("more")))
	require.Equal(t, map[string]string{"file": "fourmore"}, below(t, d))
}

// The file system answers otherwise than it has done, or cannot do it. Whatever it says, the inode decides.
func TestPublishFindsOutWhatTheFileSystemHasDone(t *testing.T) {
	then := func(err error) linking {
		return func(dir int, from string, into int, to string) error {
			_ = linkat(dir, from, into, to)
			return err
		}
	}
	published, kept := map[string]string{"file": "ours"}, map[string]string{"put.tmp": "ours"}
	for _, c := range []struct {
		name string
		link linking
		move moving
		is   error
		left map[string]string
	}{
		{"a repeated request answers that the name exists", then(unix.EEXIST), nil, nil, published},
		{"a time-out after the link was made", then(unix.ETIMEDOUT), nil, nil, published},
		{"a time-out before the link was made", linkFails(unix.ETIMEDOUT), nil, unix.ETIMEDOUT, kept},
		{"the disk is full", linkFails(unix.ENOSPC), nil, unix.ENOSPC, kept},
		{"it has no hard links", linkFails(unix.EPERM), kernel.RenameNew, nil, published},
		{"it can do neither", linkFails(unix.EPERM), moveFails(unix.EINVAL), ErrNotExclusive, kept},
	} {
		t.Run(c.name, func(t *testing.T) {
			d := Dir(t.TempDir())
			mustPut(t, d, "put", "ours")
			ctx := withMove(withLink(t.Context(), c.link), c.move)
			require.ErrorIs(t, d.Publish(ctx, "put", "file"), c.is)
			require.Equal(t, c.left, below(t, d))
		})
	}
}

func TestWithoutHardLinksPublishReplacesNothing(t *testing.T) {
	d := Dir(t.TempDir())
	require.NoError(t, os.WriteFile(d.Path("file"), []byte("theirs"), 0o644))
	mustPut(t, d, "put", "ours")
	require.ErrorIs(t, d.Publish(withLink(t.Context(), linkFails(unix.EPERM)), "put", "file"), ErrExists)
	require.Equal(t, map[string]string{"file": "theirs", "put.tmp": "ours"}, below(t, d))
}

// A watch that an operator starts as root writes a standby status; later the user of the ZEO server does.
func TestRootGivesTheDirectoriesThatItMakesToTheOwnerOfTheRepository(t *testing.T) {
	testkit.NeedRoot(t, "it changes the owner of files")
	d := Dir(t.TempDir())
	require.NoError(t, os.Chown(string(d), 12345, 54321))
	require.NoError(t, os.Chmod(string(d), 0o775))
	defer unix.Umask(unix.Umask(0o077))
	require.NoError(t, WriteFile(t.Context(), d, "standby/one", nil))
	require.NoError(t, d.Extend(context.Background(), "extended/file", 0, nil))
	for name, mode := range map[string]uint32{"standby": unix.S_IFDIR | 0o775, "extended": unix.S_IFDIR | 0o775,
		"extended/file": unix.S_IFREG | 0o640} {
		var st unix.Stat_t
		require.NoError(t, unix.Lstat(d.Path(name), &st))
		require.EqualValues(t, 12345, st.Uid, name)
		require.EqualValues(t, 54321, st.Gid, name)
		require.Equal(t, mode, st.Mode, name)
	}
}
