package main

import (
	"context"
	"io"
	"os"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/cmd/zodbrepl/internal/service"
	"zodbrepl/cmd/zodbrepl/internal/site"
)

// newFormerMaster returns a configured master with writer.key, whose standby was promoted. It has the service.
func newFormerMaster(t *testing.T, settings string) (*offsite, *service.Presence) {
	s := newOffsite(t, "encrypted directory")
	s.words["KEY"] = site.Absolute("keys/writer.key")
	s.backup()
	s.run(0, "watch --once B --from READ")
	s.run(0, "promote B")
	s.run(0, "backup B -r b/repo --target READ")
	require.NoError(t, os.Rename("keys/recovery.key", "out/typed.key"))
	s.configure(settings)

	p := &service.Presence{}
	require.NoError(t, p.Publish(site.Absolute(s.data), service.Record{Command: service.Command, IsPaused: true}))
	t.Cleanup(p.Close)
	return s, p
}

func TestRejoinKeepsTheTypedKeyForTheService(t *testing.T) {
	for name, settings := range map[string]string{
		"the setting":  "targets: [TARGET]\nfrom: TARGET\nkey: KEY # why",
		"a target URL": "targets: ['WRITE']\nfrom: TARGET # why",
	} {
		t.Run(name, func(t *testing.T) {
			s, _ := newFormerMaster(t, settings)
			before := s.read("site.yaml")
			s.run(0, "rejoin --dry-run --key out/typed.key")
			require.NoFileExists(t, "keys/recovery.key")

			diesAt(t, "rejoin: key copied", func(ctx context.Context) {
				runUntil(ctx, strings.Fields("zodbrepl rejoin --key out/typed.key"), io.Discard, io.Discard)
			})
			require.Equal(t, before, s.read("site.yaml"))
			s.run(0, "rejoin --key out/typed.key")
			require.Equal(t, s.read("out/typed.key"), s.read("keys/recovery.key"))
			require.Contains(t, string(s.read("site.yaml")), " # why\n")

			require.NoError(t, os.Remove("out/typed.key"))
			s.run(0, "watch --once")
			require.NotContains(t, s.run(0, "status"), "still on this master")
		})
	}
}

func TestRejoinNeverReplacesAnotherKey(t *testing.T) {
	s, _ := newFormerMaster(t, "targets: [TARGET]\nfrom: TARGET\nkey: KEY")
	s.run(0, "keygen -o out/old")
	require.NoError(t, os.Link("out/old/recovery.key", "keys/recovery.key"))

	s.run(0, "rejoin --key out/typed.key")
	require.Equal(t, s.read("out/old/recovery.key"), s.read("keys/recovery.key"))
	require.NoError(t, os.Remove("out/typed.key"))
	s.run(0, "watch --once")
}

func TestOnlyTheServiceMakesAKeyThatCannotBeKeptAFailure(t *testing.T) {
	s, presence := newFormerMaster(t, "targets: [TARGET]\nfrom: TARGET\nkey: KEY")
	require.NoError(t, os.Mkdir("site.yaml.tmp", 0o700))
	require.Contains(t, s.run(1, "rejoin --key out/typed.key"), "is a standby now, but the key was not kept")
	require.Contains(t, s.run(2, "watch --once"), "zodbrepl rejoin --key RECOVERY.KEY")
	presence.Close()
	s.run(0, "rejoin --key out/typed.key")
}

func TestCheckWarnsOfARecoveryKeyWhileItIsOnTheMaster(t *testing.T) {
	s := newOffsite(t, "encrypted directory")
	const note = "which is still on this master"
	s.configure("targets: ['READ']")
	s.run(0, "backup")
	require.NotContains(t, s.run(0, "status"), note, "a key that is in use must stay")

	s.configureVerbatim("targets: ['WRITE']")
	checked := s.requireLevel(1)
	require.Contains(t, checked, note)
	require.Contains(t, checked, "zodbrepl init --key COPY\n")

	t.Setenv("ZODBREPL_CONFIG", "")
	step := "init --key COPY -o " + site.Absolute("site.yaml")
	require.Contains(t, s.run(0, "status --config site.yaml"), step)
	require.NoError(t, os.WriteFile("out/copy.key", s.read("keys/recovery.key"), 0o600))
	s.run(0, strings.Replace(step, "COPY", "out/copy.key", 1))
	s.run(0, "check --config site.yaml")

	s.run(0, "keygen -o out/other")
	require.NoError(t, os.Rename("out/other/recovery.key", "keys/recovery.key"))
	require.NotContains(t, s.run(0, "status --config site.yaml"), note, "that key is another site's")
}
