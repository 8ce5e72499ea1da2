package main

import (
	"bytes"
	"context"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/cmd/zodbrepl/internal/app"
	"zodbrepl/internal/testing/testkit"
)

// stopWhenRunning is the output of a service, and ends it at its first step after the checks of its options.
type stopWhenRunning struct {
	output
	stop func()
}

func (s *stopWhenRunning) Write(p []byte) (int, error) {
	if bytes.Contains(p, []byte("level=")) {
		s.stop()
	}
	return s.output.Write(p)
}

func TestNoCommandRefusesAValueThatTheCheckAccepts(t *testing.T) {
	lines := map[string]string{"backup": "backup", "watch": "watch", "serve": "serve", "prune": "prune",
		"promote": "promote", "verify": "verify", "drill": "drill"}
	for _, s := range app.Settings {
		// Commands are any text, a name in master-address would be looked up, and the others name the site itself.
		_, kind := app.UsageOf(flagOfSetting(s))
		if kind == "COMMAND" || app.HasWord("data repository from", s.Name) {
			continue
		}
		candidates := []string{"0", "-2", "99999", "-1s", "0d", "99G", "true", "x/"}
		if s.Name == "master-address" {
			candidates = []string{"0", "x/"}
		}
		t.Run(s.Name, func(t *testing.T) {
			dir := t.TempDir()
			t.Chdir(dir)
			t.Setenv("SITE", dir)
			t.Setenv("ZODBREPL_CONFIG", filepath.Join(dir, "z"))
			require.NoError(t, os.Mkdir("repo", 0o755))
			require.NoError(t, grow("Data.fs", true, 1, 10, "2024-03-01T10:00:00Z", false))
			require.Zero(t, run(strings.Fields("zodbrepl backup --nice none -f Data.fs -r repo"),
				io.Discard, io.Discard))
			for _, value := range candidates {
				file := "nice: none\nserve-http: 0\nscratch: ${SITE}\nkeep: {last: 1, daily: 1}\n" +
					"data: ${SITE}/Data.fs\nrepository: ${SITE}/repo\nfrom: ${SITE}/repo\n" +
					"storages: {main: {" + s.Name + ": " + value + "}}"
				require.NoError(t, os.WriteFile("z", []byte(file), 0o600))
				var checked bytes.Buffer
				if run([]string{"zodbrepl", "config", "check"}, &checked, &checked) != 0 {
					require.Contains(t, checked.String(), s.Name)
					continue
				}
				if s.IsPath() && strings.Contains(checked.String(), "no such file") {
					continue
				}
				left := testkit.Size(1, len(lines))
				for _, command := range commandsOfSetting(s) {
					if lines[command] == "" || left == 0 {
						continue
					}
					left--
					args := strings.Fields("zodbrepl " + lines[command])
					isLive := command == "backup" &&
						app.FindFlag(new(liveOptions).liveFlags(), optionOfSetting(s, command)) != nil
					if isLive {
						args = append(args, "--live")
					}
					if isLive || app.HasWord("watch promote", command) { // without data, no work outlasts the stop
						args = append(args, "--storage=main", "--data", filepath.Join(dir, "none", "Data.fs"))
					}
					ctx, stop := context.WithCancel(t.Context())
					out := &stopWhenRunning{stop: stop}
					if !isLive && !app.HasWord("watch serve", command) {
						out.stop = func() {}
					}
					code := reviewed(ctx, args, out, out)
					stop()
					require.NotEqual(t, 2, code, "%s with %s: %s", command, value, out)
				}
			}
		})
	}
}

func TestSettingsThatExcludeEachOtherFailTheCheckAlone(t *testing.T) {
	t.Chdir(t.TempDir())
	for settings, want := range map[string]string{
		"codec: ZSTD, level: 9":    "the levels 1 (fastest) to 4",
		"tls-key: /k":              "needs tls-cert",
		"zeo-cert: /c, zeo-key: k": "needs zeo-clients",
		"http: 8001, zeo: 8001":    "the same port",
		"http: 8001, interval: 1h": "max-lag must be longer",
		"targets: [/a, /a/]":       "given twice",
	} {
		require.NoError(t, os.WriteFile("z", []byte("{data: /d, from: /r, "+settings+"}"), 0o600))
		var out bytes.Buffer
		require.Equal(t, 2, run(strings.Fields("zodbrepl config --config z check"), &out, &out), settings)
		require.Contains(t, out.String(), want)
		_, err := app.ReadConfig("z")
		require.NoError(t, err, "the other commands keep working")
	}
}
