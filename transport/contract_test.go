package transport_test

import (
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/incremental/backend"
	"zodbrepl/transport"
	"zodbrepl/transport/placetest"
)

func TestDirectoryPlace(t *testing.T) {
	placetest.Contract(t, func(t *testing.T) placetest.Place {
		return directory(t, transport.Options{})
	})
}

func TestDirectoryPlaceWithARateLimit(t *testing.T) {
	placetest.Contract(t, func(t *testing.T) placetest.Place {
		return directory(t, transport.Options{LimitRate: 1 << 40})
	})
}

func directory(t *testing.T, o transport.Options) placetest.Place {
	dir := t.TempDir()
	open := func(name string) backend.Place {
		place, err := transport.Open(filepath.Join(dir, name), o)
		require.NoError(t, err)
		return place
	}
	return placetest.Place{Place: open(""), Dir: dir, Sub: open}
}
