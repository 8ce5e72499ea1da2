package main

import (
	"time"

	"github.com/stretchr/testify/require"
)

// The scenarios of this file leave the records of a recovery that has not ended.

const (
	rollbackNotice = "bms1/repo/findings/rollback.notice" // of 1.x
	rollbackIntent = "bms1/Data.fs.zodbrepl-in-place"
	incompleteMark = "bms1/blobs/.zodbrepl-incomplete"
)

// rollBack starts a recovery of the configured database of bms1 to a time that moves with the clock.
func rollBack(s *site) *process {
	return s.start("bms1", "recover --in-place --config zodbrepl.yaml --at", "30 minutes ago")
}

// makeRollback kills a recovery in place that has replaced Data.fs, while it uploads the rollback to a slow target.
// The standby bms2 has the commit that is undone.
func makeRollback(s *site) {
	s.backdate(1)
	s.create("bms1")
	s.mkdir("bms2", "share")
	s.commitBulk("bms1")
	good := s.commit("bms1", "good", small)
	s.run("bms1", "backup "+s.configure(""))
	s.clock = s.clock.Add(time.Hour)
	s.commit("bms1", "undone", small)
	s.run("bms1", "backup "+s.configure(""))
	s.watch("bms2", "share")

	s.configure("limit-rate: 2K\n")
	recovery := rollBack(s)
	defer recovery.kill()
	s.await("the backup of the rollback", func() bool { return len(s.glob("bms1/repo/log/00001-*")) == 4 })
	recovery.kill()
	s.configure("")

	require.Equal(s.t, good.SHA256, hash(s.read("bms1/Data.fs")[:good.Size])) // empty transactions may follow
	require.Len(s.t, s.glob("share/log/00001-*"), 3)
	require.True(s.t, s.contains(rollbackRecord(s), `"exact_at"`))
}

// rollbackRecord returns the file in which the release has recorded its interrupted recovery.
func rollbackRecord(s *site) string {
	if len(s.glob(rollbackNotice)) > 0 {
		return rollbackNotice
	}
	return rollbackIntent
}

// makeIncompleteBlobs leaves a master that has lost its blob, and whose slow recovery of that blob was killed.
func makeIncompleteBlobs(s *site) {
	s.create("bms1")
	m := s.commit("bms1", "small", small)
	blob := "bms1" + revisionsDir + blobName(m.TID)
	s.remove(blob)
	s.write(blob, make([]byte, large))
	s.Moments["large"] = []moment{{m.TID, s.files("bms1")}}
	s.backup("bms1", "")
	s.remove(blob)

	recovery := s.start("bms1", "recover --limit-rate 4K -r bms1/repo --blobs bms1/blobs")
	defer recovery.kill()
	s.await("the mark", func() bool { return len(s.glob(incompleteMark)) > 0 })
	recovery.kill()
	require.NoFileExists(s.t, s.path(blob))
}
