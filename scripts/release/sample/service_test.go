package main

import (
	"strings"

	"github.com/stretchr/testify/require"
)

// The service reports the end of the problem that the release has reported, and does not report that problem again.
func resumeService(s *site) {
	before := string(s.read("events"))
	serveUntil(s, "recovery", "")
	require.NotContains(s.t, strings.TrimPrefix(string(s.read("events")), before), "failure")
	s.requireMoments("share", s.last("unshipped"))
}
