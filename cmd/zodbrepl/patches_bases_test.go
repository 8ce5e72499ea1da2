package main

import (
	"bytes"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"zodbrepl/cmd/zodbrepl/internal/site"
	"zodbrepl/filestorage/patch"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/catalog"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/retention"
	"zodbrepl/internal/sys/crashpoint"
	"zodbrepl/internal/testing/testkit"
	"zodbrepl/transport"
)

// ship sends without the audit, which would heal the target.
func (s *packing) ship() {
	_, err := transport.Ship(hostContext(s.t), transport.ShipOptions{Repository: backend.Dir(site.Absolute("repo")),
		Targets: []string{s.words["WRITE"]}})
	require.NoError(s.t, err)
}

func newestOf[T any](all []T) T { return all[len(all)-1] }

func TestNoPatchIsSentOntoABaseInDoubt(t *testing.T) {
	for name, harm := range map[string]func(*packing){
		"the whole file is lost": func(s *packing) { s.remove(s.file(s.dir, 0, 0)) },
		"a delta is lost":        func(s *packing) { s.remove(s.file(s.dir, 0, 1)) },
		"a patch is cut":         func(s *packing) { os.Truncate(s.file(s.dir, 1, 0), 60) },
		"an entry is lost":       func(s *packing) { s.remove(s.dir + "/log/*02") },
		"damage is known": func(s *packing) {
			s.change(s.file(s.dir, 0, 1), flipMiddle)
			s.run(4, "verify -r READ")
		},
		"a standby has met damage": func(s *packing) {
			s.ship()
			s.run(0, "watch --once B --node-name b --from READ")
			s.commit(s.data, 2, 50, false)
			s.backup()
			s.change(newestOf(s.stored("deltafsz$")), flipMiddle)
			s.run(4, "watch --once B --node-name b --from READ")
			s.pack()
			s.run(0, "backup A -r repo")
		},
		"the master's patch is damaged": func(s *packing) {
			s.change(newestOf(filesBelow(s.t, "repo/patches")), flipLast)
		},
		"an earlier run has left the patch": func(s *packing) {
			s.ship()
			s.remove(newestOf(s.stored("/log/")))
			s.remove(s.file(s.dir, 0, 1))
		},
	} {
		t.Run(name, func(t *testing.T) {
			testkit.OneIn(t, 2)
			s := newPacking(t, "directory", 1)
			s.pack()
			s.run(0, "backup A -r repo")
			harm(s)
			s.ship()
			require.Equal(t, s.read(s.file("repo", len(s.chains("repo"))-1, 0)), s.read(newestOf(s.stored(`\.fsz$`))))
			s.requireRecovered("-r READ")
		})
	}
}

func TestNoPatchIsSentAfterAFailedDrill(t *testing.T) {
	s := newPacking(t, "encrypted directory", 1)
	s.change(s.stored("deltafsz$")[0], flipMiddle)
	s.run(4, "drill -r READ --scratch out")
	s.day()
	s.requireForms("READ", "WpW")
	s.requireRecovered("-r READ")
}

func TestVerifyHasAStepForTheLostEntryOfAPatch(t *testing.T) {
	s := newPacking(t, "directory", 2)
	s.remove(s.dir + "/log/*04")
	require.Regexp(t, "(?s)its full backup is unusable.*next: .*zodbrepl repair", s.run(6, "verify -r READ"))
}

func TestAnUnverifiedRecoveryNamesTheBaseInWhichItEnds(t *testing.T) {
	s := newPacking(t, "directory", 2)
	delta := s.file(s.dir, 0, 1)
	s.change(delta, flipLast)
	printed := s.run(4, "recover -r READ --no-blobs -o out/Data.fs --unverified")
	require.Contains(t, printed, "its base "+filepath.Base(delta))
	require.Contains(t, printed, "which may be incomplete")
}

func TestAPatchWithoutItsEntryIsKeptOrReplacedWithWriterKey(t *testing.T) {
	for option, forms := range map[string]string{"patches=yes": "Wp", "patches=no": "WW"} {
		s := newPacking(t, "encrypted directory", 1)
		s.remove(newestOf(s.stored("/log/0")))
		s.words["WRITE"] = strings.Replace(s.words["WRITE"], "patches=yes", option, 1)
		s.ship()
		s.requireForms("WRITE", forms)
		s.run(0, "verify --quick -r WRITE")
	}
}

func TestDamageBelowAPatchIsNamedAndRepaired(t *testing.T) {
	for name, at := range map[string][2]int{"whole file": {0, 0}, "delta": {0, 1}, "patch": {1, 0}, "top": {2, 0}} {
		for harm, code := range map[string]int{"flipped": 4, "lost": 6} {
			t.Run(name+" "+harm, func(t *testing.T) {
				testkit.OneIn(t, 3)
				s := newPacking(t, "directory", 2)
				file := s.file(s.dir, at[0], at[1])
				if s.change(file, flipMiddle); harm == "lost" {
					s.remove(file)
					require.Contains(t, s.run(2, "check A -r repo --target WRITE"), filepath.Base(file))
				}
				require.Contains(t, s.run(code, "recover -r READ --no-blobs -o out/Data.fs"), filepath.Base(file))
				require.Contains(t, s.run(code, "verify --quick --json -r READ"), filepath.Base(s.file("repo", 2, 0)))
				s.run(0, "repair -r READ --from repo")
				s.requireRecovered("-r READ")
				s.run(0, "check A -r repo --target WRITE")
			})
		}
	}
}

func TestAWholeFileReplacesAPatchWhoseBaseNoCopyHas(t *testing.T) {
	s := newPacking(t, "directory", 3)
	s.run(0, "prune -r repo --keep-last 2")
	s.remove(s.file(s.dir, 0, 1))
	s.run(6, "prune -r TARGET --keep-last 1 --orphans --ignore-damage")
	s.run(4, "repair -r READ --from repo")
	s.requireForms("READ", "WWp")
	s.requireRecovered("-r READ")
	s.run(0, "prune -r TARGET --keep-within 1y --ignore-damage")
	require.Len(t, s.stored(`\.fsz$`), 4, "the delta may turn up")
	s.run(0, "prune -r TARGET --keep-last 1")
	s.requireForms("READ", "Wp")
	s.run(0, "verify -r READ")
}

func TestACopyWithPatchesServesOneWithout(t *testing.T) {
	s := newPacking(t, "directory", 2)
	s.run(0, "prune -r repo --keep-last 1")
	file := s.file("repo", 0, 0)
	whole := s.read(file)
	s.remove(file)
	s.configure("targets: ['WRITE']")
	s.requireRecovered("")
	s.run(0, "repair -r repo --from READ")
	require.Equal(t, whole, s.read(file))

	relay := "ship -r TARGET --target plain --target file://" + site.Absolute("out") + "?patches=yes"
	s.run(0, relay)
	s.day()
	s.run(0, relay)
	s.requireForms("plain", "WW")
	s.requireForms("out", "Wppp")
	s.requireRecovered("-r plain")
	s.requireRecovered("-r out")
}

func TestAWholeFileWithOtherBytesIsNotSent(t *testing.T) {
	s := newPacking(t, "directory", 1)
	s.change(newestOf(s.stored("/log/")), func(b []byte) []byte {
		return bytes.Replace(b, []byte(`"codec_level": 6`), []byte(`"codec_level": 1`), 1)
	})
	require.Contains(t, s.run(6, "ship -r TARGET --target plain"), "add patches=yes")
	require.Empty(t, s.chains("plain"))
	s.run(0, "ship -r TARGET --target plain --patches")
	s.requireRecovered("-r plain")
}

func TestPatchesAreRecoveredAndRetainedWithoutTheirEntries(t *testing.T) {
	for _, lost := range []string{"/log/*02", "/log/*03", "/log/*04", "/log/*07", "/log"} {
		s := newPacking(t, "directory", 2)
		s.remove(s.dir + lost)
		if lost == "/log/*04" { // as in any chain, the entries of deltas need that of their full backup
			s.run(4, "recover -r READ --no-blobs -o out/Data.fs --unverified")
		} else {
			s.run(0, "recover -r READ --no-blobs -o out/Data.fs")
		}
		require.True(t, same(t, s.data, "out/Data.fs"), lost)
		files := s.stored("fsz$")
		retention.Prune(hostContext(t), backend.Dir(s.dir), retention.Options{Keep: retention.Keep{Last: 1},
			Orphans: true, IgnoreDamage: true}) // it may refuse
		require.Equal(t, files, s.stored("fsz$"), lost)
	}
}

func TestAnUnverifiedRecoveryAppliesPatches(t *testing.T) {
	s := newPacking(t, "directory", 2)
	s.change(s.file(s.dir, 1, 0), func(b []byte) []byte { b[patch.HeaderSize-1] ^= 1; return b })
	s.run(4, "recover -r READ --no-blobs -o out/Data.fs --unverified")
	require.True(t, same(t, s.data, "out/Data.fs"))
}

func TestAPruneLeavesNoPatchWithoutItsBaseAtAnyPoint(t *testing.T) {
	defer func(usual int) { catalog.Recent = usual }(catalog.Recent)
	for _, recent := range []int{catalog.Recent, 1} {
		s := newPacking(t, "directory", 0)
		s.pack() // a chain that is too short to be abridged
		s.backup()
		for range 3 {
			s.day()
		}
		s.run(0, "backup --full A -r repo --target WRITE")
		s.day()
		s.day()
		root, target := s.file(s.dir, 5, 0), backend.Dir(s.dir)
		catalog.Recent = recent
		points, o := 0, retention.Options{Keep: retention.Keep{Last: 1}, CutChains: true}
		s.change(root, flipMiddle)
		_, err := retention.Prune(hostContext(t), target, o)
		require.ErrorContains(t, err, filepath.Base(root), "the newest chain is only as good as its base")
		s.change(root, flipMiddle)

		res, err := retention.Prune(crashpoint.With(hostContext(t), func(point string) {
			if point == "marked" {
				points++
				require.NotContains(t, s.run(0, "list -r READ"), "problem")
			}
		}), target, o)
		require.NoError(t, err)
		require.Equal(t, recent == 1, points > 1, "rounds")
		require.Equal(t, []string{"base of " + string(res.Chains[6].Chain)}, res.Chains[5].Reasons)
		s.requireForms("READ", "Wpp")
		s.run(0, "verify -r READ")
	}
}

func TestAGapInAnOldBaseIsOneInEachChainOnIt(t *testing.T) {
	defer func(usual int) { catalog.Recent = usual }(catalog.Recent)
	s := newPacking(t, "directory", 3)
	s.remove(s.file(s.dir, 0, 1))
	catalog.Recent = 1
	s.requireForms("READ", "W")
	s.run(6, "recover --dry-run -r READ --no-blobs -o out/Data.fs")
	s.run(0, "backup --full A -r repo")
	s.ship()
	planned := s.run(0, "prune --json --dry-run -r READ --keep-last 1")
	require.Equal(t, 2, strings.Count(planned, `"increment_count": 3`), "orphans are known whole")
	s.run(0, "prune -r READ --keep-last 1 --orphans")
	require.Len(t, s.stored("fsz$"), 1)
}

func TestABaseWithALostEntryStaysUntilThePatchesOnItHaveExpired(t *testing.T) {
	harms := map[string]func(s *packing, entry string){
		"short": func(s *packing, entry string) { s.damage(entry, func(b []byte) []byte { return b[:len(b)/2] }) },
		"removed": func(s *packing, entry string) {
			if s.bucket != nil {
				s.bucket.Delete(entry)
			} else {
				s.remove(entry)
			}
		},
	}
	bases := map[string]struct {
		deltas int
		entry  string
	}{
		"the first full backup":    {2, "01"},
		"a delta":                  {2, "02"},
		"the last delta":           {2, "03"},
		"a patch":                  {2, "04"},
		"a full backup on its own": {0, "01"},
		"a patch on its own":       {0, "02"},
	}
	for _, kind := range []string{"directory", "encrypted bucket"} {
		for name, harm := range harms {
			for lost, base := range bases {
				t.Run(kind+"/"+name+"/"+lost, func(t *testing.T) {
					testkit.OneIn(t, 6)
					s := newTwoPatches(t, kind, base.deltas)
					s.run(0, "backup --full A -r repo --target WRITE")
					harm(s, s.stored("/log/.*" + base.entry + "$")[0])
					s.later(400 * 24 * time.Hour) // a bucket lets a file without an entry go like one in quarantine

					const ofIncrements = `fsz$|/log/`
					files := s.stored(ofIncrements)
					for _, age := range []string{"9d", "1d"} { // the policy retains the base, and then only the patch
						prune := s.expand("zodbrepl prune -r READ --quarantine-age 1d --keep-within " + age)
						reviewed(t.Context(), strings.Fields(prune), io.Discard, io.Discard) // it may refuse
						require.Equal(t, files, s.stored(ofIncrements), age)
					}

					s.run(0, "prune -r READ --keep-last 1")
					s.requireForms("READ", "W")
					s.run(0, "verify -r READ")
				})
			}
		}
	}
}

// newTwoPatches returns a site with a whole backup and a patch, each with some deltas, and a patch of two days later.
func newTwoPatches(t *testing.T, kind string, deltas int) *packing {
	s := newPacking(t, kind, 0)
	for i := range 2 {
		for range deltas {
			s.commit(s.data, 2, 50, false)
			s.backup()
		}
		s.pack()
		require.NoError(t, os.Remove(s.data+".old")) // else the backup makes a delta from it
		if i == 1 {
			s.later(48 * time.Hour)
		}
		s.backup()
	}
	s.requireForms("READ", "Wpp")
	return s
}

func TestANameRetainsTheBasesOfItsChain(t *testing.T) {
	s := newPacking(t, "directory", 1)
	s.commit(s.data, 2, 50, false)
	s.run(0, "backup A -r repo --target WRITE --name middle")
	s.day()
	s.remove(s.dir + "/hints")
	s.run(0, "repozo --backup -F -k -z -f a/Data.fs -r TARGET --blobs a/blobs")
	s.requireForms("READ", "WpW")
	needs, err := retention.Needed(t.Context(), backend.Dir(s.dir), history.Name{Epoch: 2}, history.Name{})
	require.NoError(t, err)
	require.Contains(t, needs.Files, filepath.Base(s.file(s.dir, 0, 1)))
}

func TestTheBasesOfAPatchAreLocked(t *testing.T) {
	testkit.Long(t, "it waits for the clock of the store")
	s := &packing{offsite: newImmutable(t, "encrypted bucket")}
	s.words["WRITE"] += "&patches=yes"
	s.commit(s.data, 1, 20_000, false)
	s.day()
	s.day()
	s.words["WRITE"] += "&lock=1d"
	s.run(0, "ship -r repo --target WRITE")
	s.day()
	s.requireLocked()
	s.requireForms("PAST", "Wppp")
}
