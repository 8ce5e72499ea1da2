//go:build interop

package interop

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/internal/testing/testkit"
)

func TestSeededPacksOfTheRealZODBArriveAsPatches(t *testing.T) {
	testkit.Long(t, "it packs many times")
	t.Parallel()
	eachVersion(t, func(t *testing.T, p *peer) {
		events := map[string]int{}
		for n := range uint64(4) {
			keepOld, codec := n%2 == 0, []string{"gzip", "zstd"}[n/2]
			t.Run(fmt.Sprintf("%s, Data.fs.old %t", codec, keepOld), func(t *testing.T) {
				h := seededSite{t, newPeer(t, p.venv), t.TempDir(), rand.New(rand.NewPCG(testkit.Seed(t), n)),
					keepOld, codec, events}
				h.play()
			})
		}
		t.Log(events)
		for _, event := range []string{"delete", "blob", "undo", "undo several", "commit during a pack"} {
			require.Positive(t, events[event], event)
		}
	})
}

// seededSite is a master with blobs, a target with patches, and its standby.
type seededSite struct {
	t       *testing.T
	peer    *peer
	dir     string
	dice    *rand.Rand
	keepOld bool
	codec   string
	events  map[string]int
}

func (s seededSite) data(host string) string {
	return filepath.Join(mkdir(s.t, s.dir, host), "Data.fs")
}
func (s seededSite) blobs(host string) string { return filepath.Join(s.dir, host, "blobs") }
func (s seededSite) target() string           { return mkdir(s.t, s.dir, "rescue", "target") }

// run makes random steps, then packs to a tid unless that is "", and returns the last tid.
func (s seededSite) run(steps int, packTo string) string {
	a := s.peer.do("seeded history", call{"data": s.data("master"), "directory": s.blobs("master"),
		"seed": s.dice.Uint32(), "keep_old": s.keepOld, "collect": s.dice.IntN(4) > 0,
		"steps": steps, "pack_to": packTo, "during": s.dice.IntN(3)})
	for event, n := range a.Events {
		s.events[event] += n
	}
	return a.Last
}

func (s seededSite) backUp() {
	zodbrepl(s.t, "backup", "-f", s.data("master"), "--blobs", s.blobs("master"), "-r", mkdir(s.t, s.dir, "repo"),
		"--codec", s.codec, "--target", withPatches(s.target()))
}

func (s seededSite) follow() {
	r := tryAt(s.t, "", "watch", "--once", "--from", s.target(), "--data", s.data("standby"),
		"--blobs", s.blobs("standby"))
	require.Zero(s.t, r.code, r.stderr)
	require.NotContains(s.t, r.stderr, "could not be built from the old Data.fs")
	s.requireSame("standby")
}

func (s seededSite) recoverTo(host string) {
	zodbrepl(s.t, "recover", "-r", s.target(), "-o", s.data(host), "--blobs", s.blobs(host))
	s.requireSame(host)
}

func (s seededSite) requireSame(host string) {
	sameBytes(s.t, bytesOf(s.t, s.data("master")), s.data(host), host)
}

// pack commits, backs up and packs. The pack time is before, at or after the end of the last delta.
func (s seededSite) pack() (hasFreed bool) {
	tids := []string{s.run(15, ""), s.run(s.dice.IntN(10), "")}
	s.backUp()
	if s.dice.IntN(2) == 0 {
		s.follow()
	}
	before := bytesOf(s.t, s.data("master"))
	tids = append(tids, s.run(s.dice.IntN(4), ""))
	s.run(0, tids[s.dice.IntN(len(tids))])
	return !bytes.HasPrefix(bytesOf(s.t, s.data("master")), before)
}

func (s seededSite) play() {
	t := s.t
	s.peer.grow(s.data("master"), "ballast")
	for packs := 1; packs <= 6; packs++ {
		for tries := 1; !s.pack(); tries++ {
			require.Less(t, tries, 10, "no pack frees a record")
		}
		old, _ := filepath.Glob(s.data("master") + ".old")
		require.Equal(t, s.keepOld, len(old) > 0)
		s.backUp()
		require.Len(t, patchesIn(t, s.target()), packs, "%s", bytesOf(t, filepath.Join(s.dir, "repo/hints/pack")))
		s.follow()
		s.recoverTo(fmt.Sprint("new", packs))
		s.recoverTo("refreshed")
	}
	zodbrepl(t, "verify", "-r", s.target())
	out, err := runRescue(t, filepath.Join(s.dir, "rescue"), unencrypted(rescueScript(t)))
	require.NoError(t, err, out)
	s.requireSame("rescue")
	blobsOf := func(host string) map[string]string {
		return s.peer.do("read blobs", call{"data": s.data(host), "directory": s.blobs(host)}).Blobs
	}
	want := blobsOf("master")
	for _, host := range []string{"standby", "new6", "refreshed", "rescue"} {
		require.Equal(t, want, blobsOf(host), host)
	}
}
