package backend

import (
	"io/fs"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// bucket is a storage with object locks.
type bucket struct {
	Place
	Locks
	length time.Duration
}

func (b bucket) LockLength() time.Duration { return b.length }

func (bucket) Abilities() Abilities { return StoresObjects }

func (bucket) Below() Place { return nil }

type over struct {
	Place
	below Place
}

func (o over) Below() Place { return o.below }

func TestLocksComeFromTheLowestLayerAndAbilitiesFromTheHighest(t *testing.T) {
	dir := Dir(t.TempDir())
	locked := bucket{length: time.Hour}
	require.Equal(t, locked, LocksOf(locked))
	require.Equal(t, locked, LocksOf(over{dir, locked}))
	require.Nil(t, LocksOf(over{dir, bucket{}}), "the URL has no lock=")
	require.Nil(t, LocksOf(dir))
	require.Equal(t, StoresObjects, AbilitiesOf(over{locked, dir}))
}

func TestALostUploadIsRepeatedAtMostTwice(t *testing.T) {
	for name, c := range map[string]struct {
		published []error
		put, want error
		puts      int
	}{
		"a success is not repeated":        {[]error{nil}, nil, nil, 0},
		"nor is another failure":           {[]error{fs.ErrExist}, nil, fs.ErrExist, 0},
		"the second upload succeeds":       {[]error{ErrSendAgain, nil}, nil, nil, 1},
		"a failed upload is not published": {[]error{ErrSendAgain}, fs.ErrPermission, fs.ErrPermission, 1},
		"the third loss is final":          {[]error{ErrSendAgain, ErrSendAgain, ErrSendAgain}, nil, ErrSendAgain, 2},
	} {
		puts := 0
		err := Resending(func() error { return c.published[puts] }, func() error {
			puts++
			return c.put
		})
		require.ErrorIs(t, err, c.want, name)
		require.Equal(t, c.puts, puts, name)
	}
}
