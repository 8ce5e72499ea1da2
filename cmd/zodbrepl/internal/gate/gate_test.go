package gate

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/cmd/zodbrepl/internal/site"
	"zodbrepl/internal/sys/durable"
)

func TestASourceIsReadableOnlyIfAllOfItIs(t *testing.T) {
	dir := t.TempDir()
	data := filepath.Join(dir, "Data.fs")
	require.NoError(t, os.WriteFile(data, nil, 0o600))
	in := func(where string) []site.Address { return []site.Address{site.Parse(where), {}} }

	for name, c := range map[string]struct {
		source Source
		want   bool
	}{
		"files and a repository":   {Source{Files: []string{data, ""}, Repositories: in(dir)}, true},
		"one that is missing":      {Source{Files: []string{data, dir + "/blobs"}}, false},
		"nothing":                  {Source{}, false},
		"an encrypted repository":  {Source{Repositories: in("file://" + dir + "?key=/recovery.key")}, false},
		"a bucket":                 {Source{Files: []string{data}, Repositories: in("s3://acme/site")}, false},
		"the bucket of one's site": {Source{Data: data, Repositories: in("s3://acme/site")}, true},
	} {
		require.Equal(t, c.want, c.source.isReadableBy(durable.Account{UID: uint32(os.Geteuid())}), name)
	}
}
