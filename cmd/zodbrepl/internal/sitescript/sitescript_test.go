package sitescript

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/internal/fault"
)

func TestTheCommandNamesTheScriptsOfTheRealProgram(t *testing.T) {
	const python = "\nfor PYTHON, give the Python of the site"
	for name, c := range map[string]struct{ program, scripts, want string }{
		"installed": {"usr/bin/zodbrepl", "usr/share/zodbrepl",
			"PYTHON @/usr/share/zodbrepl/s.py 'a b'" + python},
		"in a checkout": {"src/bin/zodbrepl", "src/scripts/site",
			"PYTHON @/src/scripts/site/s.py 'a b'" + python},
		"under a prefix with a space": {"my venv/bin/zodbrepl", "my venv/share/zodbrepl",
			"PYTHON '@/my venv/share/zodbrepl/s.py' 'a b'" + python},
		"under another name": {"usr/bin/zodbrepl-2", "usr/share/zodbrepl",
			"PYTHON @/usr/share/zodbrepl/s.py 'a b' --zodbrepl @/usr/bin/zodbrepl-2" + python},
		"a bare binary": {"opt/bin/zodbrepl", "usr/share/zodbrepl",
			"PYTHON SCRIPTS/s.py 'a b' --zodbrepl @/opt/bin/zodbrepl" + python},
	} {
		t.Run(name, func(t *testing.T) {
			dir, err := filepath.EvalSymlinks(t.TempDir())
			require.NoError(t, err)
			program := filepath.Join(dir, c.program)
			require.NoError(t, os.MkdirAll(filepath.Join(dir, c.scripts, "zodbrepl_site"), 0o755))
			require.NoError(t, os.MkdirAll(filepath.Dir(program), 0o755))
			require.NoError(t, os.WriteFile(program, nil, 0o755))
			link := filepath.Join(dir, "link")
			require.NoError(t, os.Symlink(program, link))

			command := installationOf(link).command([]string{fault.Python}, "s.py", []any{"a b"})

			printed := strings.ReplaceAll(command.Step().String(), dir, "@")
			require.True(t, strings.HasPrefix(printed, c.want), printed)
			require.Equal(t, name == "a bare binary", strings.Contains(printed, "zodbrepl-scripts.tar.gz"))
		})
	}
}
