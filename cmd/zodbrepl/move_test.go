package main

import (
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"zodbrepl/internal/testing/testkit"
)

// move is one way to bring the master from a/ and repo to c/ and c/repo.
type move struct {
	host       string
	repository string // copied, outdated, shared, or left
	isPromoted bool
	isBare     bool // only Data.fs and the blobs come along
}

// newMovingSite returns a site with a backup and a standby. OLD and NEW are the options of the two servers.
func newMovingSite(t *testing.T, kind string, m move) *offsite {
	s := newOffsite(t, kind)
	s.words["OLD"] = s.expand("--node-name a A -r repo --target WRITE")
	s.words["NEW"] = s.expand("--node-name " + m.host + " --data c/Data.fs --blobs c/blobs --target WRITE -r c/repo")
	if m.repository == "shared" {
		s.words["NEW"] = s.expand("--node-name " + m.host + " --data c/Data.fs --blobs c/blobs --target WRITE -r repo")
	}
	if m.isPromoted {
		require.NoError(t, os.Rename("a", "first"))
		require.NoError(t, os.Mkdir("a", 0o750))
		s.run(0, "backup --node-name first --data first/Data.fs --blobs first/blobs -r out --target WRITE")
		s.run(0, "watch --once --node-name a A --from READ")
		s.run(0, "promote --node-name a A")
		s.upload(2, "promoted")
	}
	s.run(0, "backup OLD")
	return s
}

// copyToNewServer copies the files of a move. The site then commits on the new server; old commits on the other.
func (s *offsite) copyToNewServer(m move) (old blobSite) {
	require.NoError(s.t, os.MkdirAll("c/repo", 0o750))
	if m.repository == "copied" || m.repository == "outdated" {
		require.NoError(s.t, os.CopyFS("c/repo", os.DirFS("repo")))
	}
	if m.repository == "outdated" {
		s.upload(3, "late")
		s.run(0, "backup OLD")
	}
	if m.isBare {
		require.NoError(s.t, os.WriteFile("c/Data.fs", s.read(s.data), 0o640))
		require.NoError(s.t, os.CopyFS("c/blobs", os.DirFS(s.blobs)))
	} else {
		require.NoError(s.t, os.CopyFS("c", os.DirFS("a")))
	}
	old = s.blobSite
	s.data, s.blobs = "c/Data.fs", "c/blobs"
	return old
}

func (m move) try(t *testing.T, kind string) {
	s := newMovingSite(t, kind, m)
	const follow = "watch --once --node-name b B --from READ"
	s.run(0, follow)
	old := s.copyToNewServer(m)

	refusals := []string{s.run(3, "backup NEW"), s.run(2, "check --preflight NEW"), s.run(2, "check NEW")}
	for _, refusal := range refusals {
		require.Regexp(t, "has moved here.*backup --adopt --target ", refusal)
		require.NotRegexp(t, " --anew", refusal)
	}
	printed := s.run(0, "backup NEW --adopt")
	if m.repository == "outdated" && strings.HasPrefix(kind, "encrypted") { // only the target has the late backup
		require.Regexp(t, "^[^\n]*is missing retained chains.*ship --all --key RECOVERY.KEY[^\n]*\n$", printed)
		printed = s.run(0, "ship --all --key keys/recovery.key -r c/repo --target WRITE --node-name "+m.host)
	}
	require.Empty(t, printed)

	refused := 3
	if m.isPromoted && !m.isBare && m.repository != "shared" { // two repositories differ, and have one node id
		refused = 5
	}
	require.Regexp(t, "former server|no longer the master", s.run(refused, "backup OLD"))
	s.upload(4, "moved")
	require.Empty(t, s.run(0, "backup NEW"))
	s.run(0, follow)
	require.True(t, same(t, s.data, "b/Data.fs"))
	s.run(0, "check NEW")
	s.requireRecovered("-r READ")

	old.upload(5, "stray")
	require.Contains(t, s.run(0, "rejoin --json --node-name a A --from READ"), `"transaction_count": 1`)
	s.run(0, "watch --once --node-name a A --from READ")
	require.True(t, same(t, s.data, old.data))
	s.run(3, "rejoin --dry-run --data c/Data.fs --from READ --node-name "+m.host)
}

func TestAMoveTakesOneOption(t *testing.T) {
	for _, m := range []move{
		{host: "c", repository: "left"},
		{host: "c", repository: "outdated", isBare: true},
		{host: "a", repository: "copied"},
		{host: "c", repository: "left", isPromoted: true},
		{host: "c", repository: "copied", isPromoted: true, isBare: true},
	} {
		t.Run(fmt.Sprint(m), func(t *testing.T) { m.try(t, "directory") })
	}
}

func TestEveryMoveIsAdopted(t *testing.T) {
	testkit.Long(t, "it makes 48 moves")
	for _, kind := range []string{"directory", "encrypted sftp", "encrypted bucket"} {
		for _, repository := range []string{"copied", "outdated", "shared", "left"} {
			for bits := range 8 {
				m := move{host: []string{"a", "c"}[bits&1],
					repository: repository, isPromoted: bits&2 != 0, isBare: bits&4 != 0}
				if kind == "directory" || m.host == "c" && !m.isBare {
					t.Run(fmt.Sprint(kind, m), func(t *testing.T) { m.try(t, kind) })
				}
			}
		}
	}
}

func TestAMoveThatLeavesBackedUpCommitsBehindIsRefused(t *testing.T) {
	m := move{host: "c", repository: "copied"}
	s := newMovingSite(t, "directory", m)
	old := s.copyToNewServer(m)
	old.upload(2, "late")
	s.run(0, "backup OLD")
	require.Contains(t, s.run(5, "backup NEW --adopt"), "that are missing from")

	require.NoError(t, os.WriteFile(s.data, s.read(old.data), 0o640))
	require.NoError(t, os.RemoveAll(s.blobs))
	require.NoError(t, os.Rename(old.blobs, s.blobs))
	s.run(0, "backup NEW --adopt")
}

// The successor has backed up no commit, so the stale Data.fs has everything that the target has.
func TestAScriptWithAdoptNeverPromotesAStaleMaster(t *testing.T) {
	m := move{host: "c", repository: "left", isBare: true}
	s := newMovingSite(t, "directory", m)
	s.run(0, "watch --once --node-name b B --from READ")
	s.run(0, "promote --node-name b B")
	s.copyToNewServer(m)
	s.loseRepository()
	for range 2 {
		s.run(3, "backup OLD --adopt")
		s.run(3, "backup NEW --adopt")
	}
	s.run(0, "backup --node-name b B -r b/repo --target WRITE")
}

func TestALiveBackupAdoptsAfterAMove(t *testing.T) {
	testkit.Long(t, "it starts processes")
	for _, repository := range []string{"copied", "outdated", "left"} {
		m := move{host: "c", repository: repository, isPromoted: repository == "copied"}
		t.Run(fmt.Sprint(m), func(t *testing.T) {
			s := newMovingSite(t, "directory", m)
			s.copyToNewServer(m)
			live := s.start("backup --live NEW --adopt")
			watch := s.start("watch --node-name b B --from READ")
			for _, content := range []string{"second", "third"} {
				s.upload(4, content)
				require.Eventually(t, func() bool {
					followed, _ := os.ReadFile("b/Data.fs")
					return string(followed) == string(s.read(s.data))
				}, time.Minute, 10*time.Millisecond)
			}
			s.stop(live)
			s.stop(watch)
			for line := range strings.Lines(live.stderr.String()) {
				// The standby may report the moment between the two entries of a promotion.
				if !strings.Contains(line, "condition=no-master") && !strings.Contains(line, "follows again") {
					require.NotContains(t, line, "WARN")
				}
			}
			s.requireRecovered("-r READ")
		})
	}
}

func TestInitOnANewServerNamesAdopt(t *testing.T) {
	for name, c := range map[string]struct {
		kind, key string
		move
	}{
		"a new repository":    {"directory", "none", move{repository: "left"}},
		"a copied repository": {"directory", "none", move{repository: "copied"}},
		"a promoted master":   {"directory", "none", move{repository: "copied", isPromoted: true}},
		"only writer.key":     {"encrypted directory", "keys/writer.key", move{repository: "copied"}},
	} {
		t.Run(name, func(t *testing.T) {
			s := newMovingSite(t, c.kind, c.move)
			s.copyToNewServer(c.move)
			s.writeZEOConf()
			steps := s.run(0, "init zeo.conf -r c/repo --target TARGET -o i.yaml --key "+c.key)
			require.Contains(t, steps, "backup --adopt --storage main")
		})
	}
}

func TestAPromotedMasterDoesNotMissTheTargetThatItHasFollowed(t *testing.T) {
	s := newMovingSite(t, "directory", move{isPromoted: true})
	s.words["OTHER"] = t.TempDir()
	s.configure("node-name: a\ntargets: [OTHER]")
	s.run(0, "ship --all")
	s.run(0, "retire TARGET")
	require.NoError(t, os.RemoveAll(s.dir))
	s.run(0, "backup")
	s.run(0, "check")
}
