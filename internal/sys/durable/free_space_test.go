package durable

import (
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"
)

func TestMoreThanIsFreeIsRefused(t *testing.T) {
	require.NoError(t, RequireSpace(t.TempDir(), 1, "the copy"))
	err := RequireSpace(t.TempDir(), 1<<60, "the copy")
	require.ErrorIs(t, err, unix.ENOSPC)
	require.ErrorContains(t, err, "but the copy needs ")
}
