//go:build interop

package interop

import (
	"path/filepath"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/internal/testing/testkit"
)

func TestTheRealRepozoReadsWholeFilesAndFailsOnPatches(t *testing.T) {
	t.Parallel()
	eachVersion(t, func(t *testing.T, p *peer) {
		for state, reach := range packedStates {
			if testing.Short() && state != "a delta on a patch" {
				continue
			}
			s := newPackedSite(t, p, binary)
			reach(s)
			for _, where := range []string{ownCopy, plainCopy, patchedCopy} {
				name, dir := state+"/"+where, s.path(where)
				s.trial(name+"/reads", func(s *packedSite) { s.repozoReads(dir) })
				for _, options := range testkit.Size(nil, []string{"-Bz", "-BzQ", "-BzFk"}) {
					s.trial(name+"/"+options, func(s *packedSite) { s.repozoContinues(dir, options) })
				}
			}
		}
	})
}

// restsOnPatch reports whether the chain of a backup begins with a patch in that copy.
func (s *packedSite) restsOnPatch(dir, stamp string) bool {
	fulls, err := filepath.Glob(filepath.Join(dir, "*.fsz"))
	require.NoError(s.t, err)
	fulls = slices.DeleteFunc(fulls, func(path string) bool { return filepath.Base(path) > stamp+".fsz" })
	return slices.Contains(patchesIn(s.t, dir), slices.Max(fulls))
}

func (s *packedSite) repozoFails(args ...string) {
	s.t.Helper()
	a := s.peer.try("repozo", call{"args": args, "now": s.stamp()})
	require.True(s.t, a.Code != 0 || a.Error != "", "repozo %v has succeeded", args)
	require.Contains(s.t, a.Said+a.Error, "Not a gzipped file")
}

func (s *packedSite) repozoReads(dir string) {
	for _, stamp := range s.stamps() {
		for _, mode := range []string{"-R", "-Rw"} {
			out := filepath.Join(s.t.TempDir(), "Data.fs")
			if args := []string{mode, "-r", dir, "-D", stamp, "-o", out}; s.restsOnPatch(dir, stamp) {
				s.repozoFails(args...)
				require.NoFileExists(s.t, out)
			} else {
				s.peer.good("", args...)
				sameBytes(s.t, s.points[stamp], out, stamp)
			}
		}
	}
	for _, mode := range []string{"-V", "-VQ"} {
		if s.restsOnPatch(dir, s.stamp()) {
			require.Contains(s.t, s.peer.repozo("", mode, "-r", dir).Said, ".fsz is missing")
		} else {
			s.peer.good("", mode, "-r", dir)
		}
	}
}

// repozoContinues lets repozo make a backup, and in the master's repository zodbrepl the next ones.
func (s *packedSite) repozoContinues(dir, options string) {
	s.grow("plain")
	args := []string{options, "-f", s.data, "-r", dir}
	if options == "-Bz" && s.restsOnPatch(dir, s.stamp()) {
		before := contents(s.t, dir)
		s.repozoFails(args...)
		require.Equal(s.t, before, contents(s.t, dir))
		return
	}
	s.peer.good(s.stamp(), args...)
	if options == "-BzFk" {
		require.Equal(s.t, []string{s.stamp()}, s.stored(dir))
	} else {
		require.FileExists(s.t, filepath.Join(dir, s.stamp()+".deltafsz"))
		s.repozoReads(dir)
	}
	stamps := s.stored(dir)
	if promoted, _ := filepath.Glob(filepath.Join(dir, "log/00002-*")); len(promoted) == 1 {
		stamps = stamps[:len(stamps)-1] // right after a promotion, a backup without an entry may be the old master's
	}
	s.requireRecoverable(dir, stamps)
	if dir == s.path(ownCopy) {
		s.backUp("plain")
		s.backUp("pack plain")
		require.Len(s.t, patchesIn(s.t, s.path(patchedCopy)), 3)
		s.requireRecoverable(s.path(patchedCopy), s.stamps())
	}
}
