package main

import (
	"crypto/md5"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"zodbrepl/incremental/repository"
)

// newTwoChains returns a site whose two chains have three increments each.
func newTwoChains(t *testing.T) *offsite {
	s := newOffsite(t, "directory")
	for _, option := range []string{"", "", "", "--full", "", ""} {
		s.upload(2, "more")
		s.run(0, "backup A -r repo --target TARGET "+option)
	}
	return s
}

func datsIn(t *testing.T, dir string) []string {
	dats, err := filepath.Glob(dir + "/*.dat")
	require.NoError(t, err)
	require.Len(t, dats, 2)
	return dats
}

// eachHarmOfDat harms each .dat of a directory in each way, and expects mend to put it back.
func eachHarmOfDat(s *offsite, dir string, mend func(dat, harm string)) {
	for _, dat := range datsIn(s.t, dir) {
		good := string(s.read(dat))
		l := strings.SplitAfter(good, "\n")
		for _, harm := range [][2]string{{"missing"}, {"empty"}, {"no first line", l[1] + l[2]},
			{"no middle line", l[0] + l[2]}, {"no last line", l[0] + l[1]}, {"half a line more", good + "20"}} {
			require.NoError(s.t, os.Remove(dat))
			if harm[0] != "missing" {
				require.NoError(s.t, os.WriteFile(dat, []byte(harm[1]), 0o640))
			}
			mend(filepath.Base(dat), harm[0])
			require.Equal(s.t, good, string(s.read(dat)), harm[0])
		}
	}
}

func TestVerifyReportsAnIncompleteDatAndRepairNeedsNoCopyForIt(t *testing.T) {
	s := newTwoChains(t)
	eachHarmOfDat(s, s.dir, func(dat, harm string) {
		out := s.run(0, "verify -v -r TARGET")
		require.NotContains(t, out, "all good", harm)
		require.Regexp(t, "warning: "+dat+" is .*: zodbrepl repair -r "+s.dir+"\n", out, harm)
		require.Contains(t, s.run(0, "verify --quick --json -r TARGET"), `"has_omissions": true`, harm)
		require.Equal(t, "restored "+dat+"\n", s.run(0, "repair -r TARGET"), harm)
	})
	require.Empty(t, s.run(0, "verify -r TARGET"))
}

func TestTheVerificationOfASiteCompletesEveryDat(t *testing.T) {
	s := newTwoChains(t)
	s.configure("targets: [TARGET]")
	for _, dir := range []string{"repo", s.dir} {
		eachHarmOfDat(s, dir, func(_, harm string) { require.Contains(t, s.run(0, "verify -v"), "all good", harm) })
	}
	require.NoError(t, os.Remove(datsIn(t, "repo")[0]))
	require.Regexp(t, `restored \S+\.dat`, s.run(0, "repair"))
}

func TestRepairKeepsTheLineOfAnIncrementThatHasLostItsEntry(t *testing.T) {
	s := newTwoChains(t)
	for _, dir := range []string{"repo", s.dir} {
		require.NoError(t, os.Remove(dir+"/log/00001-0000000002"))
	}
	dat := datsIn(t, "repo")[0]
	good := string(s.read(dat))
	s.run(4, "repair -r repo --from TARGET")
	require.Equal(t, good, string(s.read(dat)))
}

func TestAChainOfRepozoWithoutItsDatIsNotCalledGood(t *testing.T) {
	s := newTwoChains(t)
	for _, own := range []string{"log", "hints", "blobs"} {
		require.NoError(t, os.RemoveAll(filepath.Join(s.dir, own)))
	}
	for _, list := range s.stored(`\.blobs$`) {
		require.NoError(t, os.Remove(list))
	}
	dats := datsIn(t, s.dir)
	old, newest := string(s.read(dats[0])), string(s.read(dats[1]))
	first, rest, _ := strings.Cut(old, "\n")
	write := func(old, newest string) {
		require.NoError(t, os.WriteFile(dats[0], []byte(old), 0o640))
		require.NoError(t, os.WriteFile(dats[1], []byte(newest), 0o640))
	}
	requireWarning := func() {
		out := s.run(0, "verify -v -r TARGET")
		require.NotContains(t, out, "all good")
		require.Equal(t, 1, strings.Count(out, "were not verified"), out)
	}
	for _, harmed := range [][2]string{{"", newest}, {first + "\n", newest}, {old, newest[:len(newest)-10]}} {
		write(harmed[0], harmed[1])
		requireWarning()
	}
	write(old, newest)
	require.NoError(t, os.Remove(dats[0]))
	requireWarning()

	write(rest, newest)
	require.Contains(t, s.run(4, "repair --dry-run -r TARGET --from out"), ".dat")
}

func TestABackupWithASkippedBlobIsNotCalledGood(t *testing.T) {
	s := newOffsite(t, "directory")
	s.backup()
	before := filesBelow(t, s.blobs)
	s.upload(2, "lost")
	for _, path := range filesBelow(t, s.blobs) {
		if !slices.Contains(before, path) {
			require.NoError(t, os.Remove(path))
		}
	}
	s.run(0, "backup A -r repo --skip-missing-blobs")
	require.Contains(t, s.run(0, "verify -v -r repo"), "undamaged, but incomplete")
}

// repozo would continue a .dat that lacks its delta with an overlapping one, and then recover a damaged file.
func TestNoDatIsWrittenWithoutADeltaThatHasNoEntry(t *testing.T) {
	s := newTwoChains(t)
	dat := datsIn(t, "repo")[1]
	good := s.read(dat)
	for _, lost := range []string{dat, "repo/log/00001-0000000006", "repo/hints"} {
		require.NoError(t, os.RemoveAll(lost))
	}
	for _, list := range s.stored(`\.blobs$`)[5:] {
		require.NoError(t, os.Remove("repo/"+filepath.Base(list)))
	}
	require.Contains(t, s.run(4, "repair -r repo"), "zodbrepl backup")
	require.NoFileExists(t, dat)
	require.NotContains(t, s.run(0, "verify -r repo"), "zodbrepl repair")
	s.run(0, "backup A -r repo")
	require.Equal(t, good, s.read(dat))
}

func TestAnEmptyDeltaOfRepozoKeepsItsLineAndNeedsNone(t *testing.T) {
	s := newOffsite(t, "directory")
	var empties []string
	for _, option := range []string{"", "", "--full"} {
		s.upload(2, "more")
		s.later(time.Duration(1+len(empties)) * time.Minute)
		s.run(0, "backup A -r repo "+option)
		dats, _ := filepath.Glob("repo/*.dat")
		lines := string(s.read(dats[len(dats)-1]))
		last := strings.Fields(lines)
		last = last[len(last)-4:]
		name := repository.StampOf(last[0]).Time().Add(time.Second).Format("2006-01-02-15-04-05") + ".deltafs"
		lines += fmt.Sprintf("%s %s %[2]s %x\n", name, last[2], md5.Sum(nil))
		require.NoError(t, os.WriteFile("repo/"+name, nil, 0o640))
		require.NoError(t, os.WriteFile(dats[len(dats)-1], []byte(lines), 0o640))
		empties = append(empties, name)
	}
	require.NotContains(t, s.run(0, "repair -r repo --from out"), "restored")
	require.NoError(t, os.Remove(datsIn(t, "repo")[0]))
	require.Contains(t, s.run(0, "repair -r repo"), "restored")
	require.NotContains(t, s.run(0, "verify -r repo"), "warning")

	require.NoError(t, os.WriteFile("repo/"+empties[1], []byte("not empty"), 0o640))
	require.Contains(t, s.run(0, "verify -r repo"), empties[1]+" on were not verified")
	require.Contains(t, s.run(0, "repair -r repo --from out"), "the repository is incomplete")
}
