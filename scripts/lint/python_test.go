//go:build interop

package lint

import (
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestNewPythonIsLintedAndTypeChecked(t *testing.T) {
	const (
		good      = "def double(n: int) -> int:\n    return 2 * n\n"
		untyped   = "def double(n):\n    return 2 * n\n"
		wrongType = "def double(n: int) -> str:\n    return 2 * n\n"
		unused    = "import os\n"
	)
	lint := func(t *testing.T, files map[string]string) (string, error) {
		dir := t.TempDir()
		require.NoError(t, exec.Command("git", "init", "-q", dir).Run())
		for name, text := range files {
			require.NoError(t, os.MkdirAll(filepath.Dir(filepath.Join(dir, name)), 0o755))
			require.NoError(t, os.WriteFile(filepath.Join(dir, name), []byte(text), 0o644))
		}
		out, err := exec.Command("./python.sh", dir).CombinedOutput()
		return string(out), err
	}
	t.Run("typed source, untyped tests and exempt files pass", func(t *testing.T) {
		out, err := lint(t, map[string]string{"scripts/new.py": good, "scripts/test_new.py": untyped,
			"scripts/interop/new.py": untyped, "fixtures/make.py": unused + untyped})
		require.NoError(t, err, out)
	})
	for _, c := range []struct{ name, file, text, says string }{
		{"source needs annotations", "scripts/new.py", untyped, "no-untyped-def"},
		{"the annotations must be right", "scripts/a new one.py", wrongType, "return-value"},
		{"source is linted", "scripts/new.py", unused, "imported but unused"},
		{"tests are linted", "scripts/interop/new.py", unused, "imported but unused"},
		{"a script is known by its first line", "scripts/new", "#!/usr/bin/env python3\n" + untyped, "no-untyped-def"},
	} {
		t.Run(c.name, func(t *testing.T) {
			out, err := lint(t, map[string]string{c.file: c.text})
			require.Error(t, err, out)
			require.Contains(t, out, c.says)
		})
	}
}
