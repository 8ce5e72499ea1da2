package main

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"zodbrepl/filestorage"
	"zodbrepl/fixtures"
	"zodbrepl/incremental/copies/auditstate"
	"zodbrepl/internal/testing/testkit"
)

// uncomparedSite makes a full backup while an entry is lost. It returns the good Data.fs, and what restores the entry.
func uncomparedSite(t *testing.T, number int, isDamaged bool) (s *offsite, good []byte, heal func()) {
	s = newOffsite(t, "directory")
	s.configure("keep-last: 1")
	for i := range filestorage.OID(4) {
		s.upload(2+i, "more")
		s.run(0, "backup")
	}
	good, entry := s.read(s.data), fmt.Sprintf("repo/log/00001-%010d", number)
	require.NoError(t, os.Rename(entry, "aside"))
	if isDamaged {
		require.NoError(t, os.WriteFile(s.data, misspelt(good), 0o640))
	}
	require.Contains(t, s.run(0, "backup --full"), "cannot be compared")
	return s, good, func() { require.NoError(t, os.Rename("aside", entry)) }
}

func TestAFullBackupThatWasNotComparedIsNotForgotten(t *testing.T) {
	for _, number := range []int{1, 2} {
		for _, isDamaged := range []bool{false, true} {
			t.Run(fmt.Sprint(number, isDamaged), func(t *testing.T) {
				s, good, heal := uncomparedSite(t, number, isDamaged)
				heal()
				s.run(0, "verify")
				s.run(0, "backup --full")
				require.Contains(t, s.run(1, "check"), "backup --deep")
				require.Contains(t, s.run(0, "prune -v"), "unrepaired uncompared-data")
				if isDamaged {
					require.Contains(t, s.run(4, "backup --deep"), "zodbrepl repair")
					s.run(4, "verify")
					s.run(0, "repair -f a/Data.fs -r repo")
				}
				require.Empty(t, s.run(0, "backup --deep"))
				s.run(0, "check")
				s.run(0, "prune")
				require.NoFileExists(t, "repo/log/00001-0000000001")
				s.run(0, "recover -r repo -o out/Data.fs --blobs out/blobs")
				require.Equal(t, good, s.read("out/Data.fs"))
			})
		}
	}
}

func TestAComparisonIsMadeUpOnceTheAuditHasHealedTheChain(t *testing.T) {
	for name, c := range map[string]struct {
		isDamaged, isPacked bool
		code                int
	}{"a sound Data.fs": {}, "a packed one": {isPacked: true}, "a damaged one": {isDamaged: true, code: 4}} {
		t.Run(name, func(t *testing.T) {
			s := newOffsite(t, "directory")
			s.configure("targets: ['WRITE']")
			for i := range filestorage.OID(4) {
				s.upload(2+i%2, "more")
				s.run(0, "backup")
			}
			require.NoError(t, os.Remove("repo/log/00001-0000000002"))
			if c.isDamaged {
				require.NoError(t, os.WriteFile(s.data, misspelt(s.read(s.data)), 0o640))
			}
			require.NoError(t, os.Rename(s.dir, "away"))
			require.Contains(t, s.run(1, "backup --full"), "cannot be compared")
			require.NoError(t, os.Rename("away", s.dir))

			s.later(24 * time.Hour)
			require.Contains(t, s.run(0, "backup"), "files were restored")
			require.Contains(t, s.run(1, "check"), "was not compared")
			if c.isPacked {
				g, err := fixtures.Open(s.data, fixtures.Options{NoSync: true})
				require.NoError(t, err)
				require.NoError(t, errors.Join(g.Pack(g.LastTID()), g.Close()))
				s.run(0, "backup")
			}
			s.run(c.code, "backup")
			require.NotContains(t, s.run(min(c.code, 2), "check"), "was not compared")
		})
	}
}

func TestAHealingThatDoesNotHelpCostsOneComparison(t *testing.T) {
	s, _, _ := uncomparedSite(t, 2, false)
	healing := auditstate.Healing{At: time.Now(), Files: 1}
	_, err := auditstate.OfOwn("repo").AddHealing(t.Context(), healing, healing.At)
	require.NoError(t, err)
	findings, err := filepath.Glob("repo/findings/damaged-repository.*")
	require.NoError(t, err)
	for _, name := range findings {
		require.NoError(t, os.Remove(name))
	}
	require.Contains(t, s.run(0, "backup -v"), "comparing Data.fs with all")
	require.NotContains(t, s.run(0, "backup -v"), "comparing Data.fs with all")
}

func TestAComparisonThatStaysImpossibleCanBeGivenUp(t *testing.T) {
	for _, number := range []int{1, 2} {
		t.Run(fmt.Sprint(number), func(t *testing.T) {
			s, _, _ := uncomparedSite(t, number, false)
			require.Regexp(t, "still cannot be compared.*backup --replaced", s.run(0, "backup --deep"))
			require.Contains(t, s.run(0, "status"), "was not compared")
			s.run(0, "backup --replaced")
			require.NotContains(t, s.run(0, "status"), "was not compared")
		})
	}
}

func TestANewRepositoryComparesWithTheLogOfATarget(t *testing.T) {
	for _, node := range []string{"A", "B"} {
		for _, isDamaged := range []bool{false, true} {
			t.Run(fmt.Sprint(node, isDamaged), func(t *testing.T) {
				s := newOffsite(t, "encrypted directory")
				for i := range filestorage.OID(4) {
					s.upload(2+i, "more")
					s.backup()
				}
				good, data := s.read(s.data), s.data
				if node == "B" {
					s.run(0, "watch --once B --from READ")
					s.run(0, "promote B --from READ")
					data = "b/Data.fs"
				}
				backup := "backup -r b/repo --target WRITE " + node
				if isDamaged {
					require.NoError(t, os.WriteFile(data, misspelt(good), 0o640))
					s.run(4, backup)
					s.run(2, "check -r b/repo --target WRITE "+node)
					s.run(0, "repair -r b/repo --from READ -f "+data)
					require.Equal(t, good, s.read(data))
				}
				require.NotContains(t, s.run(0, backup), "cannot be compared")
				if node == "A" {
					s.acceptEmptied("check -r b/repo --target WRITE A")
				}
				s.run(0, "check -r b/repo --target WRITE "+node)
			})
		}
	}
}

func TestANewRepositoryComparesAPackedFileWithTheRecordsOfATarget(t *testing.T) {
	for _, key := range []string{"READ", "WRITE"} {
		for _, code := range []int{0, 4} {
			t.Run(fmt.Sprint(key, code), func(t *testing.T) {
				s := newOffsite(t, "encrypted directory")
				s.backup()
				s.upload(2, "more")
				s.backup()
				g, err := fixtures.Open(s.data, fixtures.Options{NoSync: true})
				require.NoError(t, err)
				require.NoError(t, g.Pack(g.LastTID()))
				require.NoError(t, g.Close())
				require.NoError(t, os.RemoveAll(s.data+".old"))
				good := s.read(s.data)
				if code != 0 {
					require.NoError(t, os.WriteFile(s.data, misspelt(good), 0o640))
				}
				backup, check := "backup -r b/repo A --target ", "check -r b/repo --target WRITE A"
				if key == "WRITE" {
					require.Contains(t, s.run(0, backup+key), "cannot be compared")
					backup = "backup -r b/repo A --deep --target "
					require.Contains(t, s.run(0, backup+key), "recovery.key")
					require.Contains(t, s.run(1, check), "recovery.key")
				}
				if s.run(code, backup+"READ"); code != 0 {
					s.run(2, check)
					s.run(0, "repair -r b/repo -f a/Data.fs")
				}
				s.acceptEmptied(check)
				s.run(0, check)
				s.run(0, "recover -r READ -o out/Data.fs --blobs out/blobs")
				require.Equal(t, good, s.read("out/Data.fs"))
				require.Equal(t, good, s.read(s.data))
			})
		}
	}
}

// None of these repositories gets the entries before the promotion.
func TestAPromotedHostComparesWithTheChainThatItHasApplied(t *testing.T) {
	for name, promote := range map[string]func(s *offsite, harm func(data string)) (options string){
		"while the target was down": func(s *offsite, harm func(string)) string {
			require.NoError(s.t, os.Rename(s.dir, s.dir+".down"))
			s.run(0, "promote B --from READ --outage-limit 1s")
			harm("b/Data.fs")
			require.NoError(s.t, os.Rename(s.dir+".down", s.dir))
			return "B -r b/repo"
		},
		"and backed up while it was down": func(s *offsite, harm func(string)) string {
			require.NoError(s.t, os.Rename(s.dir, s.dir+".down"))
			s.run(0, "promote B --from READ --outage-limit 1s")
			harm("b/Data.fs")
			s.run(0, "backup B -r b/repo")
			s.run(1, "backup B -r b/repo --target WRITE")
			require.NoError(s.t, os.Rename(s.dir+".down", s.dir))
			return "B -r b/repo"
		},
		"ahead of the target": func(s *offsite, harm func(string)) string {
			s.upload(3, "ahead")
			s.run(0, "backup A -r repo")
			s.run(0, "promote B --from repo")
			harm("b/Data.fs")
			return "B -r b/repo"
		},
		"for the second time": func(s *offsite, harm func(string)) string {
			s.run(0, "promote B --from READ")
			s.run(0, "backup B -r b/repo --target WRITE")
			s.run(0, "rejoin A --from READ")
			s.run(0, "watch --once A --from READ")
			s.run(0, "promote A --from READ")
			harm("a/Data.fs")
			return "A -r repo"
		},
	} {
		for _, isDamaged := range []bool{false, true} {
			t.Run(fmt.Sprint(name, isDamaged), func(t *testing.T) {
				testkit.OneIn(t, 2)
				s := newOffsite(t, "encrypted directory")
				s.backup()
				s.upload(2, "more")
				s.backup()
				s.run(0, "watch --once B --from READ")
				var data string
				var good []byte
				options := promote(s, func(path string) {
					if data, good = path, s.read(path); isDamaged {
						require.NoError(t, os.WriteFile(data, misspelt(good), 0o640))
					}
				})
				if isDamaged {
					s.run(4, "backup --target WRITE "+options)
					s.run(2, "check --target WRITE "+options)
					s.run(0, "repair --from READ "+options)
					require.Equal(t, good, s.read(data))
				}
				require.NotContains(t, s.run(0, "backup --target WRITE "+options), "compared")
				require.NotContains(t, s.run(0, "backup -v --target WRITE "+options), "comparing")
				s.run(0, "check --target WRITE "+options)
				s.run(0, "recover -r READ -o out/Data.fs --blobs out/blobs")
				require.Equal(t, good, s.read("out/Data.fs"))
			})
		}
	}
}

func TestAnEmptyRepositoryDoesNotVouchForKnownDamage(t *testing.T) {
	s := newOffsite(t, "directory")
	s.run(0, "backup A -r repo")
	require.NoError(t, os.WriteFile(s.data, misspelt(s.read(s.data)), 0o640))
	s.run(4, "verify A -r repo")
	s.run(4, "backup A -r b/repo")
	s.run(4, "verify A -r b/repo")
	s.run(2, "check A -r b/repo")
	s.run(0, "repair A -r repo")
	s.run(0, "backup A -r b/repo --replaced")
	s.run(0, "check A -r b/repo")
}

func TestAChainThatExpiresBeforeAPromotedHostHasComparedItIsAFinding(t *testing.T) {
	for target, code := range map[string]int{"WRITE": 1, "out": 0} { // the second never had it
		t.Run(target, func(t *testing.T) {
			s, good, back := promotedBlind(t)
			require.NoError(t, os.WriteFile("b/Data.fs", good, 0o640))
			s.run(0, "backup B -r b/repo")
			if target == "WRITE" {
				back()
			}
			s.run(0, "ship -r b/repo --target "+target)
			s.run(0, "prune --keep-last 1 -r "+target)
			s.run(0, "backup B -r b/repo --target "+target)
			s.run(code, "check B -r b/repo --from b/repo")
			s.run(0, "backup B -r b/repo --replaced --target "+target)
			s.run(0, "check B -r b/repo --from b/repo")
		})
	}
}

// promotedBlind has a promoted host with a damaged Data.fs, whose only other copy is down. It returns the good bytes,
// and what ends the outage.
func promotedBlind(t *testing.T) (s *offsite, good []byte, back func()) {
	s = newOffsite(t, "directory")
	s.backup()
	s.upload(2, "more")
	s.backup()
	s.run(0, "watch --once B --from READ")
	require.NoError(t, os.Rename(s.dir, s.dir+".down"))
	s.run(0, "promote B --from READ --outage-limit 1s")
	good = s.read("b/Data.fs")
	require.NoError(t, os.WriteFile("b/Data.fs", misspelt(good), 0o640))
	return s, good, func() { require.NoError(t, os.Rename(s.dir+".down", s.dir)) }
}

func TestAComparisonThatWaitsForATargetRetainsItsChain(t *testing.T) {
	s, good, back := promotedBlind(t)
	s.run(0, "backup B -r b/repo")
	s.run(1, "backup B -r b/repo --target WRITE")
	require.Contains(t, s.run(0, "status B -r b/repo"), "not been compared")
	require.NoError(t, os.RemoveAll("b/repo/hints"))
	back()
	s.run(0, "ship -r b/repo --target WRITE")
	require.Contains(t, s.run(0, "prune -v --keep-last 1 -r WRITE"), "unrepaired")
	s.run(4, "backup B -r b/repo --target WRITE")
	s.run(0, "repair B -r b/repo --from READ")
	require.Equal(t, good, s.read("b/Data.fs"))
	s.run(0, "backup B -r b/repo --target WRITE")
	s.run(0, "check B -r b/repo")
}

func TestAComparisonStopsWaitingForATargetThatIsGivenUp(t *testing.T) {
	for _, options := range []string{"", "--replaced", "--target out"} {
		t.Run(options, func(t *testing.T) {
			s, _, _ := promotedBlind(t)
			s.run(0, "backup B -r b/repo")
			s.run(1, "backup B -r b/repo --target WRITE")
			require.Contains(t, s.run(0, "status B -r b/repo"), "not been compared")
			s.run(0, "backup B -r b/repo "+options)
			require.NotContains(t, s.run(0, "status B -r b/repo"), "compared")
		})
	}
}

func TestAPromotedHostWithoutTargetsComparesWithTheRepositoryThatItFollowed(t *testing.T) {
	const backup = "backup B -r b/repo"
	t.Run("at once", func(t *testing.T) {
		s, _, back := promotedBlind(t)
		back()
		s.run(4, backup)
		s.run(2, "check B -r b/repo")
	})
	t.Run("a day after its outage", func(t *testing.T) {
		s, good, back := promotedBlind(t)
		now := time.Now()
		t.Setenv("ZODBREPL_NOW", now.Format(time.RFC3339))
		require.NotContains(t, s.run(0, backup), "compared")
		s.run(0, "check B -r b/repo --from b/repo") // that host may be gone for good
		back()
		s.run(0, backup) // not every run waits for it
		t.Setenv("ZODBREPL_NOW", now.Add(24*time.Hour).Format(time.RFC3339))
		s.run(4, backup)
		s.run(0, "repair B -r b/repo")
		require.Equal(t, good, s.read("b/Data.fs"))
	})
}

func TestAComparisonWithATargetThatLagsIsRepeatedWhenAnotherIsBack(t *testing.T) {
	s := newOffsite(t, "directory")
	s.run(0, "backup A -r repo --target out")
	s.upload(2, "more")
	s.backup()
	s.run(0, "watch --once B --from READ")
	require.NoError(t, os.Rename(s.dir, s.dir+".down"))
	s.run(0, "promote B --from READ --outage-limit 1s")
	data := s.read("b/Data.fs")
	data[bytes.LastIndex(data, []byte("Blob"))] ^= 1
	require.NoError(t, os.WriteFile("b/Data.fs", data, 0o640))
	const backup = "backup B -r b/repo --target out --target WRITE"
	require.Contains(t, s.run(1, backup+" -v"), "comparing Data.fs")
	require.NoError(t, os.Rename(s.dir+".down", s.dir))
	require.Contains(t, s.run(4, backup), "differs from its backup")
}

func misspelt(data []byte) []byte {
	return bytes.Replace(data, []byte("Mapping"), []byte("Mopping"), 1)
}

// Only the comparison reads an entry in the middle of the chain.
func TestAChangedEntryLetsNoDamageIntoAFullBackup(t *testing.T) {
	for _, key := range []string{"position", "start", "format", "raw_tree_sha256"} {
		for _, backup := range []string{"backup --full", "backup --deep"} {
			t.Run(key+" "+backup, func(t *testing.T) {
				testkit.OneIn(t, 2)
				s := newOffsite(t, "directory")
				s.configure("targets: ['WRITE']")
				for i := range filestorage.OID(4) {
					s.upload(2+i, "more")
					s.run(0, "backup")
				}
				const name = "repo/log/00001-0000000002"
				good, entry := s.read(s.data), s.read(name)
				entry[regexp.MustCompile(`"` + key + `": \D*\d+`).FindIndex(entry)[1]-1] ^= 1
				require.NoError(t, os.WriteFile(name, entry, 0o640))
				require.NoError(t, os.WriteFile(s.data, misspelt(good), 0o640))
				s.run(4, backup)
				s.run(0, "recover -r READ -o out/Data.fs --blobs out/blobs")
				require.True(t, bytes.Equal(good, s.read("out/Data.fs")))
			})
		}
	}
}
