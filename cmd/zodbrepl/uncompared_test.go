package main

import (
	"bytes"
	"fmt"
	"os"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/filestorage"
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
				backup := "backup -r b/repo --ship WRITE " + node
				if isDamaged {
					require.NoError(t, os.WriteFile(data, misspelt(good), 0o640))
					s.run(4, backup)
					s.run(2, "check -r b/repo --target WRITE "+node)
					s.run(0, "repair -r b/repo --from READ -f "+data)
					require.Equal(t, good, s.read(data))
					backup += " --replaced"
				}
				require.NotContains(t, s.run(0, backup), "cannot be compared")
				s.run(0, "check -r b/repo --target WRITE "+node)
			})
		}
	}
}

func misspelt(data []byte) []byte {
	return bytes.Replace(data, []byte("Mapping"), []byte("Mopping"), 1)
}
