package main

import "github.com/stretchr/testify/require"

// firstSample is relative to the checkout, in which add.sh runs this program.
const firstSample = "fixtures/released/aa0274d/" + sampleDir

// makeMigrated continues the sample first-gzip with a full backup, which migrates the repository and the target. The
// lagging standby bms2 still has the files of the first release. Releases up to 1.2 wrote a status for it.
func makeMigrated(s *site) {
	s.load(firstSample, "first-gzip")
	s.commit("bms1", "migrated", small)
	s.run("bms1", backupLine("bms1", "bms1/repo")+"--full --no-blobs --target share")
	require.FileExists(s.t, s.path("share/log/migrated"))
}
