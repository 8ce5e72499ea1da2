package restore_test

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"zodbrepl/filestorage"
	"zodbrepl/incremental"
	"zodbrepl/restore/restoretest"
)

func yearsAhead(o *incremental.BackupOptions) {
	o.Now = func() time.Time { return time.Now().AddDate(5, 0, 0) }
}

// All later stamps are in the future too, which does not put their full backups after every time.
func TestATimeAfterDataFsWasReplacedIsFoundAfterAClockWasAhead(t *testing.T) {
	v := restoretest.NewVault(t)
	v.Commit(2)
	v.Backup(yearsAhead)
	older := filepath.Join(t.TempDir(), "Data.fs")
	want := v.Bytes()
	require.NoError(t, os.WriteFile(older, want, 0o644))
	v.Commit(2)
	v.Backup()
	require.NoError(t, os.Rename(older, v.G.Path()))
	v.Backup(restoretest.Replaced)
	v.RequireAt(filestorage.LastTIDBefore(v.Clock.Add(time.Hour)), want)
}

func TestTheNewestChainOfRepozoIsNotOneOfAClockThatWasAhead(t *testing.T) {
	for _, aheadFirst := range []bool{true, false} {
		v := restoretest.NewVault(t)
		both := v.Repo
		for _, ahead := range []bool{aheadFirst, !aheadFirst} {
			v.Repo = restoretest.NewVault(t).Repo
			if v.Commit(2); ahead {
				v.Backup(yearsAhead)
			} else {
				v.Backup()
			}
			files, err := filepath.Glob(v.Repo.Path("20*"))
			require.NoError(t, err)
			for _, file := range files {
				require.NoError(t, os.Rename(file, both.Path(filepath.Base(file))))
			}
		}
		v.Repo = both
		v.RequireAt(0, v.Bytes())
	}
}
