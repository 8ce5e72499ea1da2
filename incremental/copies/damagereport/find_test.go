package damagereport

import (
	"errors"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/finding"
)

type kinds = []finding.Kind

func kindsIn(t *testing.T, site Site) (all kinds) {
	t.Helper()
	found, err := site.Find(t.Context())
	require.NoError(t, err)
	for _, f := range found {
		all = append(all, f.Kind)
	}
	return all
}

func addFinding(t *testing.T, record *finding.Record, kind finding.Kind) {
	t.Helper()
	require.NoError(t, record.Add(t.Context(), finding.New(kind, finding.Broad, "", errors.New("damage"))))
}

func TestOnlyDamageThatMayNeedAnOldBackupIsFound(t *testing.T) {
	for kind, want := range map[finding.Kind]kinds{
		finding.DamagedObjects:     {finding.DamagedObjects},
		finding.DanglingReferences: {finding.DanglingReferences},
		finding.IncompleteEnd:      nil,
		finding.UnorderedTIDs:      nil,
	} {
		site := Site{Repository: backend.Dir(t.TempDir()), Data: filepath.Join(t.TempDir(), "Data.fs")}
		addFinding(t, finding.Open(t.Context(), site.Data, nil), kind)
		require.Equal(t, want, kindsIn(t, site), kind)
	}
}

func TestADoubtfulReportNeverMeansNoDamage(t *testing.T) {
	for name, c := range map[string]struct {
		content string
		found   int
		isError bool
	}{
		"a cleared report shows no damage": {`{"format":1,"finding_kind":""}`, 0, false},
		"a missing kind is damage":         {`{"format":1}`, 1, false},
		"an unknown kind is damage":        {`{"format":1,"finding_kind":"new"}`, 1, false},
		"a truncated report is an error":   {`{"format":1,`, 0, true},
		"a missing format is an error":     {`{"finding_kind":""}`, 0, true},
		"a later format is an error":       {`{"format":2,"finding_kind":""}`, 0, true},
	} {
		repo := backend.Dir(t.TempDir())
		require.NoError(t, backend.WriteFile(t.Context(), repo, "findings/target-a.damage", []byte(c.content)))
		found, err := Site{Repository: repo}.Find(t.Context())
		require.Equal(t, c.isError, err != nil, "%s: %v", name, err)
		require.Len(t, found, c.found, name)
	}
}
