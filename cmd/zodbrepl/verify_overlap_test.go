package main

import (
	"bytes"
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"zodbrepl/cmd/zodbrepl/internal/site"
	"zodbrepl/fixtures"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/finding"
	"zodbrepl/internal/sys/crashpoint"
	"zodbrepl/internal/testing/testkit"
)

// overlaps is a sound site with three chains, on which a job runs in the middle of an examination.
type overlaps struct {
	*offsite
	saved   string
	current string // the path of the only blob that a pack keeps
	packed  []string
}

func newOverlaps(t *testing.T) *overlaps {
	s := &overlaps{offsite: newOffsite(t, "directory"), saved: t.TempDir()}
	s.dir = site.Absolute("target")
	require.NoError(t, os.Mkdir(s.dir, 0o750))
	s.configure(fmt.Sprintf("targets: ['%s']", s.dir))
	for i := range 3 {
		s.later(time.Duration(i) * time.Hour)
		if s.pack(); i > 0 {
			s.run(0, "backup --full")
		} else {
			s.run(0, "backup")
		}
		s.commit()
		s.run(0, "backup")
	}
	s.commit()
	s.run(0, "backup")
	s.later(30 * time.Hour) // an audit is due
	require.NoError(t, exec.Command("cp", "-a", "a", "repo", "target", s.saved).Run())
	return s
}

func (s *overlaps) commit() {
	s.packed, s.current = append(s.packed, s.current), s.upload(2, fmt.Sprint("upload ", len(s.packed)))
}

func (s *overlaps) pack() {
	g, err := fixtures.Open(s.data, fixtures.Options{NoSync: true})
	require.NoError(s.t, err)
	require.NoError(s.t, g.Pack(g.LastTID()))
	require.NoError(s.t, g.Close())
	for _, path := range s.packed {
		_ = os.Remove(path) // an earlier pack may have removed it
	}
}

func (s *overlaps) reset() {
	for _, dir := range []string{"a", "repo", "target"} {
		require.NoError(s.t, os.RemoveAll(dir))
		require.NoError(s.t, exec.Command("cp", "-a", filepath.Join(s.saved, dir), ".").Run())
	}
}

// do runs the steps of a job. A command may find that the examination holds its lock.
func (s *overlaps) do(ctx context.Context, job string) (failure string) {
	for step := range strings.SplitSeq(job, "; ") {
		var out bytes.Buffer
		switch step {
		case "commit":
			s.commit()
		case "pack":
			s.pack()
		default:
			code := runUntil(ctx, strings.Fields("zodbrepl "+step), &out, &out)
			if code != 0 && code != 75 {
				return fmt.Sprintf("%s exits with code %d: %s", step, code, &out)
			}
		}
	}
	return ""
}

// isHealing reports whether an audit holds a lock for which the audit of a job would wait.
func isHealing() bool {
	locks, _ := filepath.Glob("repo/hints/*heal.lock")
	return slices.ContainsFunc(locks, func(path string) bool {
		isHeld, _ := backend.ProbeLock(path)
		return isHeld
	})
}

// expected is the output about a backup by repozo, and about an unfinished backup or shipment, which looks like
// one that has died.
var expected = regexp.MustCompile(`.*(because a backup ran without --blobs|did not include the blobs|` +
	`is still (writing|running)|\.dat is incomplete).*\n`)

// examine runs an examination, and returns what it has reported or recorded.
func (s *overlaps) examine(ctx context.Context, examination string) (reported string) {
	var out bytes.Buffer
	code := runUntil(ctx, strings.Fields("zodbrepl "+examination), &out, &out)
	if strings.HasPrefix(examination, "check") {
		if code > 1 { // it warns of the clock of the test
			reported = out.String()
		}
	} else if strings.HasPrefix(out.String(), "zodbrepl: ship to") {
		// The shipment before the audit has met the lock of the job, or repozo -k has removed its source.
		s.t.Log(&out)
	} else if examination == "ship" && code == 6 && strings.Contains(out.String(), "has no entry, so it is not") {
		s.t.Log(&out) // repozo has written the newest increment
	} else if code != 0 || expected.ReplaceAllString(out.String(), "") != "" {
		reported = fmt.Sprintf("exit code %d: %s", code, &out)
	}
	for _, dir := range []backend.Dir{"repo", "target"} {
		for _, f := range finding.Open(s.t.Context(), s.data, dir).All() {
			if f.Kind != finding.BlobsLeftOut { // by repozo
				reported += fmt.Sprintf("finding in %s: %s: %s\n", dir, f.Kind, f.Problem)
			}
		}
	}
	return reported
}

// jobInside runs a job before the nth read of an examination. It returns what either has reported, and that read.
func (s *overlaps) jobInside(examination, job string, nth int) (reported, at string) {
	var mu sync.Mutex
	reads, failure := 0, ""
	reported = s.examine(crashpoint.WithReads(s.t.Context(), func(place, name string) {
		mu.Lock()
		defer mu.Unlock()
		if reads++; reads >= nth && at == "" && !isHealing() {
			at, failure = filepath.Join(filepath.Base(place), name), s.do(s.t.Context(), job)
		}
	}), examination)
	return failure + reported, at
}

// examinationInside runs an examination at the nth crash point of a job.
func (s *overlaps) examinationInside(examination, job string, nth int) (reported, at string) {
	if strings.Contains(examination, " -f ") && strings.HasPrefix(job, "pack") { // it refuses until the backup
		return "", ""
	}
	var mu sync.Mutex
	points := 0
	failure := s.do(crashpoint.With(s.t.Context(), func(point string) {
		mu.Lock()
		defer mu.Unlock()
		if points++; points >= nth && at == "" && !isHealing() {
			at, reported = point, s.examine(s.t.Context(), examination)
		}
	}), job)
	return failure + reported, at
}

const prunesOfBoth = "prune --keep-last 1; prune -r target --keep-last 1"

var examinations = []string{"verify", "verify --quick", "verify --max-time 1h", "verify -r repo", "verify -r target",
	"verify -r repo -f a/Data.fs", "drill --scratch out", "drill -r target --scratch out", "ship", "check --preflight"}

// eachOverlap tries each examination with each job, at moments that are a stride apart.
func eachOverlap(t *testing.T, jobs []string, stride int,
	overlap func(s *overlaps, examination, job string, nth int) (reported, at string)) {
	s, random := newOverlaps(t), rand.New(rand.NewPCG(testkit.Seed(t), 0))
	current, packed := s.current, s.packed
	for _, examination := range examinations {
		for _, job := range jobs {
			if strings.Contains(examination, " -f ") && job == "pack" { // that refusal is the answer
				continue
			}
			for nth, at := 1+random.IntN(stride), "the start"; at != ""; nth += stride {
				s.reset()
				s.current, s.packed = current, packed
				var reported string
				reported, at = overlap(s, examination, job, nth)
				assert.Empty(t, reported, "%s and %q overlap at %s (%d)", examination, job, at, nth)
			}
		}
	}
}

func TestAJobDuringAnExaminationCausesNoReport(t *testing.T) {
	eachOverlap(t, []string{prunesOfBoth, "commit; backup", "pack", "pack; commit; backup; " + prunesOfBoth,
		"repozo -B -F -z -k -f a/Data.fs -r repo"}, testkit.Size(120, 5), (*overlaps).jobInside)
}

func TestAnExaminationDuringAJobReportsNothing(t *testing.T) {
	eachOverlap(t, []string{prunesOfBoth, "commit; backup", "pack; commit; backup"}, testkit.Size(120, 5),
		(*overlaps).examinationInside)
}
