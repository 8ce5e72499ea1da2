package hints

import (
	"os"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/finding"
)

func TestTheFindingsInTheHintsOfARelease(t *testing.T) {
	repo := backend.Dir(t.TempDir())
	host, err := os.Hostname()
	require.NoError(t, err)
	for name, content := range map[string]string{
		"own": `"blob_look": {"directory": "/blobs", "lacking_blob_count": 2},
			"told": {"blobs": "left out", "lost": "03f8654c2aaaaaaa", "missing blobs": "one is missing", "tail": "7"}`,
		"verified": `"damage": {"problem": "a file is missing", "remedy": "copy it", "quick": true}`,
	} {
		require.NoError(t, backend.WriteFile(t.Context(), repo, "hints/"+name,
			[]byte(`{"host": "`+host+`", `+content+`}`)))
	}
	depths := func(found []finding.Finding) map[finding.Kind]finding.Depth {
		all := map[finding.Kind]finding.Depth{}
		for _, f := range found {
			all[f.Kind] = f.Depth
		}
		return all
	}
	want := map[finding.Kind]finding.Depth{finding.DamagedBlobs: finding.Broad, finding.BlobsLeftOut: finding.Recent,
		finding.LostTransactions: finding.Recent, finding.UnsavedBlobs: finding.Recent,
		finding.DamagedRepository: finding.Broad}
	require.Equal(t, want, depths(Findings(t.Context(), repo)))

	own := ReadOwn(t.Context(), repo)
	own.MoveFindings(t.Context(), repo, finding.Open(t.Context(), "", repo))
	ReadVerification(t.Context(), repo).MoveFindings(t.Context(), repo, finding.Open(t.Context(), "", repo))
	require.Empty(t, Findings(t.Context(), repo))
	require.EqualValues(t, map[string]string{"tail": "7"}, ReadOwn(t.Context(), repo).Warnings)
	record := finding.Open(t.Context(), "", repo)
	require.Equal(t, want, depths(record.All()))
	lost, _ := record.Get(finding.LostTransactions)
	require.Equal(t, "03f8654c2aaaaaaa", lost.TID.String())
}
