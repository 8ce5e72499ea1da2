package standby_test

import (
	"maps"
	"os"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"zodbrepl/internal/testing/testkit"
	"zodbrepl/restore/restoretest"
)

func TestAnyWalkEndsInAStandbyThatIsTheMasters(t *testing.T) {
	points := []string{"verified", "intended", "writing", "appended", "reached", "staged", "unindexed", "swapped"}
	lefts := slices.Sorted(maps.Keys(afterPowerFailure))
	base := "" // a walk is some dozens of steps, each with several fsyncs: in memory they cost nothing
	if fi, err := os.Stat("/dev/shm"); err == nil && fi.IsDir() {
		base = "/dev/shm"
	}
	testkit.Check(t, testkit.Size(10, 25), func(t *rapid.T) {
		dir, err := os.MkdirTemp(base, "walk")
		require.NoError(t, err)
		defer os.RemoveAll(dir)
		p := restoretest.NewPairIn(t, dir)
		defer p.G.Close()
		p.Codec = rapid.SampledFrom([]string{"gzip", "zstd", "none"}).Draw(t, "codec")
		p.Step(1)
		reached := int64(0)
		follow := func() {
			_, err := p.Watch()
			require.NoError(t, err)
			p.RequireTrue()
			require.GreaterOrEqual(t, p.State().Applied.LastTID, p.Newest().LastTID)
			p.RequireMonotonic(&reached)
		}
		t.Repeat(map[string]func(*rapid.T){
			"grow": func(*rapid.T) { p.Grow(2) },
			"abort": func(t *rapid.T) {
				txn := p.G.BeginRandom(p.Rng, 2, 300)
				require.NoError(t, txn.Vote())
				if rapid.Bool().Draw(t, "backup in flight") {
					p.Backup()
				}
				require.NoError(t, txn.Abort())
			},
			"pack":   func(t *rapid.T) { require.NoError(t, p.G.Pack(p.G.LastTID())) },
			"backup": func(t *rapid.T) { p.Backup() },
			"full":   func(t *rapid.T) { p.Backup(restoretest.AsFull) },
			"ship":   func(t *rapid.T) { p.Ship() },
			"watch": func(t *rapid.T) {
				p.Ship()
				follow()
			},
			"crash": func(t *rapid.T) {
				p.Backup()
				p.Ship()
				if p.CrashAt(rapid.SampledFrom(points).Draw(t, "point")) {
					p.RequireAllowed()
				}
			},
			"live": func(t *rapid.T) {
				p.Backup()
				p.Ship()
				j := p.Journal()
				for range rapid.IntRange(1, 3).Draw(t, "frames") {
					j.Commit(1)
					switch rapid.IntRange(0, 2).Draw(t, "then") {
					case 0:
						follow()
						require.Equal(t, j.End(), p.State().Applied.Boundary.Boundary)
					case 1:
						if p.CrashAt(rapid.SampledFrom(points).Draw(t, "point")) {
							p.RequireAllowed()
						}
					}
				}
			},
			"power failure": func(t *rapid.T) {
				p.Grow(1)
				p.Backup()
				p.Ship()
				if !p.CrashAt(rapid.SampledFrom([]string{"intended", "writing", "appended"}).Draw(t, "point")) {
					return
				}
				st := p.State()
				if st.Next == nil || st.Next.Whole || st.Next.Position == st.Applied.Position {
					return
				}
				left := afterPowerFailure[rapid.SampledFrom(lefts).Draw(t, "left")]
				torn := left(p.At[st.Applied.Boundary.Boundary], p.At[st.Next.Boundary.Boundary])
				require.NoError(t, os.WriteFile(p.Data, torn, 0o644))
			},
		})
		p.Step(1)
		follow()
		p.RequireCurrent()
		p.RequireFreshIndex()
	})
}
