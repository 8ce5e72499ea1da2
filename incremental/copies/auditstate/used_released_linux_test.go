package auditstate

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"zodbrepl/incremental/backend"
	"zodbrepl/internal/sys/nodename"
)

// The sample of a release has the record beside Data.fs. A user who cannot write there leaves these two forms instead,
// which the archive of a site does not hold. Release 1.0.0 wrote them on the host bms1, for
//
//	zodbrepl backup -f /srv/zeo/Data.fs -r /srv/repo --target /srv/target
const (
	releasedRecordName = "zodbrepl/repo-203fce37fbfc82f3.zodbrepl-copies"
	releasedRecord     = `{"host":"bms1","inode":6,"repositories":["203fce37fbfc82f3"],` +
		`"targets":["dc60925a8c886fc0"],"noted_at":"2027-01-03T01:05:34.220085687Z"}` + "\n"
	releasedAttribute = "user.zodbrepl.used"
)

func TestAReleasedRecordInTheStateDirectoryIsRead(t *testing.T) {
	ctx := nodename.With(t.Context(), "bms1")
	u := newUsed(t)
	state := os.Getenv("XDG_STATE_HOME")
	record := filepath.Join(state, releasedRecordName)
	require.NoError(t, os.MkdirAll(filepath.Dir(record), 0o755))
	require.NoError(t, os.WriteFile(record, []byte(releasedRecord), 0o644))
	require.NoError(t, os.Chmod(filepath.Dir(record), 0o777))
	require.NoError(t, os.Chmod(filepath.Dir(u.Data), 0o555))
	t.Cleanup(func() { require.NoError(t, os.Chmod(filepath.Dir(u.Data), 0o755)) })
	withoutRoot(t)

	require.True(t, u.Had(ctx, OfOwn("/srv/repo")))
	require.True(t, u.Had(ctx, Of{Repository: "/srv/repo", Copy: "/srv/target"}))
	require.False(t, u.Had(ctx, Of{Repository: "/srv/repo", Copy: "/srv/new"}), "an unreadable record has every copy")

	all, err := u.read(ctx, "/srv/repo")
	require.NoError(t, err)
	require.Equal(t, 2027, all.Noted.Year())
}

func TestAReleasedMarkOfARepositoryIsRead(t *testing.T) {
	u := newUsed(t)
	repo := backend.Dir(t.TempDir())
	require.False(t, u.Had(t.Context(), OfOwn(repo)))

	err := unix.Setxattr(repo.String(), releasedAttribute, []byte("1"), 0)
	if errors.Is(err, unix.ENOTSUP) {
		t.Skip("the temporary directory has no extended attributes")
	}
	require.NoError(t, err)
	require.True(t, u.Had(t.Context(), OfOwn(repo)))
}
