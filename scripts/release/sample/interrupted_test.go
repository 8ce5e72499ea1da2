package main

import (
	"encoding/json"

	"github.com/stretchr/testify/require"

	"zodbrepl/restore/clientcache"
)

func resumeRollback(s *site) {
	rejoin := "rejoin --from share" + nodeFiles("bms2")
	s.run("bms2", rejoin) // the notice in the target delays nobody

	record := rollbackRecord(s)
	// By now the same --at means another time.
	var notice struct {
		Exact string `json:"exact_at"`
	}
	require.NoError(s.t, json.Unmarshal(s.read(record), &notice))
	require.Contains(s.t, s.wait(rollBack(s), 0).stderr.String(), "with the recovery point "+notice.Exact)
	good := s.last("good")
	require.Equal(s.t, good.SHA256, hash(s.read("bms1/Data.fs")[:good.Size]))
	require.True(s.t, clientcache.HasOnlyEmptyEnd(s.t.Context(), s.path("bms1/Data.fs"), int64(good.Size)))
	require.NoFileExists(s.t, s.path(record))

	if record == rollbackNotice { // the entry of such a release does not say that it is a rollback
		s.fail(5, "bms2", "watch --once --from share"+nodeFiles("bms2"))
	} else {
		s.watch("bms2", "share")
	}
	s.run("bms2", rejoin)
	s.watch("bms2", "share")
	require.Equal(s.t, s.files("bms1").SHA256, s.files("bms2").SHA256)
	s.requireMoments("share", s.last("undone"))
}

func resumeIncompleteBlobs(s *site) {
	const incomplete = "CRITICAL .*the recovery of the blob directory .* is incomplete"
	require.Regexp(s.t, incomplete, s.problems(""))

	s.run("bms1", "recover -r bms1/repo --blobs bms1/blobs")
	require.Equal(s.t, s.last("large").files, s.files("bms1"))
	require.NotRegexp(s.t, incomplete, s.problems(""))
}
