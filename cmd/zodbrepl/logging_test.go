package main

import (
	"testing"

	"github.com/stretchr/testify/require"
)

// A password in a URL is not shown, not even if the URL is where the command does not want one.
func TestNoPasswordIsShown(t *testing.T) {
	const place = "sftp://zope:secret@bms2/srv"
	hides := func(args ...string) {
		t.Helper()
		code, stdout, stderr := runHere(t, args...)
		require.Equal(t, 2, code, "%q: %s", args, stderr)
		require.NotContains(t, stdout+stderr, "secret", "%q", args)
	}
	hides("diff", place, place)
	for _, c := range commands() {
		for _, f := range flagsOf(c) {
			switch name := f.Names()[0]; name {
			case "repository", "from", "to", "ship":
				args := append([]string{c.Name, "--log-level=debug", "--log-format=json"}, required[c.Name]...)
				hides(append(args, "--"+name+"="+place)...)
				hides(append(args, place)...)
				code, stdout, stderr := runHere(t, c.Name, place, "--json") // some take it for a missing file
				require.NotZero(t, code, c.Name)
				require.NotContains(t, stdout+stderr, "secret", c.Name)
			}
		}
	}
}
