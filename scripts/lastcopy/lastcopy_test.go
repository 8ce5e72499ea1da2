// Package lastcopy tests that no command gives up the last copy of a commit or of a blob. It runs each command that
// destroys something, as the real binary, with each of its reads failing in turn.
package lastcopy

import (
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/internal/testing/testkit"
	"zodbrepl/scripts/interop/built"
)

var (
	program string
	every   = flag.Bool("lastcopy.all", false, "try each failure of each read, instead of a sample")
)

func TestMain(m *testing.M) { built.Main(m, "../..", &program) }

// trial is a command on a prepared site.
type trial struct {
	line string
	code int // when no read fails
	// loss returns what the command has lost, given its exit code.
	loss func(code int) error
	// ifBroken replaces the trial for errors that last, if the command waits for their end.
	ifBroken *trial
	// until reports that a service has done its work. It is nil for a command that exits by itself.
	until func() bool
	// isDone, if set, must hold after loss when no read fails.
	isDone func() bool
	// always selects failures that each sample has.
	always func(tracer) bool
}

func TestNoFailingReadCostsTheLastCopy(t *testing.T) { tryEach(t, trials, 2) }

func TestNoFailingReadCostsTheLastCopyWithPatches(t *testing.T) { tryEach(t, patchTrials, 6) }

// tryEach runs the trials; under -short, one in so many.
func tryEach(t *testing.T, trials map[string]func(*site) trial, oneIn uint64) {
	for name, prepare := range trials {
		t.Run(name, func(t *testing.T) {
			testkit.OneIn(t, oneIn)
			t.Parallel()
			s := newSite(t)
			c := prepare(s)
			reset := s.snapshot()
			reset()
			sound := &tracer{until: c.until}
			code, output := s.trace(sound, c.line)
			require.Equal(t, c.code, code, output)
			require.NoError(t, c.loss(code), output)
			require.True(t, c.isDone == nil || c.isDone(), output)

			all := plan(sound, rand.New(rand.NewPCG(testkit.Seed(t), 0)))
			var first []tracer
			if c.always != nil {
				first = slices.DeleteFunc(slices.Clone(all), func(tr tracer) bool { return !c.always(tr) })
				all = append(first, slices.DeleteFunc(all, c.always)...)
			}
			want, failed := min(len(first)+testkit.Size(2, 40), len(all)), 0
			if *every {
				want = len(all)
			}
			for i := 0; i < len(all) && failed < want; i++ {
				tr := all[i]
				reset()
				c := c
				if tr.how == broken && c.ifBroken != nil {
					c = *c.ifBroken
				}
				tr.until = c.until
				code, output := s.trace(&tr, c.line)
				err := c.loss(code)
				if code < 0 || strings.Contains(output, "goroutine ") {
					err = errors.New("the command hangs or panics")
				}
				if err != nil {
					t.Errorf("%s at %s %d of %s: exit code %d: %v\n%.900s", tr.how.name, tr.at.op, tr.at.nth,
						tr.at.path, code, err, output)
				}
				if tr.failed { // a temporary file has another name in each run
					failed++
				}
			}
			t.Logf("%d reads, %d of %d failures", len(sound.reads), failed, len(all))
			require.Greater(t, failed, want/2)
		})
	}
}

// plan returns each failure of each read of a run, in random order.
func plan(sound *tracer, rng *rand.Rand) (all []tracer) {
	slices.SortFunc(sound.reads, func(a, b read) int { return strings.Compare(fmt.Sprint(a), fmt.Sprint(b)) })
	for _, r := range sound.reads {
		for _, how := range failures {
			if slices.Contains(strings.Fields(how.ops), r.op) {
				all = append(all, tracer{at: r, how: how, bit: rng.Uint64()})
			}
		}
	}
	rng.Shuffle(len(all), func(i, j int) { all[i], all[j] = all[j], all[i] })
	return all
}
