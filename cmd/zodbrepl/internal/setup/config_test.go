package setup

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/urfave/cli/v2"

	"zodbrepl/cmd/zodbrepl/internal/app"
)

// textOptions are the options of a command that takes every setting as a text.
type textOptions struct{ app.Common }

func (*textOptions) Flags() (flags []cli.Flag) {
	for _, name := range app.SettingNames() {
		if name != "node-name" && name != "time-zone" { // package app adds these options
			flags = append(flags, app.TextFlag(new(string), name, "", ""))
		}
	}
	return flags
}

func TestInitWritesAnyPathOrRefusesIt(t *testing.T) {
	reader := &app.Command{Name: "backup", Options: func() app.Options { return &textOptions{} }}
	app.Register("test", reader)
	reader.Settings = strings.Join(app.SettingNames(), " ")

	for path, works := range map[string]bool{"/a, /b": true, "/a: [b] #c": true, "/\n\t\x1b\\\"'": true,
		"/é\u2028\u0085\ufeff😀 ": true, "/latin\xe9": false, "/${PATH}": false} {
		s := newSetup(&host{options: &options{}})
		s.Config, s.SiteConfig = t.TempDir()+"/z.yaml", path
		s.Databases = []*initDatabase{{Name: "null", Data: path, Repository: path, Targets: []string{path}}}
		_, file, err := s.addition(t.Context(), []byte("nice: idle"))
		if require.Equal(t, works, err == nil, "%q: %v", path, err); works {
			require.Equal(t, []string{path}, file.Storages[0].Settings["targets"].Values)
		}
	}
}
