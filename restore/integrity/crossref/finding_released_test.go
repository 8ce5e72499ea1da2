package crossref

import (
	"crypto/sha256"
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
)

// Only its depth shows that a finding of release 1.2.0 is about references from other databases. The scenarios of
// scripts/release/sample have one database.
func TestAReleasedFindingAboutReferencesFromOtherDatabasesIsRead(t *testing.T) {
	db := Database{Name: "main", Data: filepath.Join(t.TempDir(), "Data.fs")}
	stored := fmt.Sprintf(`{"format": 1, "finding_kind": "dangling-references", "subject": %q, "depth": 3,
		"problem": "it has lost objects that other databases use"}`, db.Data)
	dir := db.Data + ".zodbrepl-findings"
	name := fmt.Sprintf("dangling-references.3.%.8x.json", sha256.Sum256([]byte(db.Data)))
	require.NoError(t, os.Mkdir(dir, 0o755))
	require.NoError(t, os.WriteFile(filepath.Join(dir, name), []byte(stored), 0o644))

	f, ok := Recorded(t.Context(), db)
	require.True(t, ok)
	require.Equal(t, "it has lost objects that other databases use", f.Problem)
}
