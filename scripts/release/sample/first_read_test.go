package main

import (
	"encoding/json"
	"strings"

	"github.com/stretchr/testify/require"
)

// This file has the checks that read the samples of the first release.

var allChains = []string{"oldest", "middle", "newest"}

func readFirstChains(s *site) {
	s.requireChains("bms1/repo", 2, 2, 3)
	s.requireChains("share", 2, 2, 3)
	s.requireHolds("bms1/repo", "newest")
	s.requireHolds("share", allChains...)
	require.Equal(s.t, s.logOf("bms1/repo"), s.logOf("share"))
	s.run("bms1", "diff bms1/Data.fs share")

	applied := s.moments("newest")[1]
	s.requireRole("bms2", "standby", 1)
	require.Equal(s.t, applied.TID, s.status("bms2", "--from share").LastTID)
	got := s.status("bms1", "-r bms1/repo --target share")
	require.Equal(s.t, applied.TID, s.copyIn(got, "bms2:"+siteRoot+"/bms2/Data.fs").LastTID)
	check := s.start("bms1", "check -r share")
	_ = check.Wait() // the result depends on the age of the sample
	require.Contains(s.t, []int{0, 1, 2}, check.ProcessState.ExitCode(), "%s%s", &check.stdout, &check.stderr)
}

func readFirstFrames(s *site) {
	s.requireChains("bms1/repo", 2)
	s.requireHolds("bms1/repo", "huge")
}

// readFirstTrimmed returns the check of a sample in which one of two copies has lost its oldest chain.
func readFirstTrimmed(trimmed, whole string) func(*site) {
	return func(s *site) {
		s.requireChains(trimmed, 2, 3)
		s.requireHolds(trimmed, "middle", "newest")
		s.requireData(whole, "oldest")
		require.Subset(s.t, s.logOf(whole), s.logOf(trimmed))
	}
}

func readFirstPacked(s *site) { s.requireHolds("share", "common") }

// requireRepozoChains requires the moments of both chains. The second begins with the last transaction of the first,
// and recover prefers a chain in the log, so that moment is recovered in its packed form.
func requireRepozoChains(s *site) {
	older := s.moments("older")
	recovered := func(m moment) string { return s.run("bms1", "recover --stdout --no-blobs -r bms1/repo --at "+m.TID) }
	require.Equal(s.t, older[0].SHA256, hash([]byte(recovered(older[0]))))
	require.Contains(s.t, recovered(older[1]), older[1].TID)
	s.requireData("bms1/repo", "adopted")
}

func readFirstRepozo(s *site) {
	s.verify("bms1/repo")
	requireRepozoChains(s)
	s.requireHolds("share", "adopted")
	s.requireOneHistory("bms1/repo", "share")
}

func readFirstFailover(s *site) {
	s.requireHolds("share", "common", "promoted")
	s.requireHolds("bms2/repo", "promoted")
	s.verify("bms1/repo")
	s.requireData("bms1/repo", "common")
	s.requireOneHistory("bms1/repo", "share")
	s.requireOneHistory("bms2/repo", "share")
	s.requireRole("bms2", "promoted", 2)
	s.requireRole("bms3", "standby", 1)
}

// readFirstExchanged checks a pair whose hosts ship to each other, and of which bms2 has become the master.
func readFirstExchanged(s *site) {
	s.requireHolds("bms1/repo", "common", "promoted")
	s.requireHolds("bms2/repo", "common", "promoted")
	s.requireOneHistory("bms1/repo", "bms2/repo")
	s.requireRole("bms2", "promoted", 2)
}

func readFirstPromoted(s *site) {
	s.requireHolds("bms2/repo", "common")
	s.requireRole("bms2", "promoted", 2)
}

func readFirstStale(s *site) {
	s.requireHolds("share", "common", "promoted")
	s.requireIgnored("share", "diverged")
	s.run("bms2", "diff bms2/Data.fs share")
	s.requireData("bms1/repo", "diverged")
}

func readFirstTwice(s *site) {
	s.requireHolds("share", "common", "second", "third")
	s.requireOneHistory("bms1/repo", "share")
	s.requireRole("bms2", "promoted", 2)
	s.requireRole("bms3", "promoted", 3)
	s.requireRole("bms4", "standby", 1)
}

func readFirstHandover(s *site) {
	readFirstExchanged(s)
	require.Equal(s.t, "handed-over", s.status("bms1", "--offline").Condition.Name)
}

// readFirstOffered checks a pair after an offer that nobody took.
func readFirstOffered(s *site) {
	s.requireHolds("bms1/repo", "common")
	s.requireHolds("bms2/repo", "common")
	require.Equal(s.t, s.logOf("bms1/repo"), s.logOf("bms2/repo"))
	s.requireRole("bms2", "standby", 1)
}

func readFirstRejoin(s *site) {
	common, diverged := s.last("common"), s.last("diverged")
	saved := "bms1/Data.fs.diverged-" + common.TID
	type line struct {
		Type, TID string
		Position  int
	}
	var got []line
	for text := range strings.Lines(s.run("bms1", "inspect --json "+saved)) {
		got = append(got, line{})
		require.NoError(s.t, json.Unmarshal([]byte(text), &got[len(got)-1]))
	}
	require.Equal(s.t, []line{
		{"diverged", "", common.Size}, {"transaction", diverged.TID, common.Size}, {"end", "", diverged.Size},
	}, got)
	for _, other := range []string{"bms2/Data.fs", "share"} {
		out := s.wait(s.start("bms1", "diff "+saved+" "+other), 1).stdout.String()
		for _, m := range []moment{common, diverged, s.last("promoted")} {
			require.Contains(s.t, out, m.TID, "the difference from %s", other)
		}
	}
	s.requireHolds("share", "common", "promoted")
	s.requireRole("bms1", "standby", 2)
}
