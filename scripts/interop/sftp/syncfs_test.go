//go:build interop

package sftp

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// Where zodbrepl is installed on the server, it makes many blobs durable at once.
func TestZodbreplOnTheServerMakesBlobsDurable(t *testing.T) {
	bin := t.TempDir()
	answers := filepath.Join(bin, "answers")
	script := fmt.Sprintf("#!/bin/sh\n%s \"$@\" | tee %s\n", binary, answers)
	require.NoError(t, os.WriteFile(filepath.Join(bin, "zodbrepl"), []byte(script), 0o755))
	s := startSSHD(t, sshdOptions{lines: []string{"PermitRootLogin yes", "SetEnv PATH=" + bin + ":/usr/bin:/bin"}})
	h := s.home()
	repo, _, _ := manyBlobs(t, h, 1500)
	good(t, h, "ship", "-r", repo, "--target", strings.Replace(s.URL(), sshdUser, "root", 1))
	good(t, h, "verify", "-r", s.Dir)
	said, err := os.ReadFile(answers)
	require.NoError(t, err)
	require.Contains(t, string(said), "opened\nsynced\n")
}
