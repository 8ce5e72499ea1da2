package main

import (
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"zodbrepl/internal/testing/testkit"
	"zodbrepl/scripts/interop/built"
)

const (
	checkout = "../../.."
	released = checkout + "/fixtures/released"
)

// The short tier runs every check of the newest release, and one in olderOneIn of those of the older releases.
const olderOneIn = 3

var binary string

func TestMain(m *testing.M) { built.Main(m, checkout, &binary) }

// forEachRelease runs a subtest with the sample directory of each release.
func forEachRelease(t *testing.T, test func(t *testing.T, dir string)) {
	t.Parallel()
	releases, err := os.ReadDir(released)
	require.NoError(t, err)
	releases = slices.DeleteFunc(releases, func(e os.DirEntry) bool { return !e.IsDir() })
	require.NotEmpty(t, releases, "%s has no release", released)
	for _, release := range releases {
		t.Run(release.Name(), func(t *testing.T) { test(t, filepath.Join(released, release.Name(), sampleDir)) })
	}
}

// forEachSample runs a subtest with a copy of each scenario that a release has, if pick finds a check for it.
func forEachSample(t *testing.T, inPlace bool, pick func(check) func(*site)) {
	newest := newestRelease(t)
	forEachRelease(t, func(t *testing.T, dir string) {
		archives, err := filepath.Glob(filepath.Join(dir, "*"+archiveExt))
		require.NoError(t, err)
		require.NotEmpty(t, archives, "%s has no sample", dir)
		for _, archive := range archives {
			name := strings.TrimSuffix(filepath.Base(archive), archiveExt)
			require.Contains(t, checks, name, "nothing opens %s", archive)
			test := pick(checks[name])
			if test == nil {
				continue
			}
			t.Run(name, func(t *testing.T) {
				if filepath.Dir(dir) != newest {
					testkit.OneIn(t, olderOneIn)
				}
				t.Parallel()
				test(openSample(t, dir, name, inPlace))
			})
		}
	})
}

// openSample returns a copy of a scenario in the sample directory of a release.
func openSample(t *testing.T, dir, name string, inPlace bool) *site {
	s := newSite(t, binary, t.TempDir(), inPlace)
	s.load(dir, name)
	s.version = versionOf(t, filepath.Dir(dir))
	s.clock = s.MadeAt.Add(time.Hour)
	return s
}

func TestSamplesAreAsTheirReleasesWroteThem(t *testing.T) {
	forEachRelease(t, func(t *testing.T, dir string) {
		want, err := os.ReadFile(filepath.Join(dir, sumsName))
		require.NoError(t, err)
		got, err := checksums(dir)
		require.NoError(t, err)
		require.Equal(t, string(want), got, "a sample never changes: restore it from git")
	})
}

func TestASampleIsNotMadeAgain(t *testing.T) {
	release := t.TempDir()
	require.NoError(t, os.Mkdir(filepath.Join(release, sampleDir), 0o755))
	require.ErrorContains(t, makeSample(binary, release), "never made again")
}

func TestEveryScenarioHasACheck(t *testing.T) {
	names := slices.AppendSeq(slices.Collect(maps.Keys(scenarios)), maps.Keys(firstScenarios))
	require.ElementsMatch(t, names, slices.Collect(maps.Keys(checks)))
}

func TestReleasedDataIsReadAndLeftUnchanged(t *testing.T) {
	forEachSample(t, false, func(c check) func(*site) {
		if c.read == nil {
			return nil
		}
		return func(s *site) {
			logs := func() []string { return append(s.glob("*/log"), s.glob("*/repo/log")...) }
			before := logs()
			s.unchanged(".", func() { c.read(s) })
			require.Equal(s.t, before, logs(), "a reader has begun a migration")
		}
	})
}

var probeNamespaces = sync.OnceValue(func() error { return prepareNamespaces(binary, filepath.Dir(binary)) })

// needNamespaces skips a test if this machine cannot run commands in place.
func needNamespaces(t *testing.T) {
	if err := probeNamespaces(); err != nil {
		require.Empty(t, os.Getenv("TEST_NAMESPACES"), "TEST_NAMESPACES is set: %v", err)
		t.Skip(err)
	}
}

// This is an upgrade: each node has its host name and its paths, and finds its own state and hints.
func TestReleasedNodesContinueInPlace(t *testing.T) {
	needNamespaces(t)
	forEachSample(t, true, func(c check) func(*site) { return c.resume })
}

// The standby was promoted by the first release, and is upgraded before its first backup into its own repository.
func TestANodeThatTheFirstReleasePromotedBeginsItsRepository(t *testing.T) {
	t.Parallel()
	needNamespaces(t)
	s := openSample(t, filepath.Join(released, "aa0274d", sampleDir), "first-promoted", true)
	s.mkdir("own")
	s.commit("bms2", "today", small)
	s.run("bms2", s.cronLine("bms2", "own", "bms2/repo"))
	s.requireHolds("bms2/repo", "today")
}

// The files were moved to another host and path, where a master needs --adopt. This works without namespaces.
func TestReleasedNodesContinueAfterAMove(t *testing.T) {
	if probeNamespaces() == nil {
		testkit.Long(t, "the same checks run in place")
	}
	forEachSample(t, false, func(c check) func(*site) { return c.resume })
}
