package restore_test

import (
	"context"
	"io"
	"io/fs"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/verify"
	"zodbrepl/internal/fault"
	"zodbrepl/restore"
)

// unresponsive is a repository on a hung mount. It counts the reads, each of which waits for a timeout.
type unresponsive struct {
	backend.Place
	timeouts int
}

func (u *unresponsive) List(context.Context, string) ([]fs.DirEntry, error) {
	u.timeouts++
	return nil, fault.Unreachable
}

func (u *unresponsive) Open(context.Context, string) (io.ReadCloser, error) {
	u.timeouts++
	return nil, fault.Unreachable
}

func TestAnExaminationWaitsOnceForAnUnresponsiveRepository(t *testing.T) {
	for name, examine := range map[string]func(backend.Place) error{
		"verify": func(place backend.Place) error {
			_, err := verify.Repository(t.Context(), place, verify.Options{})
			return err
		},
		"drill": func(place backend.Place) error {
			reserve := func() int64 {
				_, _ = place.List(t.Context(), "log")
				return 0
			}
			o := restore.DrillOptions{Place: place, Scratch: t.TempDir(), Reserve: reserve}
			_, err := restore.Drill(t.Context(), o)
			return err
		},
	} {
		place := &unresponsive{Place: backend.Dir(t.TempDir())}
		require.ErrorIs(t, examine(place), fault.Unreachable, name)
		require.Equal(t, 1, place.timeouts, name)
	}
}
