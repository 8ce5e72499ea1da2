//go:build interop

package export

import (
	"bytes"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/scripts/interop/built"
)

const root = "../../.."

var binary string

func TestMain(m *testing.M) { built.Main(m, root, &binary) }

func command(t *testing.T, program string, args ...any) *exec.Cmd {
	cmd := exec.Command(program)
	for _, arg := range args {
		cmd.Args = append(cmd.Args, fmt.Sprint(arg))
	}
	cmd.Env = append(os.Environ(), "TMPDIR="+t.TempDir(), "PYTHONDONTWRITEBYTECODE=1", "TZ=UTC")
	return cmd
}

func run(t *testing.T, program string, args ...any) []byte {
	t.Helper()
	cmd, stderr := command(t, program, args...), &bytes.Buffer{}
	cmd.Stderr = stderr
	out, err := cmd.Output()
	require.NoError(t, err, "%v: %s", args, stderr)
	return out
}

// interpreter returns the path of the Python of a venv.
func interpreter(t *testing.T, name string) string {
	t.Helper()
	path, err := filepath.Abs(filepath.Join(root, name))
	require.NoError(t, err)
	require.FileExists(t, path, "make interop FULL=1 makes it")
	return path
}

type result struct {
	OID     string `json:"oid"`
	Path    string `json:"path"`
	LastTID string `json:"last_tid"`
	Size    int    `json:"size_bytes"`
	Removal struct {
		TID, User, Description string
	} `json:"removal"`
	content []byte
}

// export runs the command with these options.
func export(t *testing.T, args ...any) (r result) {
	t.Helper()
	dir := t.TempDir()
	output := filepath.Join(dir, "out.zexp")
	out := run(t, binary, append([]any{"export", "--json", "--scratch", dir, "-o", output}, args...)...)
	require.NoError(t, json.Unmarshal(out, &r))
	var err error
	r.content, err = os.ReadFile(output)
	require.NoError(t, err)
	require.Len(t, r.content, r.Size)
	require.NoError(t, os.Remove(output))
	return r
}
