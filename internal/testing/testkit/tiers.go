package testkit

import (
	"crypto/sha256"
	"encoding/binary"
	"flag"
	"fmt"
	"os"
	"strconv"
	"testing"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"
)

// Size returns short under -short, as in make test and .ci/run, and full otherwise, as in make test-all.
func Size[T any](short, full T) T {
	if testing.Short() {
		return short
	}
	return full
}

// Long leaves the test to make test-all. The reason completes "because".
func Long(t testing.TB, reason string) {
	t.Helper()
	if testing.Short() {
		t.Skip("only in make test-all, because " + reason)
	}
}

// OneIn makes a subtest a row of a sampled table. Under -short about one row in n runs, chosen by its name and by
// Seed, and otherwise each.
func OneIn(t testing.TB, n uint64) {
	t.Helper()
	if !IsSampled(Seed(t), t.Name(), n) {
		t.Skip("not in the sample of this seed; make test-all runs each row")
	}
}

// IsSampled is the choice of OneIn.
func IsSampled(seed uint64, name string, n uint64) bool {
	sum := sha256.Sum256(fmt.Append(nil, seed, name))
	return !testing.Short() || binary.BigEndian.Uint64(sum[:])%n == 0
}

// Seed returns the seed of a test's random choices, and logs it: TEST_SEED from the environment, or else 1.
func Seed(t testing.TB) uint64 {
	t.Helper()
	seed := uint64(1)
	if text := os.Getenv("TEST_SEED"); text != "" {
		var err error
		seed, err = strconv.ParseUint(text, 10, 64)
		require.NoError(t, err, "TEST_SEED")
		require.NotZero(t, seed, "TEST_SEED must not be 0, for which rapid would draw a seed of its own")
	}
	t.Logf("TEST_SEED=%d", seed)
	return seed
}

// Check verifies a property for that many cases, drawn from Seed. Under -short, rapid runs a fifth of the cases, and
// half the steps of a state machine. -rapid.checks and -rapid.seed on the command line take precedence.
//
// rapid's flags are global, so a test that calls Check must not call t.Parallel.
func Check(t *testing.T, cases int, property func(*rapid.T)) {
	t.Helper()
	require.GreaterOrEqual(t, cases, 5, "a fifth of the cases must be at least one")
	unlessGiven(t, "rapid.checks", strconv.Itoa(cases))
	unlessGiven(t, "rapid.seed", strconv.FormatUint(Seed(t), 10))
	rapid.Check(t, property)
}

// unlessGiven sets a flag until the test ends, unless the command line has it.
func unlessGiven(t *testing.T, name, value string) {
	given := false
	flag.Visit(func(f *flag.Flag) { given = given || f.Name == name })
	if given {
		return
	}
	f := flag.Lookup(name).Value
	before := f.String()
	require.NoError(t, f.Set(value))
	t.Cleanup(func() { require.NoError(t, f.Set(before)) })
}
