package main

import (
	"os"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/internal/testing/s3test"
	"zodbrepl/transport/s3/accesskey"
)

func TestRetireRemovesTheStoredAccessKeyOfThatTargetOnly(t *testing.T) {
	s, store := newOffsite(t, "directory"), s3test.StartMemory(t)
	s.words["OLD"], s.words["NEW"] = store.URL("old"), store.URL("new")
	key, _ := accesskey.FromEnvironment()
	key.Secret = "hush"
	owner, err := os.Stat(s.data)
	require.NoError(t, err)
	files := map[string]string{}
	for _, name := range []string{"OLD", "NEW"} {
		files[name], err = accesskey.Store("site.yaml", s.words[name], key, owner)
		require.NoError(t, err)
	}
	s.configure("targets: ['OLD', 'NEW']\nkey: none")
	s.run(0, "backup")
	s.configure("targets: ['NEW']\nkey: none")

	require.Contains(t, s.run(0, "retire OLD --dry-run"), files["OLD"])
	require.FileExists(t, files["OLD"])

	require.Contains(t, s.run(0, "retire OLD"), "revoke")
	require.NoFileExists(t, files["OLD"])
	require.FileExists(t, files["NEW"])
}
