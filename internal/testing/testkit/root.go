package testkit

import (
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// Both are read before a test can change its environment or its directory.
var (
	rootList      = os.Getenv("TEST_ROOT_LIST")
	packageDir, _ = os.Getwd()
)

// NeedRoot skips the test unless it runs as root. The reason completes "because". See IsRoot.
func NeedRoot(t testing.TB, reason string) {
	t.Helper()
	if !IsRoot(t) {
		t.Skip("only as root, because " + reason)
	}
}

// IsRoot reports whether the test runs as root, for a test that checks more then. For any other user, it adds the
// directory and the name of the test to the file TEST_ROOT_LIST, if that is set. .ci/run repeats those tests as root.
func IsRoot(t testing.TB) bool {
	t.Helper()
	if os.Geteuid() == 0 {
		return true
	}
	if rootList == "" {
		return false
	}

	list, err := os.OpenFile(rootList, os.O_WRONLY|os.O_APPEND|os.O_CREATE, 0o644)
	require.NoError(t, err)
	defer list.Close()

	test, _, _ := strings.Cut(t.Name(), "/")
	_, err = fmt.Fprintln(list, packageDir, test)
	require.NoError(t, err)
	return false
}
