package durable

import (
	"io/fs"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestAnAccountReadsWhatTheModesOfAllDirectoriesAllow(t *testing.T) {
	top := resolved(t.TempDir())
	dir, file, link := filepath.Join(top, "site"), filepath.Join(top, "site/Data.fs"), filepath.Join(top, "link")
	require.NoError(t, os.Mkdir(dir, 0o700))
	require.NoError(t, os.WriteFile(file, nil, 0o600))
	require.NoError(t, os.Symlink(file, link))
	member, other := Account{UID: 4711, Groups: []uint32{uint32(os.Getegid())}}, Account{UID: 4711}

	for _, c := range []struct {
		path          string
		dir, file     fs.FileMode
		member, other bool
	}{
		{file, 0o755, 0o644, true, true},
		{file, 0o755, 0o640, true, false},
		{file, 0o755, 0o604, false, true},
		{file, 0o750, 0o644, true, false},
		{link, 0o700, 0o644, false, false},
		{dir, 0o755, 0o640, true, false},
		{dir, 0o705, 0o600, false, false},
		{file + ".missing", 0o755, 0o644, false, false},
	} {
		require.NoError(t, os.Chmod(dir, c.dir))
		require.NoError(t, os.Chmod(file, c.file))
		require.Equal(t, c.member, member.mayRead(c.path, top), c)
		require.Equal(t, c.other, other.mayRead(c.path, top), c)
	}
}
