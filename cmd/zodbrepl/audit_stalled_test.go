package main

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestShipPutsBackWhatAStandbyIsWaitingFor(t *testing.T) {
	for name, c := range map[string]struct{ from, files string }{
		"an entry":                   {"TARGET", "log/00001-*2"},
		"a delta":                    {"TARGET", "*.deltafsz"},
		"an entry of the repository": {"repo", "log/00001-*2"},
	} {
		t.Run(name, func(t *testing.T) {
			s := newOffsite(t, "directory")
			backup, watch := "backup A -r repo --target TARGET", "watch --once B --from "+c.from
			s.run(0, backup)
			s.run(0, watch)
			for _, text := range []string{"second", "third", "fourth", "fifth"} {
				s.upload(2, text)
				s.run(0, backup)
			}
			files, err := filepath.Glob(filepath.Join(s.expand(c.from), c.files))
			require.NoError(t, err)
			require.NoError(t, os.Remove(files[0]))
			s.run(6, watch)
			require.Contains(t, s.run(0, "ship -r repo --target TARGET"), "files=1")
			s.run(0, watch)
			require.Equal(t, s.read("a/Data.fs"), s.read("b/Data.fs"))
		})
	}
}
