package main

import "github.com/stretchr/testify/require"

// requireAnswerCounts requires that the master knows the position of the standby bms2 from its answer, which the first
// release wrote.
func requireAnswerCounts(s *site) {
	got := s.status("bms1", "-r bms1/repo --target share")
	want := s.members(s.only("share/*.standby"))["last_tid"]
	require.Equal(s.t, want, s.copyIn(got, "bms2:"+siteRoot+"/bms2/Data.fs").LastTID)
	require.Regexp(s.t, "bms2.* has been missing", s.problems("--target share --max-lag 1s"))
}

func resumeMigrated(s *site) {
	s.requireHolds("share", append(allChains, "migrated")...)
	requireAnswerCounts(s)
	_, reasons := s.prune("share", "--dry-run")
	require.Regexp(s.t, "bms2", reasons, "the chain of the standby is held")

	s.requireReaches("bms2", "share", s.requireContinues("bms1", "delta", "bms1/repo", "share"))
	require.NotContains(s.t, s.problems("--target share --max-lag 1s"), "bms2")
}
