package main

import (
	"errors"
	"fmt"
	"os"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/cmd/zodbrepl/internal/site"
	"zodbrepl/filestorage"
	"zodbrepl/internal/testing/testkit"
)

// The hosts share a directory, and each handover leaves the off-site target without the last increments.
func TestOffsiteFollowsAHandoverAndBack(t *testing.T) {
	eachOffsite(t, func(t *testing.T, s *offsite) {
		require.NoError(t, os.Mkdir("share", 0o750))
		// Nothing is fetched from an encrypted directory.
		s.words["SHARE"] = "file://" + site.Absolute("share") + "?key=" + site.Absolute("keys/recovery.key")
		a, b := s.blobSite, blobSite{t, "b/Data.fs", "b/blobs", plainBlob}
		const onA, onB = " A --node-name a ", " B --node-name b "
		s.run(0, "backup"+onA+"-r repo --target SHARE --target WRITE")
		for i, turn := range []struct {
			from, to         string
			old, next        blobSite
			oldRepo, newRepo string
		}{{onA, onB, a, b, "-r repo", "-r b/repo"}, {onB, onA, b, a, "-r b/repo", "-r repo"}} {
			turn.old.upload(filestorage.OID(2+2*i), "second")
			watch := s.start("watch" + turn.to + "--from SHARE --accept-handover --interval 50ms")
			s.run(0, "backup"+turn.from+turn.oldRepo+" --target SHARE --wait-for 1")
			s.run(0, "handover"+turn.from+turn.oldRepo+" --target SHARE --target WRITE --to SHARE")
			s.printed.WriteString(watch.stderr.String())
			s.run(0, "watch --once"+turn.from+"--from SHARE")
			turn.next.upload(filestorage.OID(3+2*i), "second")
			s.run(0, "backup"+turn.to+turn.newRepo+" --target SHARE --target WRITE")
			s.run(0, "check"+turn.to+turn.newRepo+" --target SHARE --target WRITE")
			s.blobSite = turn.next
			s.requireRecovered("-r READ")
		}
		s.run(0, "verify -r READ")
	}, testkit.Size([]string{"encrypted bucket"}, append([]string{"sftp"}, offsiteKinds...))...)
}

// The promotion reaches the target from a repository without the last increment, which can then never arrive.
func TestOffsiteGetsTheFullBackupThatItNeeds(t *testing.T) {
	const onB = " B --node-name b -r b/repo "
	for name, backUp := range map[string]func(s *offsite){
		"from cron": func(s *offsite) { s.run(0, "backup"+onB+"--target WRITE") },
		"from ship": func(s *offsite) {
			require.Contains(s.t, s.run(6, "ship --node-name b -r b/repo --target WRITE"), "needs a full backup")
			s.run(0, "backup"+onB)
			s.run(0, "ship --node-name b -r b/repo --target WRITE")
		},
		"live": func(s *offsite) {
			live := s.start("backup --live" + onB + "--target WRITE")
			until(s.t, "a second full backup", func() bool { return len(s.stored(`\.fsz$`)) == 2 })
			s.stop(live)
		},
	} {
		t.Run(name, func(t *testing.T) {
			s := newOffsite(t, "encrypted directory")
			s.backup()
			s.upload(2, "second")
			s.run(0, "backup A -r repo")
			s.run(0, "ship -r repo --target b/repo")
			s.run(0, "watch --once B --node-name b --from b/repo")
			s.run(0, "promote B --node-name b")
			require.NoError(t, errors.Join(os.MkdirAll("out/log", 0o750),
				os.Link("b/repo/log/00002-0000000000", "out/log/00002-0000000000")))
			s.run(0, "ship -r out --target WRITE")
			s.blobSite = blobSite{t, "b/Data.fs", "b/blobs", plainBlob}
			s.upload(3, "second")
			s.run(0, "backup"+onB)
			require.Contains(t, s.run(2, "check"+onB+"--target WRITE"), "needs a full backup")
			backUp(s)
			s.run(0, "check"+onB+"--target WRITE")
			s.requireRecovered("-r READ")
		})
	}
}

// The master had handed over, and its successor had made no commit. The new host has the name and the path of either,
// or of none.
func TestOffsiteIsAllThatIsLeft(t *testing.T) {
	for _, host := range testkit.Size([]string{"a"}, []string{"a", "b", "c"}) {
		t.Run(host, func(t *testing.T) {
			s := newOffsite(t, "encrypted bucket")
			s.run(0, "backup A -r repo --target WRITE --node-name a")
			s.run(0, "watch --once B --from READ --node-name b")
			s.run(0, "promote B --node-name b")
			s.run(0, "backup B -r b/repo --target WRITE --node-name b")
			s.run(3, "backup A -r repo --target WRITE --node-name a --adopt") // a stale master
			s.run(3, "backup A -r repo --target WRITE --node-name a --adopt")
			writer := s.read("keys/writer.key")
			for _, lost := range []string{"a", "b", "repo", "keys/writer.key"} {
				require.NoError(t, os.RemoveAll(lost))
			}

			s.run(0, "keygen --recovery-key keys/recovery.key -o keys")
			require.Equal(t, writer, s.read("keys/writer.key"))
			require.Contains(t, s.run(2, "keygen --recovery-key keys/recovery.key -o keys"), "exists")
			require.Contains(t, s.run(2, "keygen --recovery-key keys/writer.key -o out"), "is a writer.key")
			require.NoError(t, os.Mkdir("a", 0o750))
			s.run(0, "recover -r READ -o a/Data.fs --blobs a/blobs")
			conf := fmt.Sprintf("<zeo>\naddress 8100\n</zeo>\n<filestorage 1>\npath %s\nblob-dir %s\n</filestorage>\n",
				site.Absolute(s.data), site.Absolute(s.blobs))
			require.NoError(t, os.WriteFile("zeo.conf", []byte(conf), 0o600))
			require.NoError(t, os.WriteFile("site.yaml", []byte("node-name: "+host+"\n"), 0o600))
			t.Setenv("ZODBREPL_CONFIG", site.Absolute("site.yaml"))
			steps := s.run(0, "init zeo.conf -r repo --target TARGET --key keys/writer.key")
			require.Contains(t, steps, "backup --adopt --storage main")
			preflight := s.run(2, "check --preflight --json")
			require.NoError(t, checkJSON("check", []byte(preflight)))
			for _, said := range []string{steps, preflight, s.run(3, "backup")} {
				require.Regexp(t, "b is lost for good.*backup --adopt", said)
				require.NotRegexp(t, "--replaced|--anew", said)
			}
			require.Regexp(t, "backup --adopt .*--target ", s.run(3, "backup A -r repo --target WRITE"))
			require.NotRegexp(t, "broken|missing|had no log", s.run(0, "backup --adopt"))
			s.upload(2, "second")
			s.run(0, "backup")
			require.NoError(t, os.Rename("keys/recovery.key", "out/recovery.key")) // a master must not keep it
			s.run(0, "check")
			require.NoError(t, os.Rename("out/recovery.key", "keys/recovery.key"))
			s.requireRecovered("-r READ")
		})
	}
}

// These are the steps of init --restore, for a site that does not use the service.
func TestSingleCommandsReplaceAllLostHosts(t *testing.T) {
	s := newOffsite(t, "encrypted bucket")
	s.run(0, "backup A -r repo --target WRITE --node-name lost")
	want := s.read(s.data)
	require.NoError(t, errors.Join(os.RemoveAll("a"), os.RemoveAll("repo"), os.Mkdir("a", 0o750)))
	s.writeZEOConf()
	t.Setenv("ZODBREPL_CONFIG", site.Absolute("site.yaml"))
	require.NoError(t, os.WriteFile("site.yaml", nil, 0o600))
	require.NoError(t, os.Remove("keys/writer.key"))
	s.run(0, "init zeo.conf -r repo --target TARGET --key keys/recovery.key")
	s.run(0, "recover --storage main -r TARGET --at latest -o a/Data.fs")
	s.run(0, "backup --adopt")
	s.run(0, "keygen --recovery-key keys/recovery.key -o keys")
	require.Equal(t, want, s.read(s.data))
	s.upload(2, "second")
	s.run(0, "backup")
	s.run(0, "check")
	s.requireRecovered("-r READ")
}
