package transport

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"zodbrepl/filestorage"
	"zodbrepl/incremental"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/continuity"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
	"zodbrepl/incremental/retention"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/testing/testkit"
	"zodbrepl/restore"
	"zodbrepl/transport/encrypted"
)

// run is the command backup: it commits nothing, and makes the full backup that a shipment asks for. It returns the
// kinds of the increments that it has made.
func (m *master) run(targets ...string) (made []string, err error) {
	m.t.Helper()
	c := m.continuing(targets...)
	c.Promoted, c.Node = m.node.At.Epoch, m.node
	for due := (incremental.DueFull{}); ; {
		o, err := Prepare(m.t.Context(), c, incremental.BackupOptions{Data: c.Data, Repository: m.repo, Node: m.node,
			Zeros: m.zeros, Due: due})
		if err != nil {
			return made, err
		}
		res, err := incremental.Backup(m.t.Context(), o)
		require.NoError(m.t, err)
		made = append(made, res.Action)
		_, err = Ship(m.t.Context(), ShipOptions{Repository: m.repo, Targets: targets, AfterBackup: true})
		if due = Bridge(m.t.Context(), m.repo); due.Reason == "" || len(made) > 1 {
			return made, err
		}
		require.ErrorIs(m.t, err, continuity.ErrNeedsFull)
		require.Equal(m.t, 6, fault.ExitCode(err))
	}
}

// prune leaves only the newest chain in a place.
func (m *master) prune(where string) {
	m.t.Helper()
	place, err := Open(where, Options{})
	require.NoError(m.t, err)
	defer place.Close()
	_, err = retention.Prune(m.t.Context(), place, retention.Options{Keep: retention.Keep{Last: 1}})
	require.NoError(m.t, err)
}

// moveOn leaves the repository without any of the entries that it has now.
func (m *master) moveOn() {
	m.backup()
	m.backup(full)
	m.prune(m.repo.String())
}

func (m *master) commit() {
	_, err := m.g.CommitRandom(m.rng, 5, 500)
	require.NoError(m.t, err)
}

// write commits a revision of each object.
func (m *master) write(oids ...filestorage.OID) {
	txn := m.g.Begin("", "", nil)
	for _, oid := range oids {
		txn.Store(oid, []byte("revision"))
	}
	require.NoError(m.t, txn.Vote())
	_, err := txn.Finish()
	require.NoError(m.t, err)
}

func (m *master) pack() { require.NoError(m.t, m.g.Pack(m.g.LastTID())) }

func (m *master) forget() { require.NoError(m.t, os.RemoveAll(m.repo.Path("hints"))) }

// closeEarly delivers the newest promotion to a target, without the increments that it is missing.
func (m *master) closeEarly(target string) {
	bare := *m
	bare.lose()
	bare.add(m.zeros[len(m.zeros)-1])
	bare.ship(target)
}

// eachKind runs a test with a plain and with an encrypted target, which has a full backup and a delta.
func eachKind(t *testing.T, name string, test func(m *master, target, readable string)) {
	for _, kind := range []string{"plain", "encrypted"} {
		t.Run(name+"/"+kind, func(t *testing.T) {
			m, target := newMaster(t), t.TempDir()
			readable := target
			if kind == "encrypted" {
				keys := t.TempDir()
				_, err := encrypted.Generate(keys)
				require.NoError(t, err)
				readable = WithKey(target, filepath.Join(keys, encrypted.RecoveryFile))
				target = WithKey(target, filepath.Join(keys, encrypted.WriterFile))
			}
			m.backup()
			m.backup()
			m.ship(target)
			test(m, target, readable)
		})
	}
}

func (m *master) requireRecovered(where string) {
	m.t.Helper()
	place, err := Open(where, Options{})
	require.NoError(m.t, err)
	defer place.Close()
	out := filepath.Join(m.t.TempDir(), "Data.fs")
	_, err = restore.Recover(m.t.Context(), restore.RecoverOptions{Source: place, Output: out})
	require.NoError(m.t, err)
	require.True(m.t, tree(m.t, filepath.Dir(out))["Data.fs"] == tree(m.t, filepath.Dir(m.g.Path()))["Data.fs"])
}

func TestATargetThatLagsFollowsTheMaster(t *testing.T) {
	for name, c := range map[string]struct {
		meanwhile func(m *master, target string)
		made      []string // by the next backup
	}{
		"whose repository begins with its promotion": {func(m *master, _ string) {
			m.backup()
			m.promote()
			m.lose()
		}, []string{"full"}},
		"whose repository begins two promotions later": {func(m *master, target string) {
			m.promote()
			m.backup()
			m.ship(target)
			m.backup()
			m.promote()
			m.lose()
		}, []string{"full"}},
		"that is the master again": {func(m *master, target string) {
			own := m.twin().repo
			m.promote()
			m.backup()
			m.ship(target)
			m.backup()
			m.promote()
			m.repo = own
		}, []string{"full"}},
		"whose predecessor has pruned": {func(m *master, _ string) {
			m.moveOn()
			m.promote()
			m.forget()
		}, []string{"none"}},
		"that has pruned, and lost its hints": {func(m *master, _ string) {
			m.backup()
			m.moveOn()
			m.forget()
		}, []string{"none"}},
		"that has packed, pruned, and lost its hints": {func(m *master, _ string) {
			for range 10 {
				m.backup()
			}
			m.pack()
			m.moveOn()
			m.forget()
		}, []string{"none"}},
		"whose delta continues what the target never got": {func(m *master, target string) {
			m.backup()
			m.promote()
			m.closeEarly(target)
			m.backup()
		}, []string{"none", "full"}},
		"that is idle since a full backup that the target never got": {func(m *master, target string) {
			m.backup(full)
			m.promote()
			m.closeEarly(target)
		}, []string{"none", "full"}},
		"whose stale predecessor has pruned the target": {func(m *master, target string) {
			stale, size := m.twin(), m.g.Size()
			stale.backup()
			stale.backup(full)
			stale.ship(target)
			stale.prune(target)
			m.goBack(size)
			m.promote()
			m.backup()
		}, []string{"none", "full"}},
	} {
		eachKind(t, name, func(m *master, target, readable string) {
			testkit.OneIn(m.t, 2)
			c.meanwhile(m, target)
			made, err := m.run(target)
			require.NoError(m.t, err)
			require.Equal(m.t, c.made, made)
			m.requireRecovered(readable)
			m.backup()
			made, err = m.run(target)
			require.NoError(m.t, err)
			require.Equal(m.t, []string{"none"}, made)
			m.requireRecovered(readable)
		})
	}
}

// The live backup of the old master has brought a target commits that the promoted host did not get.
func TestAStaleJournalDoesNotStopATargetThatLags(t *testing.T) {
	m, dir := newMaster(t), t.TempDir()
	m.backup()
	m.ship(dir)
	old := m.twin()
	m.backup()
	size := m.g.Size()
	journal := old.commitLive(dir, 2)
	m.goBack(size)
	m.promote()
	m.backup()
	m.ship(dir)
	m.requireRecovered(dir)
	require.Contains(t, tree(t, dir), journal+".quarantine")
}

func TestNoFullBridgesToAnotherHistory(t *testing.T) {
	goBack := func(m *master, target string) {
		later, size := m.twin(), m.g.Size()
		later.backup()
		later.ship(target)
		m.goBack(size)
		m.now = later.now
		m.backup()
	}
	for name, meanwhile := range map[string]func(m *master, target string){
		"the master went back, and has pruned": func(m *master, target string) {
			goBack(m, target)
			m.moveOn()
		},
		"the master went back, was refused, and has packed and pruned": func(m *master, target string) {
			goBack(m, target)
			m.refuses(target, fault.Diverged)
			m.pack()
			m.backup()
			require.NoError(m.t, os.Remove(m.g.Path()+".old")) // it would show that the pack explains nothing
			m.moveOn()
		},
		"another host was promoted to an epoch that the repository begins after": func(m *master, target string) {
			other := m.twin()
			other.promote()
			other.ship(target)
			m.promote()
			m.backup()
			led := m.zeros[1].Ref()
			m.promote()
			m.zeros[2].Promotion.Led = []history.Ref{led}
			m.node.Line = history.Line{At: m.zeros[2].Ref(), Turns: m.zeros.Turns()}
			m.lose()
			m.backup()
		},
	} {
		t.Run(name, func(t *testing.T) {
			m, dir := newMaster(t), t.TempDir()
			m.backup()
			m.ship(dir)
			meanwhile(m, dir)
			require.NotContains(t, fault.Next(m.refuses(dir, fault.Gap)), "--anew")
			require.Zero(t, Bridge(t.Context(), m.repo))
		})
	}
}

// What the other master has backed up meanwhile reaches the own repository, and from there a target that lags.
func TestAHostThatIsTheMasterAgainFetchesTheNewestChain(t *testing.T) {
	m, shared, lagging := newMaster(t), t.TempDir(), t.TempDir()
	m.backup()
	m.ship(shared, lagging)
	own := m.twin().repo
	m.promote()
	m.backup()
	m.backup()
	m.promote()
	m.ship(shared)
	m.repo = own
	m.commit()
	made, err := m.run("/does/not/exist", lagging, shared)
	require.ErrorContains(t, err, "/does/not/exist")
	require.Equal(t, []string{"delta"}, made)
	require.Len(t, increments(t, backend.Dir(lagging)), 4)
	m.requireRecovered(lagging)
}

func TestOnlyTheFirstBackupOfAPromotedNodeWaitsForNoTarget(t *testing.T) {
	m, shared := newMaster(t), t.TempDir()
	m.backup()
	m.promote()
	m.ship(shared)
	m.lose()
	m.commit()
	made, err := m.run("/does/not/exist", shared)
	require.ErrorContains(t, err, "ship to /does/not/exist")
	require.Equal(t, []string{"delta"}, made)
	m.requireRecovered(shared)

	m.lose()
	c := m.continuing("/does/not/exist", shared)
	c.Promoted = 2
	_, err = Continue(t.Context(), c)
	require.ErrorContains(t, err, "/does/not/exist may hold its history")
}

func TestABackupIntoATargetIsRefused(t *testing.T) {
	for name, c := range map[string]struct {
		then      func(m *master, dir string)
		isRefused bool
	}{
		"of the backups": {func(m *master, dir string) { _, _ = m.run(dir) }, true},
		"of repeated shipments": {func(m *master, dir string) {
			for range 2 {
				_, _ = Ship(m.t.Context(), ShipOptions{Repository: m.repo, Targets: []string{dir}})
			}
		}, true},
		"that lags":                            {func(m *master, dir string) { _, _ = m.run(dir); m.backup() }, true},
		"unless the repository is moved there": {func(m *master, dir string) { m.ship(dir); m.ship(dir) }, false},
		"unless the repository is lost": {func(m *master, dir string) {
			_, _ = m.run(dir)
			require.NoError(m.t, os.RemoveAll(string(m.repo)))
			require.NoError(m.t, os.Mkdir(string(m.repo), 0o755))
		}, false},
		"unless the target has a later epoch": {func(m *master, dir string) {
			_, _ = m.run(dir)
			m.repo = backend.Dir(dir)
			m.promote()
		}, false},
	} {
		t.Run(name, func(t *testing.T) {
			m, dir := newMaster(t), t.TempDir()
			m.backup()
			c.then(m, dir)
			_, err := repository.ReadLog(backend.Dir(dir)).Read(t.Context(), history.Name{Epoch: 1, Number: 1})
			require.NoError(t, err)
			require.NoError(t, RefuseTarget(t.Context(), backend.Dir(dir), "Other.fs", ""))
			err = RefuseTarget(t.Context(), backend.Dir(dir), m.g.Path(), "")
			require.Equal(t, c.isRefused, fault.ExitCode(err) == 3, "%v", err)
		})
	}
}

func TestShipFailsWhileItLeavesOutWhatRepozoHasAdded(t *testing.T) {
	m, dir := newMaster(t), t.TempDir()
	m.backup()
	m.backup()
	o := m.to(dir)
	o.Findings = true
	_, err := Ship(t.Context(), o)
	require.NoError(t, err)
	repozo := m.twin()
	added := repozo.backup(full).File
	for _, name := range []string{added, repository.DatName(repository.StampOf(added))} {
		require.NoError(t, os.Link(repozo.repo.Path(name), m.repo.Path(name)))
	}
	for range 2 {
		_, err = Ship(t.Context(), o)
		require.ErrorIs(t, err, fault.Gap)
		require.ErrorContains(t, err, added)
	}
}

// The repository has no entry left to compare, and a pack has passed the last transaction of the target.
func TestATargetIsComparedWithAPackedFile(t *testing.T) {
	for name, c := range map[string]struct{ isRolledBack, isKept, isLost bool }{
		"after pruning": {},
		"after pruning, and it has that transaction":   {isKept: true},
		"after pruning and a rollback":                 {isRolledBack: true},
		"without a repository":                         {isLost: true},
		"without a repository, with that transaction":  {isLost: true, isKept: true},
		"without a repository, and after the rollback": {isLost: true, isRolledBack: true},
	} {
		eachKind(t, name, func(m *master, target, readable string) {
			t := m.t
			m.write(1000, 1001)
			_, err := m.run(target)
			require.NoError(t, err)
			later, size := m.twin(), m.g.Size()
			m.write(1000)
			_, err = later.run(target)
			require.NoError(t, err)
			if m.now = m.now.Add(time.Hour); c.isRolledBack {
				m.goBack(size)
			} else if !c.isKept {
				m.write(1000)
			}
			m.backup()
			m.pack()
			m.moveOn()
			require.NoError(t, os.Remove(m.g.Path()+".old"))

			log, said := logged()
			if o := m.continuing(target); c.isLost {
				m.lose()
				o.Repository = m.repo
				if _, err = Continue(t.Context(), o); err == nil {
					m.backup()
				}
			}
			if err == nil {
				_, err = Ship(t.Context(), ShipOptions{Repository: m.repo, Targets: []string{target}, Log: log})
			}
			switch isUnknown := target != readable && !c.isKept; {
			case isUnknown && c.isLost:
				require.ErrorContains(t, err, "cannot determine")
			case isUnknown:
				require.NoError(t, err)
				require.Regexp(t, "level=WARN.*cannot determine", said.String())
			case c.isRolledBack:
				require.Regexp(t, "may hold another history|that are missing from", err)
			default:
				require.NoError(t, err)
				require.NotContains(t, said.String(), "level=WARN")
				m.requireRecovered(readable)
			}
		})
	}
}

func TestALostRepositoryBeginsNoHistoryBecauseOfAPack(t *testing.T) {
	eachKind(t, "that has left no backed-up transaction", func(m *master, target, readable string) {
		var all []filestorage.OID
		for oid := range filestorage.OID(100) {
			all = append(all, oid)
		}
		m.write(all...)
		m.pack()
		require.NoError(m.t, os.Remove(m.g.Path()+".old"))
		m.lose()
		o := m.continuing(target)
		_, err := Continue(m.t.Context(), o)
		require.Contains(m.t, fault.Next(err), "--replaced")
		o.Replaced = true
		_, err = Continue(m.t.Context(), o)
		require.NoError(m.t, err)
		_, err = m.run(target)
		require.NoError(m.t, err)
		m.requireRecovered(readable)
	})
}
