package continuity_test

import (
	"encoding/binary"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"zodbrepl/filestorage"
	"zodbrepl/fixtures"
	"zodbrepl/incremental"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/continuity"
	"zodbrepl/incremental/scrub"
	"zodbrepl/internal/fault"
	"zodbrepl/restore"
	"zodbrepl/restore/monitor"
	"zodbrepl/restore/restoretest"
)

// site is a master, its repository and a standby.
type site struct{ *restoretest.Pair }

func (s site) commit(do func(*fixtures.Txn, filestorage.OID), oids ...filestorage.OID) {
	txn := s.G.Begin("", "", nil)
	for _, oid := range oids {
		do(txn, oid)
	}
	require.NoError(s.T, txn.Vote())
	_, err := txn.Finish()
	require.NoError(s.T, err)
}

func (s site) write(oids ...filestorage.OID) {
	s.commit(func(txn *fixtures.Txn, oid filestorage.OID) { txn.Store(oid, []byte("revision")) }, oids...)
}

// writeUnder commits a root that refers to an object, then an object, and replicates both.
func (s site) writeUnder(referred byte, written filestorage.OID) {
	root := "\x80\x03cm\nC\n.\x80\x03C\x08\x00\x00\x00\x00\x00\x00\x00" + string(rune(referred)) + "Q."
	s.commit(func(txn *fixtures.Txn, oid filestorage.OID) { txn.Store(oid, []byte(root)) }, 0)
	s.write(written)
	s.Step(0)
	_, err := s.Watch()
	require.NoError(s.T, err)
}

func (s site) pack(upTo filestorage.TID, keepOld bool) {
	require.NoError(s.T, s.G.Pack(upTo))
	if !keepOld {
		require.NoError(s.T, os.Remove(s.G.Path()+".old"))
	}
}

// put replaces Data.fs, and starts the server on it.
func (s site) put(data []byte) {
	require.NoError(s.T, s.G.Close())
	require.NoError(s.T, os.RemoveAll(s.G.Path()+".index"))
	require.NoError(s.T, os.WriteFile(s.G.Path(), data, 0o644))
	var err error
	s.G, err = fixtures.Open(s.G.Path(), fixtures.Options{NoSync: true, Now: s.Now})
	require.NoError(s.T, err)
}

// returnAfterPack packs and backs up, commits and saves one more transaction, and puts the packed file back.
func (s site) returnAfterPack(save func()) {
	s.pack(s.G.LastTID(), false)
	s.Step(0)
	s.write(1)
	save()
	s.put(s.withoutLast(1))
}

// withoutLast returns Data.fs without its last n transactions.
func (s site) withoutLast(n int) []byte {
	data := restoretest.Read(s.T.(*testing.T), s.G.Path())
	for range n {
		data = data[:len(data)-8-int(binary.BigEndian.Uint64(data[len(data)-8:]))]
	}
	return data
}

// relationIn returns the relation that a command reports with a text, or otherwise.
func relationIn(text string, otherwise continuity.Relation) continuity.Relation {
	for words, r := range map[string]continuity.Relation{"was replaced or rolled back": continuity.RolledBack,
		"shares no transaction": continuity.Foreign, "it was packed or rewritten": continuity.Packed,
		"is damaged": continuity.Damaged} {
		if strings.Contains(text, words) {
			return r
		}
	}
	if text != "" {
		return continuity.Unknown
	}
	return otherwise
}

func textOf(errs ...error) (text string) {
	for _, err := range errs {
		if err != nil {
			text += err.Error()
		}
	}
	return text
}

func TestAllCommandsGiveTheSameAnswer(t *testing.T) {
	hidden := func(s site, earlier []byte) {
		s.put(earlier)
		s.write(0)
		s.pack(s.G.LastTID(), false)
	}
	for _, c := range []struct {
		name     string
		change   func(s site, earlier []byte)
		want     continuity.Relation
		suspects int
	}{
		{"new commits", func(s site, _ []byte) { s.write(1) }, continuity.Continues, 0},
		{"a pack", func(s site, _ []byte) { s.write(0, 1, 2); s.pack(s.G.LastTID(), true) }, continuity.Packed, 0},
		{"a pack without Data.fs.old", func(s site, _ []byte) { s.write(0, 1, 2); s.pack(s.G.LastTID(), false) },
			continuity.Packed, 1},
		{"a pack that removes garbage", func(s site, _ []byte) {
			s.commit((*fixtures.Txn).Delete, 1, 2)
			s.write(0)
			s.pack(s.G.LastTID(), false)
		}, continuity.Packed, 0},
		{"a pack after an undo", func(s site, _ []byte) {
			s.commit((*fixtures.Txn).BackTo, 0, 1, 2)
			s.pack(s.G.LastTID(), false)
		}, continuity.Packed, 0},
		{"a pack that keeps an older revision for a later undo", func(s site, _ []byte) {
			upTo := s.G.LastTID()
			s.commit((*fixtures.Txn).BackTo, 1)
			s.pack(upTo, false)
		}, continuity.Packed, 0},
		{"a pack that keeps only what was not backed up", func(s site, _ []byte) {
			s.write(0, 1, 2, 3)
			s.pack(s.G.LastTID(), true)
		}, continuity.Packed, 0},
		{"a rollback", func(s site, earlier []byte) { s.put(earlier); s.write(0) }, continuity.RolledBack, 0},
		{"a rollback and a pack", func(s site, earlier []byte) {
			s.put(earlier)
			s.write(0, 1)
			s.pack(s.G.LastTID(), true)
		}, continuity.RolledBack, 0},
		{"a rollback and a pack without Data.fs.old", hidden, continuity.RolledBack, 0},
		{"the same in several passes", hidden, continuity.RolledBack, 1},
		{"the same, and a person has named the backed-up file Data.fs.old", func(s site, earlier []byte) {
			backedUp := restoretest.Read(s.T.(*testing.T), s.G.Path())
			hidden(s, earlier)
			require.NoError(s.T, os.WriteFile(s.G.Path()+".old", backedUp, 0o644))
		}, continuity.RolledBack, 0},
		{"the same, and the objects are written again after the pack", func(s site, earlier []byte) {
			hidden(s, earlier)
			s.write(0, 1, 2)
		}, continuity.RolledBack, 0},
		{"a return to a snapshot that was taken after a pack", func(s site, _ []byte) {
			s.returnAfterPack(func() {
				s.Step(0)
				_, err := s.Watch()
				require.NoError(s.T, err)
			})
			s.write(1)
		}, continuity.RolledBack, 0},
		{"a pack that has lost its end, with the root", func(s site, _ []byte) {
			s.pack(s.G.LastTID(), true)
			s.put(s.withoutLast(1))
			s.write(0)
		}, continuity.RolledBack, 0},
		{"the same with an object that the root refers to", func(s site, _ []byte) {
			s.writeUnder(1, 1)
			s.pack(s.G.LastTID(), false)
			s.put(s.withoutLast(1))
			s.write(2)
		}, continuity.RolledBack, 0},
		{"a pack that removes the last transaction as garbage", func(s site, _ []byte) {
			s.writeUnder(2, 1)
			s.commit((*fixtures.Txn).Delete, 1)
			s.pack(s.G.LastTID(), false)
			s.write(2)
		}, continuity.Packed, 0},
		{"another database that was packed", func(s site, _ []byte) {
			s.put([]byte("FS30"))
			s.write(0, 1)
			s.write(0)
			s.pack(s.G.LastTID(), false)
		}, continuity.Foreign, 0},
		{"damage", func(s site, _ []byte) {
			restoretest.Overwrite(s.T.(*testing.T), s.G.Path(), s.G.Size()-10, []byte("X"))
		}, continuity.Damaged, 0},
	} {
		test := func(t *testing.T) {
			continuity.SetMaxSuspects(t, c.suspects)
			s, ctx := site{restoretest.NewPair(t)}, t.Context()
			s.write(0, 1, 2, 3)
			s.write(0)
			s.Step(0)
			earlier := restoretest.Read(t, s.G.Path())
			s.write(0, 1, 2)
			s.Step(0)
			_, err := s.Watch()
			require.NoError(t, err)
			c.change(s, earlier)
			data, isRefused := s.G.Path(), c.want == continuity.RolledBack || c.want == continuity.Foreign

			found, err := scrub.File(ctx, scrub.FileOptions{Path: data,
				Options: scrub.Options{Sources: []backend.Source{s.Repo}}})
			text := textOf(err)
			if err == nil {
				text = textOf(found.Err(), found.Behind, found.Close())
			}
			require.Equal(t, c.want, relationIn(text, continuity.Continues), "verify: %s", text)

			status, err := monitor.ReadStatus(ctx, monitor.StatusOptions{Data: data,
				Places: []monitor.Place{{Source: s.Repo, Local: string(s.Repo)}}})
			require.NoError(t, err)
			switch text = status.Copies[0].Problem; {
			case isRefused:
				require.Equal(t, c.want, relationIn(text, continuity.Continues), "check: %s", text)
			case c.want == continuity.Damaged: // it compares no hashes
				require.Contains(t, text, "differs from the last backup")
			default:
				require.Empty(t, text)
			}

			if c.want != continuity.Damaged { // each other file has a commit that is not backed up
				require.NoError(t, s.G.Close())
				_, err = restore.Recover(ctx, restore.RecoverOptions{Source: s.Repo, Output: data})
				require.ErrorIs(t, err, fault.Diverged)
				require.Equal(t, !isRefused, strings.Contains(fault.Next(err), "back them up first"), fault.Next(err))
			}

			res, err := incremental.Backup(ctx, incremental.BackupOptions{Data: data, Repository: s.Repo, Now: s.Now})
			otherwise := continuity.Continues
			if res.Unasked {
				otherwise = continuity.Packed
			}
			text = textOf(err, res.Damage)
			require.Equal(t, c.want, relationIn(text, otherwise), "backup: %s", text)

			if isRefused {
				s.Backup(restoretest.Replaced)
			}
			s.Ship()
			_, err = s.Watch()
			require.NoError(t, err)
			saved, err := filepath.Glob(s.Data + ".diverged-*.txt")
			require.NoError(t, err)
			require.Equal(t, isRefused, len(saved) == 1, "the standby saves what a recorded rollback has undone")
		}
		t.Run(c.name, func(t *testing.T) { synctest.Test(t, test) }) // in which no command has to wait
	}
}

// Each file has the marks of a pack where transactions are missing, and there is no Data.fs.old.
func TestMarksHideNoLoss(t *testing.T) {
	save := func(s site) {
		_, _, ok := restoretest.WriteJournal(s.T, s.Repo, s.G.Path(), "", s.Repo)
		require.True(s.T, ok)
	}
	journal := func(s site) {
		s.write(1)
		save(s)
	}
	for name, c := range map[string]struct {
		change func(s site)
		want   continuity.Relation
	}{
		"a pack removes a commit of the journal": {func(s site) {
			journal(s)
			s.write(0, 1)
			s.pack(s.G.LastTID(), false)
		}, continuity.Packed},
		"a rollback has done that before": {func(s site) {
			journal(s)
			s.put(s.withoutLast(1))
			s.write(0)
			s.pack(s.G.LastTID(), false)
		}, continuity.RolledBack},
		"a snapshot from after a pack is missing the journal": {func(s site) {
			s.write(0)
			s.returnAfterPack(func() { save(s) })
		}, continuity.RolledBack},
		"the same, and the site has written the object again": {func(s site) {
			s.write(0)
			s.returnAfterPack(func() { save(s) })
			s.write(1)
		}, continuity.RolledBack},
		"a packed file has lost its end, with all objects that have changed since": {func(s site) {
			s.write(0, 3)
			s.pack(s.G.LastTID(), false)
			s.Step(0)
			s.write(3)
			s.Step(0)
			s.put(s.withoutLast(2))
			s.write(0)
		}, continuity.RolledBack},
	} {
		test := func(t *testing.T) {
			s, ctx := site{restoretest.NewPair(t)}, t.Context()
			s.write(0, 1, 2)
			s.Step(0)
			c.change(s)
			data := s.G.Path()
			status, err := monitor.ReadStatus(ctx, monitor.StatusOptions{Data: data,
				Places: []monitor.Place{{Source: s.Repo, Local: string(s.Repo)}}})
			require.NoError(t, err)
			assert.Equal(t, c.want == continuity.Packed, status.Copies[0].Problem == "", status.Copies[0].Problem)
			_, err = incremental.Backup(ctx, incremental.BackupOptions{Data: data, Repository: s.Repo, Now: s.Now})
			require.Equal(t, c.want, relationIn(textOf(err), continuity.Packed), "backup: %v", err)
		}
		t.Run(name, func(t *testing.T) { synctest.Test(t, test) })
	}
}

func TestCheckFindsThatASnapshotIsMissingTheJournalOfATarget(t *testing.T) {
	s, target := site{restoretest.NewPair(t)}, backend.Dir(t.TempDir())
	s.write(0, 1)
	s.write(0)
	s.returnAfterPack(func() {
		require.NoError(t, os.CopyFS(string(target), os.DirFS(string(s.Repo))))
		_, _, ok := restoretest.WriteJournal(t, s.Repo, s.G.Path(), "", target)
		require.True(t, ok)
	})
	s.write(1)
	status, err := monitor.ReadStatus(t.Context(), monitor.StatusOptions{Data: s.G.Path(),
		Places: []monitor.Place{{Source: s.Repo, Local: string(s.Repo)}, {Source: target}}})
	require.NoError(t, err)
	i := slices.IndexFunc(status.Copies, func(c monitor.Copy) bool { return c.Where == target.String() })
	require.Contains(t, status.Copies[i].Problem, "was replaced or rolled back")
}
