package restoretest

import (
	"flag"
	"testing"

	"github.com/stretchr/testify/require"
)

// LimitChecks sets the number of random histories unless the command line has -rapid.checks. It is released API;
// the tests of this module use testkit.Check.
func LimitChecks(t *testing.T, checks string) { UnlessGiven(t, "rapid.checks", checks) }

// UnlessGiven sets a flag for the time of a test unless the command line has it.
func UnlessGiven(t *testing.T, name, value string) {
	given := false
	flag.Visit(func(f *flag.Flag) { given = given || f.Name == name })
	if !given {
		old := flag.Lookup(name).Value.String()
		require.NoError(t, flag.Lookup(name).Value.Set(value))
		t.Cleanup(func() { flag.Lookup(name).Value.Set(old) })
	}
}
