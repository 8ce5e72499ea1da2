package main

import "github.com/stretchr/testify/require"

// The audit sends the chains that a backup has skipped. It would not send those that a prune has given up.
func resumeSkipped(s *site) {
	s.requireChains("bms1/repo", 1)
	s.clock = s.clock.AddDate(0, 0, 1)
	s.run("bms1", "backup "+s.configure(keepAll))
	s.requireChains("bms1/repo", 1, 1, 1)
}

func resumeGap(s *site) {
	const missing = "WARNING .*/share is missing .*retained"
	require.Regexp(s.t, missing, s.problems("--target share"))

	s.audit("--target share")
	s.requireChains("share", 1, 1, 1, 1)
	require.NotRegexp(s.t, missing, s.problems("--target share"))
}
