package durable

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"zodbrepl/internal/testing/testkit"
)

const (
	zope    = 12345 // owns the directory
	another = 23456
)

// A directory of zope, and what root must not write to.
type trap struct {
	*testing.T
	dir, path string // path is the name that root opens
	precious  string // a file of root
}

func newTrap(t *testing.T) trap {
	testkit.NeedRoot(t, "other users follow every symbolic link")
	top := t.TempDir()
	tr := trap{T: t, dir: filepath.Join(top, "zeo"), precious: filepath.Join(top, "precious")}
	tr.path = filepath.Join(tr.dir, "Data.fs")
	require.NoError(t, os.Mkdir(tr.dir, 0o755))
	tr.own(tr.dir, zope)
	require.NoError(t, os.WriteFile(tr.precious, []byte("precious"), 0o600))
	return tr
}

func (tr trap) own(path string, uid int) { require.NoError(tr, os.Lchown(path, uid, uid)) }

func (tr trap) file(path string, uid int) string {
	require.NoError(tr, os.WriteFile(path, nil, 0o600))
	tr.own(path, uid)
	return path
}

func (tr trap) link(to, from string, uid int) {
	require.NoError(tr, os.Symlink(to, from))
	tr.own(from, uid)
}

func TestRootUsesOnlyWhatTheMakerOfALinkMayUse(t *testing.T) {
	for name, c := range map[string]struct {
		make func(tr trap)
		ok   bool
	}{
		"a file":                {func(tr trap) { tr.file(tr.path, zope) }, true},
		"a file of root":        {func(tr trap) { tr.file(tr.path, 0) }, true},
		"a new file":            {func(trap) {}, true},
		"a link to root's file": {func(tr trap) { tr.link(tr.precious, tr.path, zope) }, false},
		"a relative one":        {func(tr trap) { tr.link("../zeo/.././precious", tr.path, zope) }, false},
		"root's own link":       {func(tr trap) { tr.link(tr.precious, tr.path, 0) }, true},
		"a link to a link of root": {func(tr trap) {
			tr.link(tr.precious, tr.dir+"/l", 0)
			tr.link("l", tr.path, zope)
		}, false},
		"a link to a file of one's own": {func(tr trap) {
			tr.link(tr.file(tr.dir+"/there", zope), tr.path, zope)
		}, true},
		"a link to another's file": {func(tr trap) {
			tr.link(tr.file(tr.dir+"/there", another), tr.path, zope)
		}, false},
		"a link to nothing":           {func(tr trap) { tr.link(tr.dir+"/../new", tr.path, zope) }, false},
		"a link to itself":            {func(tr trap) { tr.link("Data.fs", tr.path, zope) }, false},
		"another name of root's file": {func(tr trap) { require.NoError(tr, os.Link(tr.precious, tr.path)) }, false},
		"another name of one's own file": {func(tr trap) {
			require.NoError(tr, os.Link(tr.file(tr.dir+"/there", zope), tr.path))
		}, true},
		"another name in a directory for many": {func(tr trap) {
			tr.own(tr.dir, 0)
			require.NoError(tr, os.Chmod(tr.dir, 0o775))
			require.NoError(tr, os.Link(tr.precious, tr.path))
		}, false},
		"a pipe":      {func(tr trap) { require.NoError(tr, unix.Mkfifo(tr.path, 0o600)) }, false},
		"a directory": {func(tr trap) { require.NoError(tr, os.Mkdir(tr.path, 0o700)) }, false},
		"a device":    {func(tr trap) { tr.link("/dev/null", tr.path, zope) }, false},
		"a directory that leads to root's": {func(tr trap) {
			require.NoError(tr, os.Remove(tr.dir))
			tr.link(filepath.Dir(tr.precious), tr.dir, zope)
		}, false},
		"a directory that leads to one's own": {func(tr trap) {
			require.NoError(tr, os.Rename(tr.dir, tr.dir+"2"))
			tr.link("zeo2", tr.dir, zope)
		}, true},
	} {
		t.Run(name, func(t *testing.T) {
			tr := newTrap(t)
			c.make(tr)
			f, err := Open(tr.path, os.O_RDWR|os.O_CREATE, 0o600)
			if c.ok {
				require.NoError(t, err)
				require.NoError(t, f.Close())
			} else {
				require.Error(t, err)
			}
			if os.Rename(tr.path, tr.path+".x"+TempSuffix) == nil { // nor is it written as a temporary file
				_ = WriteFile(tr.path+".x", tr.dir+"/none", []byte("written"))
			}
			b, err := os.ReadFile(tr.precious)
			require.NoError(t, err)
			require.Equal(t, "precious", string(b))
			require.NoFileExists(t, filepath.Join(filepath.Dir(tr.precious), "new"))
		})
	}
}

func TestAnotherNameIsReadAndNotWritten(t *testing.T) {
	tr := newTrap(t)
	require.NoError(t, os.Link(tr.precious, tr.path))
	b, err := ReadFile(tr.path, 1<<20) // fs.protected_hardlinks protects what zope may not read
	require.NoError(t, err)
	require.Equal(t, "precious", string(b))
	_, err = Open(tr.path, os.O_WRONLY, 0)
	require.ErrorContains(t, err, "has other hard links")
}

// A Data.fs is a secret, or it is not. What is made from it has the same rights, with any umask.
func TestWhatIsWrittenHasTheRightsOfTheDataFs(t *testing.T) {
	for _, umask := range []int{0o022, 0o027, 0o077, 0o177} {
		tr := newTrap(t)
		before := unix.Umask(umask)
		defer unix.Umask(before)
		rights := func(path string) (st unix.Stat_t) {
			require.NoError(t, unix.Stat(path, &st))
			return st
		}
		require.NoError(t, WriteFile(tr.path+".new", tr.path, nil))
		require.EqualValues(t, zope, rights(tr.path+".new").Uid, "of the directory")
		require.EqualValues(t, unix.S_IFREG|0o600, rights(tr.path+".new").Mode)
		for _, mode := range []os.FileMode{0o600, 0o640, 0o644, 0o660} {
			require.NoError(t, os.Chmod(tr.file(tr.path, another), mode))
			require.NoError(t, WriteFile(tr.path+".new", tr.path, nil))
			require.EqualValues(t, another, rights(tr.path+".new").Uid)
			require.EqualValues(t, another, rights(tr.path+".new").Gid)
			require.EqualValues(t, unix.S_IFREG|mode, rights(tr.path+".new").Mode)
		}
	}
}

func TestNoLinkIsFollowedBeneathADirectory(t *testing.T) {
	root := t.TempDir()
	require.NoError(t, os.MkdirAll(filepath.Join(root, "a/b"), 0o700))
	require.NoError(t, os.WriteFile(filepath.Join(root, "a/b/file"), []byte("content"), 0o600))
	require.NoError(t, os.Symlink("a", filepath.Join(root, "link")))
	dir, err := OpenDir(root)
	require.NoError(t, err)
	defer dir.Close()
	for name, open := range map[string]func(*os.File, string, int) (*os.File, error){
		"in one call": OpenBeneath, "in steps": stepDown,
	} {
		t.Run(name, func(t *testing.T) {
			f, err := open(dir, "a/b/file", os.O_RDONLY)
			require.NoError(t, err)
			defer f.Close()
			require.Equal(t, filepath.Join(root, "a/b/file"), f.Name())
			_, err = open(dir, "a/c/file", os.O_RDONLY)
			require.ErrorIs(t, err, os.ErrNotExist)
			_, err = open(dir, "link/b/file", os.O_RDONLY)
			require.Error(t, err)
		})
	}
}
