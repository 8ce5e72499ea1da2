//go:build interop

package interop

import (
	"bytes"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"zodbrepl/internal/testing/testkit"
)

// The copies of a packedSite.
const (
	ownCopy     = "repository"
	plainCopy   = "plain"
	patchedCopy = "patched"
)

// packedSite is a master that backs up twice a day, to a plain target and to one with patches.
type packedSite struct {
	t      *testing.T
	peer   *peer
	dir    string
	data   string
	now    time.Time
	points map[string][]byte // Data.fs by the stamp of each backup
	tids   map[string]string // its last transaction
}

// patchesIn returns the full backups that an unencrypted copy has as patches.
func patchesIn(t *testing.T, dir string) (patches []string) {
	t.Helper()
	fulls, err := filepath.Glob(filepath.Join(dir, "*.fsz*"))
	require.NoError(t, err)
	return slices.DeleteFunc(fulls, func(path string) bool {
		return !bytes.HasPrefix(bytesOf(t, path), []byte("zrpatch1"))
	})
}

func bytesOf(t *testing.T, path string) []byte {
	t.Helper()
	b, err := os.ReadFile(path)
	require.NoError(t, err)
	return b
}

func withPatches(dir string) string { return "file://" + dir + "?patches=yes" }

func copyTree(t *testing.T, from, to string) {
	t.Helper()
	require.NoError(t, os.RemoveAll(to))
	out, err := exec.Command("cp", "-a", from, to).CombinedOutput()
	require.NoError(t, err, "%s", out)
}

// newPackedSite has a chain that the program first has written, and then two stacked patches. Its directory "behind"
// is a target that has only that chain.
func newPackedSite(t *testing.T, p *peer, first string) *packedSite {
	s := &packedSite{t: t, peer: p, dir: t.TempDir(), points: map[string][]byte{}, tids: map[string]string{},
		now: time.Date(2024, 3, 1, 3, 0, 0, 0, time.UTC)}
	s.data = s.path("Data.fs")
	for _, name := range []string{ownCopy, plainCopy, patchedCopy} {
		mkdir(t, s.dir, name)
	}
	target := s.hostWith(first).targetOption()
	for _, steps := range []string{"ballast plain", "plain undo"} {
		s.grow(steps)
		s.hostWith(first).exits(0, "backup", "-f", s.data, "-r", s.path(ownCopy),
			target, s.path(plainCopy), target, s.path(patchedCopy))
	}
	copyTree(t, s.path(patchedCopy), s.path("behind"))
	s.backUp("pack plain")
	s.backUp("plain delete")
	s.backUp("pack plain")
	require.Len(t, patchesIn(t, s.path(patchedCopy)), 2)
	require.Empty(t, patchesIn(t, s.path(plainCopy)))
	return s
}

func (s *packedSite) path(name string) string { return filepath.Join(s.dir, name) }
func (s *packedSite) stamp() string           { return s.now.Format("2006-01-02-15-04-05") }
func (s *packedSite) stamps() []string        { return slices.Sorted(maps.Keys(s.points)) }
func (s *packedSite) newest() []byte          { return s.points[slices.Max(s.stamps())] }

// hostWith runs a program at the time of the site.
func (s *packedSite) hostWith(program string) *installed {
	return &installed{host: &host{t: s.t}, program: program,
		env: append(os.Environ(), "ZODBREPL_NOW="+s.now.Format(time.RFC3339))}
}

// grow changes Data.fs for the next backup.
func (s *packedSite) grow(steps string) {
	s.now = s.now.Add(12 * time.Hour)
	s.tids[s.stamp()] = s.peer.do("grow", call{"data": s.data, "steps": strings.Fields(steps)}).Last
	s.points[s.stamp()] = bytesOf(s.t, s.data)
}

func (s *packedSite) backUp(steps string, options ...string) {
	s.grow(steps)
	zodbreplAt(s.t, s.stamp(), append([]string{"backup", "-f", s.data, "-r", s.path(ownCopy),
		"--target", s.path(plainCopy), "--target", withPatches(s.path(patchedCopy))}, options...)...)
}

// failOver promotes a standby of the master's repository, and ships the promotion.
func (s *packedSite) failOver() {
	s.data = s.path("Promoted.fs")
	zodbreplAt(s.t, s.stamp(), "watch", "--once", "--from", s.path(ownCopy), "--data", s.data)
	zodbreplAt(s.t, s.stamp(), "promote", "--data", s.data)
	zodbreplAt(s.t, s.stamp(), "ship", "-r", s.path(ownCopy),
		"--target", s.path(plainCopy), "--target", withPatches(s.path(patchedCopy)))
	require.FileExists(s.t, s.path(patchedCopy+"/log/00002-0000000000"))
}

// packedStates continue a new packedSite. In the last four, the newest entry has a format that earlier releases read.
var packedStates = map[string]func(*packedSite){
	"a patch":             func(*packedSite) {},
	"a delta on a patch":  func(s *packedSite) { s.backUp("plain") },
	"a promotion's delta": func(s *packedSite) { s.failOver(); s.backUp("plain") },

	"a promotion":               func(s *packedSite) { s.backUp("plain"); s.failOver() },
	"a whole chain":             func(s *packedSite) { s.backUp("plain", "--full"); s.backUp("plain") },
	"a promotion's whole chain": func(s *packedSite) { s.failOver(); s.backUp("plain", "--full") },
	"a whole chain's promotion": func(s *packedSite) { s.backUp("plain", "--full"); s.failOver() },
}

// trial runs a subtest, and undoes its changes. It uses no copy of the site, since the log has the path of Data.fs.
func (s *packedSite) trial(name string, play func(*packedSite)) {
	s.t.Run(name, func(t *testing.T) {
		saved := t.TempDir()
		copyTree(t, s.dir, saved)
		defer copyTree(t, saved, s.dir)
		own, p := *s, *s.peer
		own.t, p.t, own.peer, own.points = t, t, &p, maps.Clone(s.points)
		play(&own)
	})
}

// stored returns the stamps of the backups whose files a copy has.
func (s *packedSite) stored(dir string) []string {
	return slices.DeleteFunc(s.stamps(), func(stamp string) bool {
		files, err := filepath.Glob(filepath.Join(dir, stamp+".*fsz"))
		require.NoError(s.t, err)
		return len(files) == 0
	})
}

// requireRecoverable requires that today's release recovers these backups from a copy.
func (s *packedSite) requireRecoverable(dir string, stamps []string) {
	s.t.Helper()
	for _, stamp := range stamps {
		got := zodbrepl(s.t, "repozo", "-R", "-r", dir, "-D", stamp) // --at could choose another chain
		testkit.RequireSame(s.t, s.points[stamp], []byte(got))
	}
}
