package repair_test

import (
	"bytes"
	"log/slog"
	"os"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/incremental"
	"zodbrepl/incremental/backend"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/testing/testkit"
	"zodbrepl/restore"
	"zodbrepl/restore/browse/export"
	"zodbrepl/restore/diff"
	"zodbrepl/restore/repair"
	"zodbrepl/restore/restoretest"
)

func TestDamageNeverReplacesAGoodBackup(t *testing.T) {
	due := func(o *incremental.BackupOptions) { o.Due.Reason = "due" }
	killing := func(o *incremental.BackupOptions) { o.Full, o.KillOld = true, true }
	for damageName, damage := range map[string]func(site){
		"a text":         func(s site) { s.spoil(preciousText) },
		"headers":        func(s site) { s.zero(5) },
		"the first page": func(s site) { s.zero(0) },
		"a delta":        func(s site) { s.zero(s.Newest().Position/4096 - 20) },
		"the last bytes": func(s site) { s.blank(s.Newest().Position-99, 99) },
	} {
		for name, change := range map[string]func(*incremental.BackupOptions){"full": restoretest.AsFull,
			"deep": deep, "due": due, "killing": killing} {
			t.Run(damageName+", "+name, func(t *testing.T) {
				testkit.OneIn(t, 3)
				s := newSite(t)
				good := s.bytes()
				damage(s)
				res := s.Step(0, change)
				require.ErrorIs(t, res.Damage, fault.Corrupt)
				require.Equal(t, "delta", res.Action)
				require.True(t, isAltered(s.G.Path()))
				require.Empty(t, s.files(s.Repo, "*.tmp"))
				s.prune(s.Repo)
				s.requireRecovers(good)
				_, err := s.Watch()
				require.NoError(t, err)
				restoretest.RequireSame(t, good, s.StandbyBytes())

				s.Backup()
				require.True(t, isAltered(s.G.Path()), "a delta clears nothing")
				s.mustRepair()
				restoretest.RequireSame(t, good, s.bytes())
				require.False(t, isAltered(s.G.Path()))
				require.NoError(t, s.Backup(restoretest.AsFull).Damage)
			})
		}
	}
}

func TestDamageThatOnlyTheJournalCoversIsNotBackedUp(t *testing.T) {
	s := site{restoretest.NewPair(t), t}
	s.Step(5)
	s.store(precious, record(preciousText))
	restoretest.WriteJournal(t, s.Repo, s.G.Path(), "", s.Repo)
	s.spoil(preciousText)
	res := s.Backup()
	require.ErrorIs(t, res.Damage, fault.Corrupt)
	s.requireRecovers(s.unspoiled())
}

func TestAFullAfterAPackHasTheGoodBytes(t *testing.T) {
	for name, between := range map[string]func(site){
		"with Data.fs.old":    func(site) {},
		"without Data.fs.old": func(s site) { require.NoError(s.t, os.Remove(s.G.Path()+".old")) },
		"after two packs":     func(s site) { s.Grow(20); s.PackMaster() },
		"after an undo, whose record gets the data": func(s site) {
			s.store(precious, record("a mistake"))
			undo := s.G.Begin("", "undo", nil)
			undo.BackTo(precious)
			require.NoError(s.t, undo.Vote())
			_, err := undo.Finish()
			require.NoError(s.t, err)
		},
	} {
		for _, codec := range []string{"gzip", "none"} {
			t.Run(name+", "+codec, func(t *testing.T) {
				s := newSite(t)
				if s.Codec = codec; name[:8] == "after an" {
					between(s)
					s.Backup()
					between = func(site) {}
				}
				s.spoil(preciousText)
				s.PackMaster()
				between(s)
				s.Grow(2)
				good := s.unspoiled()
				res := s.Step(0)
				require.Equal(t, "full", res.Action)
				require.ErrorIs(t, res.Damage, fault.Corrupt)
				require.True(t, isAltered(s.G.Path()))
				s.prune(s.Repo)
				s.requireRecovers(good)
				s.mustRepair()
				restoretest.RequireSame(t, good, s.bytes())
				require.Equal(t, "none", s.Backup(deep).Action)
			})
		}
	}
}

func TestDamageThatAPackHasRemovedIsReportedOnce(t *testing.T) {
	s := newSite(t)
	s.spoil(preciousText)
	s.store(precious, record("a newer text"))
	s.PackMaster()
	res := s.Backup()
	require.ErrorContains(t, res.Damage, "Data.fs.old is damaged")
	require.False(t, isAltered(s.G.Path()))
	s.requireRecovers(s.bytes())
	require.NoError(t, s.Backup().Damage)
}

func TestAFullThatCannotBeComparedSaysSo(t *testing.T) {
	s := newSite(t)
	s.PackMaster()
	require.NoError(t, os.Remove(s.G.Path()+".old"))
	flip(t, s.files(s.Repo, "*.fsz")[0])
	log := new(restoretest.Records)
	res := s.Backup(func(o *incremental.BackupOptions) { o.Log = slog.New(log) })
	require.Equal(t, "full", res.Action)
	require.Equal(t, 1, log.Count("cannot be compared with its earlier backups"))
}

// inherited returns a site whose newest chain has damage: the repository could not give the good bytes, and only the
// target has them.
func inherited(t *testing.T) (s site, good []byte) {
	s = newSite(t)
	s.spoil(preciousText)
	flip(t, s.files(s.Repo, "*.fsz")[0])
	s.PackMaster()
	res := s.Step(2)
	require.Equal(t, "full", res.Action)
	require.Contains(t, fault.Kept(res.Damage), "has the damage too")
	return s, s.unspoiled()
}

func TestAChainWithDamageKeepsTheGoodOneAndIsNotRecoveredInSilence(t *testing.T) {
	s, good := inherited(t)
	s.prune(s.Shipped)
	require.Len(t, s.files(s.Shipped, "*.fsz"), 2)
	_, err := s.recovered(s.Shipped)
	require.ErrorIs(t, err, fault.Corrupt)
	_, err = restore.Drill(t.Context(), restore.DrillOptions{Place: s.Shipped, Scratch: t.TempDir()})
	require.ErrorContains(t, err, "was made of a damaged Data.fs")

	_, err = export.Run(t.Context(), export.Options{Source: s.Shipped, Scratch: t.TempDir(), DryRun: true})
	require.ErrorContains(t, err, "may have damaged records")

	output := t.TempDir() + "/Data.fs"
	_, err = restore.Recover(t.Context(), restore.RecoverOptions{Source: s.Shipped, Output: output})
	require.ErrorIs(t, err, fault.Corrupt)
	_, err = s.Watch()
	require.NoError(t, err)
	for _, data := range []string{output, s.Data} {
		require.True(t, isAltered(data))
		_, err = repair.Data(t.Context(), repair.DataOptions{Path: data, Sources: []backend.Source{s.Shipped}})
		require.NoError(t, err)
		restoretest.RequireSame(t, good, restoretest.Read(t, data))
		require.False(t, isAltered(data))
	}
}

func TestAChainWithDamageEndsWhenTheGoodBytesAreBack(t *testing.T) {
	s, good := inherited(t)
	require.Equal(t, "none", s.Backup().Action)
	start := s.stop()
	res, err := s.repair()
	require.ErrorIs(t, err, fault.Corrupt)
	require.Zero(t, res.Bytes)
	start()
	s.mustRepair(s.withTarget)
	restoretest.RequireSame(t, good, s.bytes())
	require.Zero(t, s.mustRepair(s.withTarget).Bytes, "the damaged chain does not put the damage back")

	_, err = repair.Repository(t.Context(), repair.RepositoryOptions{Place: s.Repo, From: s.Shipped})
	require.NoError(t, err)
	next := s.Step(0)
	require.Equal(t, "full", next.Action)
	require.NoError(t, next.Damage)
	s.requireRecovers(good)
	s.prune(s.Shipped)
	require.Len(t, s.files(s.Shipped, "*.fsz"), 1)
	require.Equal(t, "none", s.Backup().Action)
}

func TestARevisionThatAPackHasLostToDamageKeepsItsChain(t *testing.T) {
	s := newSite(t)
	s.store(precious, record("the current text"))
	s.Step(60)
	at := bytes.Index(s.bytes(), record("the current text")) - 42
	restoretest.Overwrite(t, s.G.Path(), int64(at), []byte{7}) // the record is that of another object now
	s.stop()()
	s.PackMaster()
	require.ErrorContains(t, s.Backup().Damage, "has kept an older one")
	s.prune(s.Repo)
	require.Len(t, s.files(s.Repo, "*.fsz"), 2)
}

func TestAnObjectThatOnlyTheUndamagedRecordRefersToKeepsItsChain(t *testing.T) {
	s := newSite(t)
	s.store(precious+1, record("child"))
	s.store(precious, record("parent", precious+1))
	s.Step(60)
	first := s.files(s.Repo, "*.fsz")[0]
	at := bytes.Index(s.bytes(), record("parent", precious+1))
	restoretest.Overwrite(t, s.G.Path(), int64(at), record("parent", precious))
	garbage := s.G.Begin("", "as the garbage collection of a pack", nil)
	garbage.Delete(precious + 1)
	require.NoError(t, garbage.Vote())
	_, err := garbage.Finish()
	require.NoError(t, err)
	s.PackMaster()
	const lost = "the pack has removed oid 0000010000000001"
	require.ErrorContains(t, s.Backup().Damage, lost)

	// The repair of the reference does not bring the object back.
	start := s.stop()
	_, err = s.repair()
	require.ErrorContains(t, err, lost)
	start()
	for _, change := range []func(){func() {}, func() { s.Grow(30); s.PackMaster() }} {
		change()
		require.ErrorContains(t, s.Backup(restoretest.AsFull).Damage, lost)
		require.True(t, isAltered(s.G.Path()))
		s.prune(s.Repo)
		require.Equal(t, first, s.files(s.Repo, "*.fsz")[0])
	}

	s.store(precious+1, record("child, copied from a recovery"))
	require.NoError(t, s.Backup(restoretest.AsFull).Damage)
	require.False(t, isAltered(s.G.Path()))
	s.prune(s.Repo)
	require.Len(t, s.files(s.Repo, "*.fsz"), 1)
}

func TestAChangeOnPurposeIsAccepted(t *testing.T) {
	s := newSite(t)
	s.spoil(preciousText)
	require.Error(t, s.Backup(deep).Damage)
	res := s.Backup(func(o *incremental.BackupOptions) { o.Replaced = true })
	require.Equal(t, "full", res.Action)
	require.NoError(t, res.Damage)
	require.False(t, isAltered(s.G.Path()))
	s.requireRecovers(s.bytes())
}

func TestDiffComparesTheBytesThatItCallsTheSame(t *testing.T) {
	same := func(a, b string) diff.Result {
		var sides [2]*diff.Side
		for i, where := range []string{a, b} {
			var err error
			if sides[i], err = diff.OpenFileSide(t.Context(), where); err != nil {
				sides[i], err = diff.OpenRepository(t.Context(), backend.Dir(where))
			}
			require.NoError(t, err)
			defer sides[i].Close()
		}
		res, err := diff.Compare(t.Context(), diff.Options{A: sides[0], B: sides[1], Data: true})
		require.NoError(t, err)
		return res
	}
	s := newSite(t)
	s.Step(0)
	_, err := s.Watch()
	require.NoError(t, err)
	master, second := s.G.Path(), backend.Dir(t.TempDir())
	for _, other := range []string{s.Data, string(s.Repo)} {
		require.True(t, same(master, other).Same)
	}
	require.True(t, same(string(s.Shipped), string(s.Repo)).Same)
	s.spoil(preciousText)
	s.Backup(func(o *incremental.BackupOptions) { o.Repository = second })
	for _, pair := range [][2]string{{master, s.Data}, {string(s.Repo), master}, {string(second), string(s.Repo)}} {
		res := same(pair[0], pair[1])
		require.False(t, res.Same, pair)
		require.EqualValues(t, 1, res.Altered, pair)
	}
	s.PackMaster()
	require.EqualValues(t, 1, same(master, string(s.Repo)).Altered, "also where a pack has moved the record")
}
