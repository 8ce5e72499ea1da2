package encrypted

import (
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/incremental/backend"
	"zodbrepl/internal/fault"
)

func TestAKeyIsStrayOutsideTheOptionsOfAURL(t *testing.T) {
	for where, want := range map[string]bool{
		"s3://bucket/site?key=writer.key":         false,
		"s3://bucket/site;key=writer.key":         true,
		"s3://bucket/site&KEY=writer.key?lock=7d": true,
		"s3://bucket/site%3Fkey%3Dwriter.key":     true,
		"/mnt/site?key=writer.key":                true,
		"/mnt/keys/site":                          false,
	} {
		require.Equal(t, want, HasStrayKey(where), where)
	}
}

// bucket makes a directory pass for an object store.
type bucket struct{ backend.Place }

func (bucket) Abilities() backend.Abilities { return backend.StoresObjects }

func TestOnlyANewTargetIsRefusedForAStrayKey(t *testing.T) {
	empty := backend.Dir(t.TempDir())
	for name, c := range map[string]struct {
		target backend.Place
		where  string
		want   error
	}{
		"a target with another name is not read": {nil, "site", nil},
		"an existing directory is accepted":      {empty, "site;key=k", nil},
		"a missing directory is refused":         {empty + "/missing", "site;key=k", fault.Absent},
		"a prefix without a log is refused":      {bucket{empty}, "site;key=k", fault.Usage},
	} {
		err := RefuseStray(t.Context(), c.target, c.where)
		require.ErrorIs(t, err, c.want, name)
		if c.want != nil {
			require.ErrorContains(t, err, StrayReason, name)
		}
	}
}
