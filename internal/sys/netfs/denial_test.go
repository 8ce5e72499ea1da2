package netfs

import (
	"io/fs"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"zodbrepl/internal/fault"
)

func TestADenialNamesTheUser(t *testing.T) {
	denied := &fs.PathError{Op: "open", Path: t.TempDir() + "/log/entry", Err: unix.EACCES}
	require.Same(t, denied, Explain(denied), "it is not on NFS")
	root, zope, unknown := account{0, "root"}, account{998, "zope"}, account{uid: 1000}
	for _, c := range []struct {
		self, owner account
		says, next  string
	}{
		{root, zope, "root_squash", "run zodbrepl as zope (uid 998)"},
		{root, unknown, "root_squash", "run zodbrepl as uid 1000"},
		{root, root, "root_squash", "give the directory to the user"},
		{zope, unknown, "has 1000, and this process runs as zope (uid 998)", "the uid 1000 on every host"},
	} {
		err := explain(denied, c.self, c.owner)
		require.ErrorIs(t, err, fs.ErrPermission)
		require.ErrorContains(t, err, c.says)
		require.Contains(t, fault.Next(err), c.next)
	}
	require.Same(t, denied, explain(denied, zope, zope))
	require.Same(t, denied, explain(denied, zope, root))
}
