package transport

import (
	"errors"
	"os"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/filestorage"
	"zodbrepl/incremental/copies/auditstate"
	"zodbrepl/internal/fault"
)

func TestARepositoryLeavesAndReturnsAcrossPacks(t *testing.T) {
	eachKind(t, "that remove the last backed-up transaction", func(m *master, target, readable string) {
		repo, shelf := string(m.repo), m.t.TempDir()
		auditstate.Used{Data: m.g.Path()}.NoteRepository(t.Context(), m.repo)
		run := func() {
			_, err := m.run(target)
			require.NoError(m.t, err)
			m.requireRecovered(readable)
		}

		m.write(2)
		run()
		require.NoError(m.t, errors.Join(os.Rename(repo, shelf+"/disk"), os.Mkdir(repo, 0o750)))
		m.write(1)
		run()

		// With writer.key, nothing shows what has removed that transaction.
		m.write(1)
		m.pack()
		require.NoError(m.t, os.Remove(m.g.Path()+".old"))
		require.NoError(m.t, errors.Join(os.Rename(repo, shelf+"/below"), os.Rename(shelf+"/disk", repo)))
		_, err := Ship(m.t.Context(), m.to(target))
		require.ErrorIs(m.t, err, fault.Diverged)
		require.ErrorContains(m.t, err, "has been away")
		require.Regexp(m.t, "^[^\n]*: zodbrepl backup$", fault.Next(err))
		run()

		// Only Data.fs.old shows that this is the same database.
		var all []filestorage.OID
		for oid := range filestorage.OID(100) {
			all = append(all, oid)
		}
		m.write(all...)
		m.pack()
		require.NoError(m.t, errors.Join(os.Rename(repo, shelf+"/disk"), os.Mkdir(repo, 0o750)))
		run()
	})
}
