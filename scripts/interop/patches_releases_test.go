//go:build interop

package interop

import (
	"bytes"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/internal/testing/testkit"
	"zodbrepl/scripts/interop/built"
)

var releasesWithoutPatches = []string{"10db72c", "bc646894"}

func eachOfReleases(t *testing.T, releases []string, test func(t *testing.T, release, program string)) {
	testkit.Long(t, "it builds each release from the history")
	t.Parallel()
	for _, release := range releases {
		t.Run(release, func(t *testing.T) {
			t.Parallel()
			test(t, release, built.Release(t, root, release))
		})
	}
}

// outdated is an earlier release that uses one copy of a site.
type outdated struct {
	*packedSite
	program, repo string
}

func TestEarlierReleasesDoNoHarmToPatches(t *testing.T) {
	eachOfReleases(t, releasesWithoutPatches, func(t *testing.T, release, program string) {
		for state, reach := range packedStates {
			t.Run(state, func(t *testing.T) {
				s := newPackedSite(t, newPeer(t, ".venv"), program)
				reach(s)
				for _, where := range []string{ownCopy, plainCopy, patchedCopy} {
					for name, use := range usesByRelease(release) {
						s.trial(where+"/"+name, func(s *packedSite) {
							use(outdated{s, program, s.path(where)})
						})
					}
				}
			})
		}
	})
}

func usesByRelease(release string) map[string]func(outdated) {
	uses := map[string]func(outdated){
		"recover": outdated.recovers, "ship": outdated.ships, "watch": outdated.watches, "promote": outdated.promotes,
		"prune":         outdated.prunes,
		"backup":        func(o outdated) { o.backsUp(false, "backup") },
		"backup --full": func(o outdated) { o.backsUp(false, "backup", "--full") },
		"repozo -k":     func(o outdated) { o.backsUp(true, "repozo", "-BFzk") },
	}
	if release == "bc646894" {
		uses["repair"] = outdated.repairs
	}
	return uses
}

// try runs the release, which must understand the command line.
func (o outdated) try(args ...string) result {
	o.t.Helper()
	r := o.hostWith(o.program).try(args...)
	o.t.Log(strings.ReplaceAll(strings.Join(args, " "), o.dir, ""), "exits with code", r.code,
		strings.ReplaceAll(r.stdout+r.stderr, o.dir, ""))
	require.NotRegexp(o.t, `panic:|--help|not defined`, r.stderr)
	return r
}

// backups returns the entries and data files of a copy.
func (o outdated) backups(dir string) map[string]string {
	all := contents(o.t, dir)
	maps.DeleteFunc(all, func(path, _ string) bool {
		return !strings.HasSuffix(path, "fsz") && filepath.Dir(path) != filepath.Join(dir, "log")
	})
	return all
}

// leavesAlone runs a command that must change no entry and no data file of the copy.
func (o outdated) leavesAlone(args ...string) result {
	o.t.Helper()
	before := o.backups(o.repo)
	r := o.try(args...)
	require.True(o.t, maps.Equal(before, o.backups(o.repo)), "%v has changed the backups", args)
	return r
}

func (o outdated) recovers() {
	gives := func(stamp string, options ...string) {
		out := filepath.Join(o.t.TempDir(), "Data.fs")
		if o.leavesAlone(append([]string{"recover", "-r", o.repo, "-o", out}, options...)...).code != 0 {
			require.NoFileExists(o.t, out)
			return
		}
		o.requirePastOfMaster(out) // the next chain has the same transaction, packed
		require.Equal(o.t, o.tids[stamp], slices.Max(slices.Collect(maps.Keys(tidsOf(o.t, out)))).String())
	}
	gives(o.stamp())
	for _, stamp := range o.stamps() {
		gives(stamp, "--at", o.tids[stamp])
	}
}

func (o outdated) requirePastOfMaster(data string) {
	got := bytesOf(o.t, data)
	require.True(o.t, slices.ContainsFunc(o.stamps(), func(stamp string) bool {
		return bytes.HasPrefix(o.points[stamp], got)
	}), "the master never had this Data.fs")
}

func (o outdated) prunes() {
	for _, options := range []string{"--keep-daily 9 --cut-chains", "--keep-last 9 --orphans", "--keep-last 2",
		"--keep-last 2 --orphans --cut-chains --ignore-standbys", "--keep-last 1"} {
		o.leavesAlone(append([]string{"prune", "-r", o.repo}, strings.Fields(options)...)...)
	}
}

func (o outdated) backsUp(mayRemove bool, command ...string) {
	kept, before := o.stamps(), o.backups(o.repo)
	o.grow("plain")
	if o.try(append(command, "-f", o.data, "-r", o.repo)...).code == 0 {
		kept = o.stamps()
	} else if maps.Equal(before, o.backups(o.repo)) {
		return
	}
	if mayRemove {
		kept = o.stored(o.repo)
	}
	require.NotEmpty(o.t, kept)
	o.requireRecoverable(o.repo, kept)
}

func (o outdated) ships() {
	to := func(target string, options ...string) {
		if o.leavesAlone(append([]string{"ship", "-r", o.repo, "--to", target}, options...)...).code == 0 {
			testkit.RequireSame(o.t, o.newest(), []byte(zodbrepl(o.t, "recover", "--stdout", "-r", target)))
		}
		require.Empty(o.t, patchesIn(o.t, target))
		o.requireRecoverable(target, o.stored(target))
	}
	to(mkdir(o.t, o.dir, "new"))
	to(o.path("behind"))
	to(mkdir(o.t, o.dir, "all"), "--all")
	if o.repo != o.path(ownCopy) {
		o.leavesAlone("ship", "-r", o.path(ownCopy), "--to", o.repo)
	}
}

// repairs first lets verify record what it takes for damage.
func (o outdated) repairs() {
	o.leavesAlone("verify", "-r", o.repo)
	for _, from := range []string{o.path(plainCopy), o.path(patchedCopy)} {
		if from != o.repo {
			o.leavesAlone("repair", "-r", o.repo, "--from", from)
		}
	}
	require.NoError(o.t, os.Truncate(filepath.Join(o.path("behind"), o.stamps()[0]+".fsz"), 100))
	if o.leavesAlone("repair", "-r", o.path("behind"), "--from", o.repo).code == 0 {
		o.requireRecoverable(o.path("behind"), o.stamps()[:2])
	}
}

// standby returns the Data.fs of a standby that has followed until the first pack.
func (o outdated) standby() string {
	data := o.path("Standby.fs")
	require.Zero(o.t, o.try("watch", "--once", "--from", o.path("behind"), "--data", data).code)
	return data
}

func (o outdated) watches() {
	for _, data := range []string{o.standby(), o.path("New.fs")} {
		r := o.leavesAlone("watch", "--once", "--from", o.repo, "--data", data)
		if r.code == 0 {
			sameBytes(o.t, o.newest(), data, "followed with code 0")
		} else if _, err := os.Stat(data); err == nil {
			o.requirePastOfMaster(data)
		}
		zodbrepl(o.t, "watch", "--once", "--from", o.repo, "--data", data)
		sameBytes(o.t, o.newest(), data, "the upgraded standby")
	}
}

// promotes accepts a promotion that treats the copy as unreachable and says so, if it displaces no backup.
func (o outdated) promotes() {
	data := o.standby()
	r := o.leavesAlone("promote", "--from", o.repo, "--data", data)
	if r.code != 0 {
		return
	}
	sameBytes(o.t, o.points[o.stamps()[1]], data, "the promoted standby")
	require.Contains(o.t, r.stdout, "it is not known whether transactions are missing")
	o.peer.grow(data, "plain")
	own := mkdir(o.t, o.dir, "own")
	require.NotZero(o.t, o.leavesAlone("backup", "-f", data, "-r", own, "--ship", o.repo).code)
	require.NotZero(o.t, o.leavesAlone("backup", "-f", data, "-r", o.repo).code)
}
