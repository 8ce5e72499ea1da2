package fault_test

import (
	"io/fs"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/internal/fault"
)

func TestWhatAnErrorShowsOfAStoredFile(t *testing.T) {
	for _, c := range []struct {
		err              error
		damage, unusable bool
	}{
		{nil, false, false},
		{fault.New(fault.Corrupt, "a wrong hash"), true, true},
		{fault.New(fault.Gap, "a missing file"), true, true},
		{&fs.PathError{Op: "read", Err: syscall.EIO}, true, false},
		{fault.Later(fault.Corrupt, "an entry", 2, 1), false, true},
		{fault.New(fault.Unreachable, "a timeout"), false, false},
		{fs.ErrPermission, false, false},
	} {
		require.Equal(t, c.damage, fault.IsDamage(c.err), "%v", c.err)
		require.Equal(t, c.unusable, fault.IsUnusable(c.err), "%v", c.err)
	}
}
