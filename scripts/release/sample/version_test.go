package main

import (
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// parseVersion returns the three numbers of a version, which slices.Compare can order.
func parseVersion(t *testing.T, text string) (numbers []int) {
	for part := range strings.SplitSeq(strings.TrimSpace(text), ".") {
		n, err := strconv.Atoi(part)
		require.NoError(t, err, "version %q", text)
		numbers = append(numbers, n)
	}
	require.Len(t, numbers, 3, "version %q", text)
	return numbers
}

// versionOf returns the version that is recorded in the directory of a release.
func versionOf(t *testing.T, release string) []int {
	text, err := os.ReadFile(filepath.Join(release, "version"))
	require.NoError(t, err)
	return parseVersion(t, string(text))
}

// newestRelease returns the directory of the release with the highest version.
func newestRelease(t *testing.T) string {
	samples, err := filepath.Glob(filepath.Join(released, "*", sampleDir))
	require.NoError(t, err)
	require.NotEmpty(t, samples, "%s has no release", released)
	return filepath.Dir(slices.MaxFunc(samples, func(a, b string) int {
		return slices.Compare(versionOf(t, filepath.Dir(a)), versionOf(t, filepath.Dir(b)))
	}))
}

// pip and dnf do not replace a package by another one of the same version.
func TestTheVersionIsAboveThatOfEveryRelease(t *testing.T) {
	var source struct{ Version string }
	newSite(t, binary, t.TempDir(), false).decode("bms1", "version", &source)
	newest := newestRelease(t)
	require.Positive(t, slices.Compare(parseVersion(t, source.Version), versionOf(t, newest)),
		"the version %s in cmd/zodbrepl/version.go must be above that of %s", source.Version, newest)
}

func TestTheRecordOfTheInterfaceIsThatOfTheNewestRelease(t *testing.T) {
	require.FileExists(t, filepath.Join(newestRelease(t), "interface.txt"))
}

// A check runs only on the samples that exist. So a scenario is added together with the first release that has it.
func TestTheNewestReleaseHasEveryScenario(t *testing.T) {
	dir := filepath.Join(newestRelease(t), sampleDir)
	for _, name := range slices.Sorted(maps.Keys(scenarios)) {
		require.FileExists(t, filepath.Join(dir, name+archiveExt))
	}
}
