package nodename

import (
	"os"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestANameIsShortAndSafeInAFileName(t *testing.T) {
	for name, isValid := range map[string]bool{
		"bms1": true, "1.Zope_a-b": true, strings.Repeat("a", 64): true, strings.Repeat("a", 65): false,
		"": false, ".a": false, "-a": false, "a b": false, "a/b": false, "é": false,
	} {
		require.Equal(t, isValid, Check(name) == nil, "%q", name)
	}
}

func TestAConfiguredNameReplacesTheHostName(t *testing.T) {
	host, err := os.Hostname()
	require.NoError(t, err)
	for configured, want := range map[string]string{"": host, "bms2": "bms2"} {
		ctx := With(t.Context(), configured)
		name, err := Get(ctx)
		require.NoError(t, err)
		require.Equal(t, want, name)
		require.Equal(t, configured != "", IsConfigured(ctx))
	}

	_, err = Get(With(t.Context(), "a/b"))
	require.ErrorContains(t, err, Variable)
}
