package main

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"zodbrepl/cmd/zodbrepl/internal/site"
	"zodbrepl/filestorage"
	"zodbrepl/fixtures"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/testing/testkit"
	"zodbrepl/restore/restoretest"
	"zodbrepl/transport"
)

// packing is a site whose target WRITE has opted in to patches. The directory plain is a target that has not.
type packing struct {
	*offsite
	commits int
}

// newPacking returns one with a whole file and so many patches on it. Each chain but the last has two deltas.
func newPacking(t *testing.T, kind string, patches int) *packing {
	s := &packing{offsite: newOffsite(t, kind)}
	s.words["WRITE"] = transport.WithPatches(s.words["WRITE"])
	require.NoError(t, os.Mkdir("plain", 0o750))
	s.commit(s.data, 1, 20_000, false)
	s.backup()
	for range patches {
		s.day()
	}
	return s
}

// commit stores an object of about that size, which does not compress, and perhaps packs.
func (s *packing) commit(data string, object, size int, packs bool) {
	g, err := fixtures.Open(data, fixtures.Options{NoSync: true})
	require.NoError(s.t, err)
	defer g.Close()
	s.commits++
	text := fmt.Appendf(nil, "cpersistent.mapping\nPersistentMapping\n.V%x\n.", testkit.Noise(size+s.commits))
	_, err = g.Commit("", "", fixtures.Record{OID: fixtures.ByHand + 100 + filestorage.OID(object), Data: text})
	require.NoError(s.t, err)
	if packs {
		require.NoError(s.t, g.Pack(g.LastTID()))
	}
}

func (s *packing) pack() {
	s.commit(s.data, 2, 50, false)
	s.commit(s.data, 2, 50, true)
}

func (s *packing) day() {
	s.t.Helper()
	s.commit(s.data, 2, 50, false)
	s.backup()
	s.pack()
	s.backup()
}

func (s *packing) chains(where string) []repository.ListedChain {
	var l repository.Listing
	require.NoError(s.t, json.Unmarshal([]byte(s.run(0, "list --json -r "+where)), &l))
	return l.Chains
}

// requireForms takes a letter for each usable chain: W begins with a whole file, and p with a patch.
func (s *packing) requireForms(where, want string) {
	s.t.Helper()
	forms, chains := "", s.chains(where)
	for i, c := range chains {
		if full := c.Increments[0]; full.Base == "" {
			forms += "W"
			require.Greater(s.t, full.StoredSize, int64(20_000))
		} else {
			forms += "p"
			require.Equal(s.t, chains[i-1].Chain, full.Base)
			require.Less(s.t, full.StoredSize, int64(3000))
		}
	}
	require.Equal(s.t, want, forms, where)
}

// file returns the path of an increment in a directory.
func (s *packing) file(dir string, chain, increment int) string {
	return filepath.Join(dir, s.chains(dir)[chain].Increments[increment].File)
}

func (s *packing) change(path string, f func([]byte) []byte) {
	require.NoError(s.t, os.WriteFile(path, f(s.read(path)), 0o640))
}

func (s *packing) remove(pattern string) {
	paths, _ := filepath.Glob(pattern)
	require.NotEmpty(s.t, paths)
	for _, path := range paths {
		require.NoError(s.t, os.RemoveAll(path))
	}
}

func flipMiddle(b []byte) []byte { b[len(b)/2] ^= 1; return b }

func (s *packing) follow(from string) (printed string) {
	s.t.Helper()
	printed = s.run(0, "watch --once B --node-name b --from "+from)
	require.True(s.t, same(s.t, s.data, "b/Data.fs"))
	return printed
}

func TestEveryCommandWorksOnATargetWithPatches(t *testing.T) {
	kinds := []string{"directory", "encrypted bucket", "sftp", "bucket", "encrypted directory", "encrypted sftp"}
	for _, kind := range kinds[:testkit.Size(2, len(kinds))] {
		t.Run(kind, func(t *testing.T) {
			s := newPacking(t, kind, 1)
			s.follow("READ")
			s.commit(s.data, 2, 50, false)
			s.run(0, "backup A -r repo --target WRITE --name middle")
			middle := s.read(s.data)
			s.pack()
			s.remove("a/Data.fs.old")
			s.backup()
			s.upload(2, "second")
			s.backup()
			s.requireForms("WRITE", "Wpp")
			s.requireForms("repo", "WWW")
			require.Contains(t, s.run(0, "list -r WRITE"), "patch on "+s.chains("repo")[1].Chain)
			require.Contains(t, s.run(0, "status A -r repo"), "a patch of")
			require.NotContains(t, s.follow("READ"), "WARN")
			s.requireRecovered("-r READ")
			s.run(0, "recover -r READ --at name:middle -o out/middle.fs --blobs out/blobs")
			require.Equal(t, middle, s.read("out/middle.fs"))
			for _, line := range []string{"log -r READ", "check A -r repo --target WRITE", "diff READ a/Data.fs",
				"export -r READ --oid 0 -o out/root.zexp --scratch out", "drill -r READ --scratch out",
				"verify -r READ -f a/Data.fs", "verify --quick -r WRITE", "repair -r READ --from repo",
				"prune -r WRITE --keep-last 1 --cut-chains --drop-name middle"} {
				s.run(0, line)
			}
			s.requireForms("WRITE", "Wpp")
			s.run(0, "backup --full A -r repo --target WRITE")
			s.run(0, "prune -r WRITE --keep-last 1")
			s.requireForms("WRITE", "W")
		})
	}
}

func TestWithoutAnOptInNoPatchIsStoredAndStatusShowsTheSaving(t *testing.T) {
	s := newPacking(t, "directory", 0)
	s.words["WRITE"] = s.dir
	s.day()
	s.requireForms("WRITE", "WW")
	require.NoDirExists(t, "repo/patches")
	for _, entry := range s.stored("/log/") {
		require.Contains(t, string(s.read(entry)), `"format": 1,`)
	}
	require.Regexp(t, `patches would have saved each target about \d+\.\d KiB`, s.run(0, "status A -r repo"))
}

func TestTheOptionOfATargetOverridesTheSetting(t *testing.T) {
	s := newPacking(t, "directory", 0)
	s.configure("patches: yes\ntargets: [TARGET, 'file://" + site.Absolute("plain") + "?patches=no']")
	s.run(0, "backup")
	s.pack()
	s.run(0, "backup")
	s.requireForms("TARGET", "Wp")
	s.requireForms("plain", "WW")
	require.Contains(t, s.run(2, "ship --target file://TARGET?patches=maybe"), "patches=maybe")
}

func TestABackupKnowsTheOptInOfASeparateShipment(t *testing.T) {
	s := newPacking(t, "directory", 0)
	for _, line := range []string{"backup A -r repo", "repozo --backup -z -f a/Data.fs -r repo --blobs a/blobs"} {
		s.pack()
		s.run(0, line)
	}
	s.run(0, "ship -r repo --target WRITE")
	s.requireForms("WRITE", "Wpp")
}

func TestAPackThatMustStandAloneHasNoPatch(t *testing.T) {
	for name, c := range map[string]struct {
		before       func(*packing)
		options, why string
	}{
		"a large patch":  {func(s *packing) { s.commit(s.data, 3, 20_000, false) }, "", "exceeds a quarter"},
		"no compression": {func(*packing) {}, "--codec none", "the codec is none"},
		"--full":         {func(*packing) {}, "--full", "asked for"},
	} {
		t.Run(name, func(t *testing.T) {
			testkit.OneIn(t, 2)
			s := newPacking(t, "directory", 0)
			c.before(s)
			s.pack()
			s.remove("a/Data.fs.old")
			require.Empty(t, s.run(0, "backup A -r repo --target WRITE "+c.options))
			s.requireForms("WRITE", "WW")
			require.Contains(t, s.run(0, "status A -r repo"), c.why)
			require.NotContains(t, strings.Join(filesBelow(t, "repo"), " "), ".tmp")
		})
	}
}

func TestAWholeFileIsDueHoweverOftenTheSitePacks(t *testing.T) {
	s, began := newPacking(t, "directory", 0), time.Now()
	at := func(day int) { t.Setenv("ZODBREPL_NOW", began.AddDate(0, 0, day).Format(time.RFC3339)) }
	for _, day := range []int{15, 29, 31, 40} {
		at(day)
		s.pack()
		s.backup()
		s.run(0, "prune -r repo --keep-last 1")
	}
	s.requireForms("WRITE", "WppWp")
	require.Len(t, filesBelow(t, "repo/patches"), 1)
	at(62)
	s.backup()
	s.backup()
	s.requireForms("WRITE", "WppWpW")
}

func TestAStackOfPatchesHasALimit(t *testing.T) {
	testkit.Long(t, "it packs 65 times")
	s, never := newPacking(t, "directory", 0), time.Now().Add(6*time.Hour)
	for range 65 {
		s.requireRecovered("-r READ")
		s.pack()
		s.run(0, fmt.Sprintf("backup A -r repo --target WRITE --full-at %02d:00-%02[1]d:30", never.Hour()))
	}
	s.requireForms("WRITE", "W"+strings.Repeat("p", 64)+"W")
}

func TestAStandbyBuildsAPackFromItsOwnFileOrElseFromTheRepository(t *testing.T) {
	for _, from := range []string{"TARGET", "repo"} {
		s := newPacking(t, "directory", 0)
		s.follow(from)
		s.day()
		unread := s.file(s.dir, 0, 0)
		if from == "repo" {
			unread = s.file(from, 1, 0)
		}
		s.change(unread, flipMiddle)
		require.NotContains(t, s.follow(from), "WARN")
		s.change(unread, flipMiddle)

		s.commit(s.data, 3, 40_000, false) // the end hash no longer covers the first object
		s.backup()
		s.follow(from)
		restoretest.Overwrite(t, "b/Data.fs", int64(len(s.read("b/Data.fs"))-100_000), []byte("damage"))
		s.day()
		require.Contains(t, s.follow(from), "was read from the repository")
	}
}

func TestAPromotedStandbyContinuesATargetWithPatches(t *testing.T) {
	for _, kind := range []string{"directory", "encrypted directory"} {
		s := newPacking(t, kind, 2)
		s.follow("READ")
		s.run(0, "promote --data b/Data.fs --from READ --node-name b")
		s.data, s.blobs = "b/Data.fs", "b/blobs"
		for range 2 {
			s.run(0, "backup B -r b/repo --target WRITE --node-name b")
			s.pack()
		}
		s.run(0, "backup B -r b/repo --target WRITE --node-name b")
		s.requireForms("b/repo", "WWW")
		s.requireForms("WRITE", map[bool]string{false: "Wpppp", true: "WppWpp"}[s.isEncrypted()])
		s.requireRecovered("-r READ")
		s.run(0, "rejoin A --from READ")
		s.run(0, "watch --once A --from READ")
		require.True(t, same(t, s.data, "a/Data.fs"))
	}
}

func TestATargetThatBecomesTheRepositoryGetsAWholeFile(t *testing.T) {
	s := newPacking(t, "directory", 1)
	s.follow("READ")
	s.run(0, "promote --data b/Data.fs --from READ --node-name b")
	require.Contains(t, s.run(0, "backup B -r TARGET --node-name b"), "repozo cannot read")
	s.requireForms("TARGET", "WpW")
}

func TestInitOptsInForNewBucketsAndEncryptedTargets(t *testing.T) {
	for _, c := range []struct {
		kind, before string
		optsIn       bool
	}{
		{"bucket", "", true},
		{"encrypted directory", "", true},
		{"encrypted directory", "WRITE", false},
		{"encrypted directory", "TARGET", false},
		{"directory", "", false},
	} {
		t.Run(c.kind+" "+c.before, func(t *testing.T) {
			s, code := newOffsite(t, c.kind), map[string]int{"TARGET": 1}[c.before]
			if s.writeZEOConf(); c.before != "" {
				s.run(0, "backup A -r repo --target "+c.before)
			}
			for range 2 {
				s.run(code, "init zeo.conf -r repo -o i.yaml --target WRITE")
			}
			require.Equal(t, c.optsIn, strings.Contains(string(s.read("i.yaml")), "patches=yes"))
		})
	}
}

func TestAHandoverSendsAPackAsAPatch(t *testing.T) {
	s := newPacking(t, "directory", 0)
	s.start("watch B --from READ --accept-handover --interval 50ms --node-name b")
	s.run(0, "wait --from WRITE -f a/Data.fs")
	s.pack()
	s.run(0, "handover A -r repo --to WRITE")
	s.requireForms("WRITE", "Wp")
	require.True(t, same(t, s.data, "b/Data.fs"))
}
