package main

import (
	"encoding/json"

	"github.com/stretchr/testify/require"
)

func resumeRollback(s *site) {
	rejoin := "rejoin --timeout 10ms --from share" + nodeFiles("bms2")
	require.Contains(s.t, s.fail(75, "bms2", rejoin), "the rollback has not reached")

	// By now the same --at means another time.
	var notice struct {
		Exact string `json:"exact_at"`
	}
	require.NoError(s.t, json.Unmarshal(s.read("bms1/repo"+rollbackNotice), &notice))
	require.Contains(s.t, s.wait(rollBack(s), 0).stderr.String(), "with the recovery point "+notice.Exact)
	good := s.last("good")
	require.Equal(s.t, good.SHA256, s.files("bms1").SHA256)
	require.NoFileExists(s.t, s.path("share"+rollbackNotice))

	s.run("bms2", rejoin)
	require.Equal(s.t, good.SHA256, s.files("bms2").SHA256)
	s.requireMoments("share", s.last("undone"))
}

func resumeIncompleteBlobs(s *site) {
	const incomplete = "CRITICAL .*the recovery of the blob directory .* is incomplete"
	require.Regexp(s.t, incomplete, s.problems(""))

	s.run("bms1", "recover -r bms1/repo --blobs bms1/blobs")
	require.Equal(s.t, s.last("large").files, s.files("bms1"))
	require.NotRegexp(s.t, incomplete, s.problems(""))
}
