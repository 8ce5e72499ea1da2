package main

import "github.com/stretchr/testify/require"

// The scenarios of this file leave records of chains that a copy does not have.

// makeSkipped leaves a repository that was emptied, and that has continued the log of the target without its chains.
func makeSkipped(s *site) {
	s.backdate(0)
	startTwoChains(s, "share")
	s.remove("bms1/repo/*")
	s.addChain("--target share")
	require.True(s.t, s.contains("bms1/repo/pruned/*", "skipped\n"))
	s.only("bms1/repo/*.fsz")
}

// makeGap leaves a target that could not continue where it had ended, and so has missed two chains that the repository
// has. The audit has found no space for them.
func makeGap(s *site) {
	s.backdate(2)
	s.create("bms1")
	s.mkdir("share")
	s.addChain("--target share")
	s.addChain("")
	s.addChain("")
	s.run("bms1", "prune -r bms1/repo --keep-last 1 --ignore-damage")
	s.addChain("")

	s.backdate(0)
	s.commit("bms1", "added", small)
	s.run("bms1", "backup --full "+s.configure(noSpace))
	require.True(s.t, s.contains("bms1/repo/hints/*.present", `"needs_space"`))
}
