package main

import (
	"os"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/cmd/zodbrepl/internal/service"
	"zodbrepl/cmd/zodbrepl/internal/site"
	"zodbrepl/transport"
)

// newMasterOfTwoTargets returns a former master with the service, and two targets that have different keys: TARGET
// with out/a.key, and SECOND with out/b.key. Only SECOND has the promotion of the host b.
func newMasterOfTwoTargets(t *testing.T, settings, backupOptions string) *offsite {
	s := newOffsite(t, "encrypted directory")
	s.run(0, "keygen -o second")
	require.NoError(t, os.Mkdir("t2", 0o700))
	s.words["KEY"] = site.Absolute("keys/writer.key")
	s.words["SECOND"] = site.Absolute("t2")
	s.words["SEALED"] = transport.WithKey(site.Absolute("t2"), "second/writer.key")
	s.words["OPENED"] = transport.WithKey(site.Absolute("t2"), "second/recovery.key")
	s.run(0, "backup A -r repo --target WRITE --target SEALED")
	s.run(0, "watch --once B --from OPENED")
	s.run(0, "promote B")
	s.run(0, "backup B -r b/repo --target OPENED"+backupOptions)
	require.NoError(t, os.Rename("keys/recovery.key", "out/a.key"))
	require.NoError(t, os.Rename("second/recovery.key", "out/b.key"))
	s.configure(settings)

	p := &service.Presence{}
	require.NoError(t, p.Publish(site.Absolute(s.data), service.Record{Command: service.Command, IsPaused: true}))
	t.Cleanup(p.Close)
	return s
}

const twoTargets = "targets: [TARGET, 'SEALED']\nfrom: TARGET\nkey: KEY"

func TestRejoinNamesTheOnlyTargetThatHasThePromotion(t *testing.T) {
	s := newMasterOfTwoTargets(t, twoTargets, "")
	for range 2 {
		for _, key := range []string{"", " --key out/a.key", " --key out/b.key"} {
			require.Regexp(t, `zodbrepl rejoin --dry-run .*--from \S+/t2\S* .*--key RECOVERY.KEY`,
				s.run(6, "rejoin"+key))
		}
		s.run(3, "backup") // the own repository learns of the promotion
	}
	s.run(0, "rejoin A --dry-run --key out/b.key --from SEALED")
}

func TestTheServiceFollowsTheTargetThatRejoinHasUsed(t *testing.T) {
	for _, from := range []string{"t2", "SEALED"} {
		t.Run(from, func(t *testing.T) {
			s := newMasterOfTwoTargets(t, twoTargets, " --full")
			s.run(0, "rejoin A --key out/b.key --from "+from)
			require.NoError(t, os.Remove("out/b.key"))
			s.run(0, "watch --once")
			require.True(t, same(t, s.data, "b/Data.fs"))
			require.Contains(t, string(s.read("site.yaml")), "from: file://"+s.words["SECOND"])
		})
	}
}

func TestRejoinKeepsASettingFromThatHasTheKeyOfATarget(t *testing.T) {
	s := newMasterOfTwoTargets(t, "targets: [TARGET, 'SEALED']\nfrom: 'WRITE'", "")
	before := s.read("site.yaml")
	require.Contains(t, s.run(2, "rejoin A --key out/b.key --from SECOND"), `to its URL in "targets"`)
	require.Equal(t, before, s.read("site.yaml"))
}

func TestAHostThatHasRejoinedNeverGoesBackToAnEarlierEpoch(t *testing.T) {
	for name, backupOptions := range map[string]string{"a delta": "", "a full backup": " --full"} {
		t.Run(name, func(t *testing.T) {
			s := newMasterOfTwoTargets(t, twoTargets, backupOptions)
			s.run(0, "rejoin A --key out/b.key --from SECOND")
			state := s.read(s.data + ".zodbrepl")

			refusal := s.run(6, "rejoin A --key out/a.key --from TARGET")
			require.Regexp(t, `(?s)epoch 2.*zodbrepl rejoin .*--from \S+/t2\S* .*--key RECOVERY.KEY`, refusal)
			require.NotContains(t, refusal, "--key "+site.Absolute("out/a.key"))
			require.Equal(t, state, s.read(s.data+".zodbrepl"))

			s.run(0, "rejoin A --key out/b.key --from SEALED")
			s.run(0, "watch --once")
			require.True(t, same(t, s.data, "b/Data.fs"))
		})
	}
}
