package lastcopy

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/stretchr/testify/require"

	"zodbrepl/filestorage"
	"zodbrepl/incremental/blob"
	"zodbrepl/incremental/finding"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/journal"
	"zodbrepl/incremental/repository"
	"zodbrepl/restore/clientcache"
	"zodbrepl/restore/node"
	"zodbrepl/restore/restoretest"
)

// Without a codec, only our own hashes notice wrong bytes.
const (
	backup    = "backup -f a/Data.fs --blobs a/blobs -r repo --codec none --nice none"
	backupB   = "backup -f b/Data.fs --blobs b/blobs -r share --codec none --nice none"
	live      = backup + " --live --target share"
	ship      = "ship -r repo --target share"
	watch     = "watch --once --from share --data b/Data.fs --blobs b/blobs"
	promote   = "promote --data b/Data.fs --drain-limit 1m"
	handover  = "handover --data a/Data.fs --blobs a/blobs -r repo --to share"
	rejoin    = "rejoin --data a/Data.fs --blobs a/blobs --from share"
	recoverA  = "recover -r repo -o a/Data.fs --blobs a/blobs"
	ifMissing = "ZODBREPL_DATA=$SITE/a/Data.fs ZODBREPL_BLOBS=$SITE/a/blobs ZODBREPL_REPOSITORY=$SITE/repo " +
		"ZODBREPL_TARGETS=$SITE/share recover --if-missing"

	inPlace = "ZODBREPL_DATA=$SITE/a/Data.fs ZODBREPL_BLOBS=$SITE/a/blobs ZODBREPL_REPOSITORY=$SITE/repo " +
		"ZODBREPL_CODEC=none recover --in-place"
	recoverSpare = "recover -r repo -o b/Data.fs --blobs b/blobs"

	initKey     = "init -o etc/z.yaml --key "
	recoveryKey = "etc/keys/recovery.key"
)

var (
	oldJournal = journal.Name(history.Name{Epoch: 1, Number: 1})
	second     = history.Name{Epoch: 1, Number: 2}
)

// begin commits twice, the second time with a blob, and then runs commands.
func (s *site) begin(lines ...string) commit {
	s.commit("a")
	c := s.store("a", 1)
	s.run(lines...)
	return c
}

// nextChain replaces the blob, packs, commits and backs up: only the older chains have the earlier commits.
func (s *site) nextChain() commit {
	s.store("a", 1)
	s.pack("a")
	c := s.commit("a")
	s.run(backup)
	return c
}

// beginSpare recovers b from the repository. It returns the last commit, which the next pack removes.
func (s *site) beginSpare() commit {
	s.store("a", 2)
	return s.begin(backup, recoverSpare)
}

// onlyChain is nextChain, and removes the older chains.
func (s *site) onlyChain() commit {
	c := s.nextChain()
	s.run("prune -r repo --keep-last 1")
	return c
}

// failOver promotes b, and returns a commit that only a has.
func (s *site) failOver(pack bool) commit {
	s.begin(backup, ship, watch, promote)
	own := s.store("a", 2)
	if s.commit("b"); pack {
		s.pack("b")
	}
	s.run(backupB)
	return own
}

// abandon returns a commit that deliver has copied to the share, and that b has missed: it was promoted without the
// share, and has begun a new chain there since. No command has looked for that commit.
func (s *site) abandon(deliver func()) commit {
	s.begin(backup, ship, watch)
	left := s.store("a", 2)
	deliver()
	require.NoError(s.t, os.Rename(s.path("share"), s.path("away")))
	s.run(promote + " --outage-limit 1s")
	require.NoError(s.t, os.Rename(s.path("away"), s.path("share")))
	s.commit("b")
	s.run(backupB + " --full")
	return left
}

// rescues returns an error unless the steps of the manual recover a commit that a promotion has left in the share.
func (s *site) rescues(left commit) error {
	defer os.RemoveAll(s.path("copy"))
	promoted := repository.StampAt(left.tid.Time().Add(3 * time.Minute))
	for _, f := range s.files("share") {
		name := strings.TrimSuffix(strings.TrimPrefix(f.path, s.path("share")+"/"), ".quarantine")
		isLater := strings.HasPrefix(name, "log/00002-") || repository.StampOf(name) >= promoted
		if !f.info.IsDir() && !isLater && !strings.HasSuffix(name, ".dat") {
			s.write("copy/"+name, f.content)
		}
	}
	return s.recovers("copy", left)
}

// rollBack returns a commit that only the journal in a directory has: Data.fs has lost it, and has a later one.
func (s *site) rollBack(journal string) commit {
	back, lost := s.begin(backup, ship), s.commit("a")
	s.journal(journal)
	s.write("a/Data.fs", back.file)
	s.commit("a")
	return lost
}

// resumeLive returns the trial of a live backup after one that has delivered a commit with a blob, and was killed.
// Without the blob directory, it can neither make an increment nor deliver that commit again.
func (s *site) resumeLive(delivered commit) trial {
	return trial{line: live, until: func() bool { return !s.has("*/" + oldJournal) },
		always: func(tr tracer) bool { return tr.how == broken && tr.at == read{access{"open", "a/blobs"}, 1} },
		loss:   func(int) error { return errors.Join(s.recovers("repo", delivered), s.recovers("share", delivered)) }}
}

// encrypt makes a the master of an encrypted share, and returns the text of its only recovery.key.
func (s *site) encrypt() []byte {
	s.write("etc/z.yaml", []byte(strings.ReplaceAll("data: $SITE/a/Data.fs\nblobs: $SITE/a/blobs\n"+
		"repository: $SITE/repo\ntargets: [$SITE/share]\nkey: $SITE/etc/keys/writer.key\n", "$SITE", s.dir)))
	s.begin("keygen -o etc/keys", "backup --config etc/z.yaml --nice none")
	return s.read(recoveryKey)
}

// never is the end of the work of a service that must refuse.
func never() bool { return false }

// ifOK returns err if a command has reported success.
func ifOK(code int, err error) error {
	if code != 0 {
		return nil
	}
	return err
}

// trials has a row for each place that destroys something. Most sites have something that must stay for one reason
// only, so that a command which overlooks that reason loses it.
var trials = map[string]func(s *site) trial{
	"recover over commits that no backup has": func(s *site) trial {
		s.begin(backup)
		own := s.store("a", 2)
		return trial{line: recoverA, code: 5, loss: func(int) error { return s.keeps("a", own) }}
	},
	"recover over commits between damage and a torn end": func(s *site) trial {
		s.begin(backup)
		own, torn := s.commit("a"), s.commit("a").file
		clear(torn[4:40])
		s.write("a/Data.fs", torn[:len(torn)-9])
		return trial{line: recoverA, code: 5, loss: func(int) error { return s.keeps("a", own) }}
	},
	"recover over a commit whose backup is damaged": func(s *site) trial {
		back, own := s.begin(backup), s.commit("a")
		s.run(backup)
		s.damage("repo/*.deltafs")
		return trial{line: recoverA + " --at " + back.tid.String(), code: 5,
			loss: func(int) error { return s.keeps("a", own) }}
	},
	"recover rolls back and moves blobs": func(s *site) trial {
		back, later := s.begin(backup), s.store("a", 1)
		s.run(backup)
		return trial{line: recoverA + " --at " + back.tid.String(), loss: func(code int) error {
			if code != 0 && s.isAt("a", later) == nil {
				return nil
			}
			return errors.Join(s.isAt("a", back), s.keeps("a", commit{blob: later.blob}))
		}}
	},
	"recover in place backs up, rolls back and removes blobs": func(s *site) trial {
		back, later := s.begin(backup), s.store("a", 1)
		return trial{line: inPlace + " --at " + back.tid.String(),
			isDone: func() bool { return !s.has("a/*.replaced") }, loss: func(code int) error {
				if code != 0 && s.isAt("a", later) == nil {
					return nil
				}
				return errors.Join(s.isAt("a", back), s.recovers("repo", later))
			}}
	},
	"recover in place meets a blob whose backup is damaged": func(s *site) trial {
		back, later := s.begin(backup), s.store("a", 2)
		s.run(backup)
		s.damage("repo/" + blob.Store.Path(2, later.tid))
		return trial{line: inPlace + " --at " + back.tid.String(),
			loss: func(int) error { return s.keeps("a", commit{blob: later.blob}) }}
	},
	"init removes recovery.key for a copy": func(s *site) trial {
		key := s.encrypt()
		s.write("b/copy.key", key)
		return trial{line: initKey + "b/copy.key", isDone: func() bool { return !s.has(recoveryKey) },
			loss: func(code int) error {
				if code == 0 && s.has(recoveryKey) && strings.Contains(s.output, "has only writer.key") {
					return errors.New("recovery.key is still there")
				}
				return s.keeps("b", commit{raw: key})
			}}
	},
	"init is given recovery.key itself as the copy": func(s *site) trial {
		key := s.encrypt()
		return trial{line: initKey + recoveryKey, code: 2,
			always: func(tr tracer) bool { return tr.at.access == access{"stat", recoveryKey} && !tr.how.lasts },
			loss:   func(int) error { return s.keeps("etc", commit{raw: key}) }}
	},
	"init is given another site's key as the copy": func(s *site) trial {
		key := s.encrypt()
		s.run("keygen -o b/keys")
		return trial{line: initKey + "b/keys/recovery.key", code: 2,
			loss: func(int) error { return s.keeps("etc", commit{raw: key}) }}
	},
	"recover extends an earlier recovery": func(s *site) trial {
		first, last := s.begin(backup), s.store("a", 2)
		s.run(backup)
		s.write("a/Data.fs", first.file)
		misreadHead := func(tr tracer) bool { return tr.how == wrong && tr.at.path == "repo/"+second.Path() }
		return trial{line: recoverA, always: misreadHead, loss: func(code int) error {
			if code != 0 && s.isAt("a", first) == nil {
				return nil
			}
			return s.isAt("a", last)
		}}
	},
	"recover drops an earlier recovery and its blobs after a pack": func(s *site) trial {
		before := s.beginSpare()
		after := s.onlyChain()
		return trial{line: recoverSpare, isDone: func() bool { return !s.has("b/*.replaced") },
			loss: func(code int) error { return s.reaches(code, after, before) }}
	},
	"recover meets an earlier recovery with a commit of its own": func(s *site) trial {
		s.beginSpare()
		own := s.store("b", 1) // the pack would explain its absence
		s.onlyChain()
		return trial{line: recoverSpare, code: 5, loss: func(int) error { return s.isAt("b", own) }}
	},
	"recover meets an earlier recovery with a commit that the master has lost": func(s *site) trial {
		back := s.beginSpare()
		s.store("a", 2)
		lost := s.store("a", 2)
		s.run(backup, recoverSpare)
		s.write("a/Data.fs", back.file)
		s.run(backup + " --replaced")
		s.onlyChain()
		return trial{line: recoverSpare, code: 5, loss: func(int) error { return s.isAt("b", lost) }}
	},
	"recover meets an earlier recovery with a commit that a failover has lost": func(s *site) trial {
		s.store("a", 2)
		s.begin(backup, ship, watch)
		lost := s.store("a", 2)
		const recoverC = "recover -o c/Data.fs --blobs c/blobs -r "
		restoretest.Mkdir(s.t, s.dir, "c")
		s.run(backup, recoverC+"repo", promote)
		s.store("b", 2)
		s.pack("b")
		s.run(backupB, "prune -r share --keep-last 1")
		return trial{line: recoverC + "share", code: 5, loss: func(int) error { return s.keeps("c", lost) }}
	},
	"recover keeps a file that only looks like an earlier recovery": func(s *site) trial {
		s.beginSpare()
		own := s.store("b", 1)
		s.run("index -f b/Data.fs")
		require.NoError(s.t, os.RemoveAll(s.path("b/Data.fs.lock")))
		s.onlyChain()
		return trial{line: recoverSpare, loss: func(int) error { return s.keeps("b", own) }}
	},
	"recover keeps a file whose last commit is cut short": func(s *site) trial {
		s.begin(backup)
		torn := s.store("a", 2)
		torn.raw = torn.raw[:len(torn.raw)-3]
		s.write("a/Data.fs", torn.file[:len(torn.file)-3])
		return trial{line: recoverA, loss: func(int) error { return s.keeps("a", torn) }}
	},
	"export meets another file at its output": func(s *site) trial {
		s.begin(backup)
		own := s.commit("a")
		return trial{line: "export -r repo --oid 1 -o a/Data.fs", code: 2,
			loss: func(int) error { return s.isAt("a", own) }}
	},
	"recover if missing replaces an empty file": func(s *site) trial {
		s.begin(backup, ship)
		last := s.commit("a")
		s.journal("share")
		s.write("a/Data.fs", nil)
		return trial{line: ifMissing, loss: func(code int) error { return ifOK(code, s.isAt("a", last)) }}
	},
	"recover if missing meets a truncated file": func(s *site) trial {
		s.begin()
		last := s.commit("a")
		s.run(backup)
		s.write("a/Data.fs", last.file[:len(last.file)-9])
		return trial{line: ifMissing, code: 5, loss: func(code int) error { return ifOK(code, s.isAt("a", last)) }}
	},
	"rejoin truncates Data.fs": func(s *site) trial {
		own := s.failOver(false)
		return trial{line: rejoin, loss: func(int) error { return s.keeps("a", own) }}
	},
	"rejoin truncates work before empty transactions": func(s *site) trial {
		own := s.failOver(false)
		o := clientcache.Options{From: int64(len(own.file)), Count: 3}
		require.NoError(s.t, clientcache.Expire(s.t.Context(), s.path("a/Data.fs"), o))
		return trial{line: rejoin, loss: func(int) error { return s.keeps("a", own) }}
	},
	"rejoin moves Data.fs away": func(s *site) trial {
		own := s.failOver(true)
		return trial{line: rejoin, loss: func(int) error { return s.keeps("a", own) }}
	},
	"rejoin sets a stale repository aside": func(s *site) trial {
		s.begin(backup)
		snapshot := func(from, to string) {
			require.NoError(s.t, os.RemoveAll(s.path(to)))
			require.NoError(s.t, os.CopyFS(s.path(to), os.DirFS(s.path(from))))
		}
		snapshot("a", "a.snapshot")
		snapshot("repo", "repo.snapshot")
		s.commit("a")
		s.run(backup, ship, watch, promote, backupB)
		snapshot("a.snapshot", "a")
		snapshot("repo.snapshot", "repo")
		own := s.store("a", 2)
		s.run(backup)
		backups := func(pattern string) int {
			found, _ := filepath.Glob(s.path(pattern))
			return len(found)
		}
		return trial{line: "ZODBREPL_DATA=$SITE/a/Data.fs ZODBREPL_REPOSITORY=$SITE/repo " + rejoin,
			isDone: func() bool { return backups("repo/quarantine-*/*fs") == 2 },
			loss: func(int) error {
				if n := backups("repo/*fs") + backups("repo/quarantine-*/*fs"); n != 2 {
					return fmt.Errorf("%d of 2 stale backups are left", n)
				}
				return s.keeps("a", own)
			}}
	},
	"promote abandons the share": func(s *site) trial {
		s.begin(backup, ship, watch)
		s.store("a", 2)
		s.run(backup, ship)
		last := s.commit("a")
		s.journal("share")
		loss := func(code int) error {
			state, _, err := node.ReadState(context.Background(), s.path("b/Data.fs"))
			if err != nil || code != 0 && state.Role != node.Promoted {
				return err
			}
			if strings.Contains(s.output, "the promotion continues without blobs") { // its own directory has failed
				return errors.Join(s.keeps("b", last), s.recovers("share", last))
			}
			return s.isAt("b", last)
		}
		// A share that stays broken is gone. What it has stays there, and is reported when it is back.
		gone := trial{line: promote + " --outage-limit 50ms", loss: func(code int) error {
			err := loss(code)
			if err == nil {
				return nil
			}
			out, _ := s.command("status --json --data b/Data.fs").CombinedOutput()
			if !bytes.Contains(out, []byte("abandoned-transactions")) {
				return err
			}
			return s.keeps("share", last)
		}}
		return trial{line: promote, loss: loss, ifBroken: &gone}
	},
	"watch replaces Data.fs after a pack and removes blobs": func(s *site) trial {
		s.store("a", 2)
		before, after := s.begin(backup, ship, watch), s.nextChain()
		s.run(ship)
		return trial{line: watch + " --blob-grace 1ms", loss: func(code int) error {
			if s.keeps("b", before) == nil && s.isAt("b", commit{file: s.read("b/Data.fs")}) == nil {
				return nil
			}
			return s.isAt("b", after)
		}}
	},
	"watch meets a full backup with damaged records": func(s *site) trial {
		s.begin()
		sound := s.commit("a")
		s.run(backup, ship, watch)
		s.damage("a/Data.fs")
		s.damage("repo/*.fs")
		s.pack("a")
		require.Error(s.t, s.command(backup).Run())
		s.run(ship)
		return trial{line: watch, loss: func(int) error { return s.keeps("b", sound) }}
	},
	"watch meets a master that was rolled back": func(s *site) trial {
		back, own := s.begin(), s.commit("a")
		s.run(backup, ship, watch)
		s.write("a/Data.fs", back.file)
		s.commit("a")
		s.run(backup+" --replaced", ship)
		return trial{line: watch, loss: func(int) error { return s.keeps("b", own) }}
	},
	"watch meets a master that was rolled back and packed": func(s *site) trial {
		back, own := s.begin(), s.commit("a")
		s.run(backup, ship, watch)
		s.write("a/Data.fs", back.file)
		s.commit("a")
		s.pack("a")
		s.run(backup+" --replaced", ship)
		return trial{line: watch + " --blob-grace 1ms", loss: func(int) error { return s.keeps("b", own) }}
	},
	"watch meets the commit of a server": func(s *site) trial {
		s.begin(backup, ship, watch)
		own := s.commit("b")
		s.commit("a")
		s.run(backup, ship)
		return trial{line: watch, code: 5, loss: func(int) error { return s.keeps("b", own) }}
	},
	"watch adopts a copy and cuts off its torn end": func(s *site) trial {
		s.begin(backup, ship)
		torn := s.commit("a")
		torn.raw = torn.raw[:len(torn.raw)-3]
		s.write("b/Data.fs", torn.file[:len(torn.file)-3])
		return trial{line: watch, loss: func(int) error { return s.keeps("b", torn) }}
	},
	"watch with known damage is asked for a handover": func(s *site) trial {
		s.begin(backup, ship, watch)
		ctx, data := s.t.Context(), s.path("b/Data.fs")
		found := finding.New(finding.AlteredData, finding.Broad, data, errors.New("a bad sector"))
		require.NoError(s.t, finding.Open(ctx, data, nil).Add(ctx, found))
		return trial{line: watch + " --accept-handover", loss: func(int) error {
			if s.command(handover+" --dry-run").Run() == nil {
				return errors.New("the damaged standby would take over")
			}
			return nil
		}}
	},
	"handover cuts off a torn end": func(s *site) trial {
		s.begin(backup, ship, watch+" --accept-handover")
		own, torn := s.commit("a"), s.commit("a").file
		torn[len(own.file)+16] = filestorage.StatusVoted
		s.write("a/Data.fs", torn)
		return trial{line: handover + " --wait 1ms", code: 1, loss: func(int) error { return s.keeps("a", own) }}
	},
	"prune removes a chain beside a named one": func(s *site) trial {
		named := s.begin(backup + " --name before-upgrade")
		s.store("a", 2)
		s.nextChain()
		last := s.nextChain()
		return trial{line: "prune -r repo --keep-last 1 --orphans",
			loss: func(int) error { return s.recovers("repo", named, last) }}
	},
	"prune cuts a chain after a named recovery point": func(s *site) trial {
		s.begin(backup)
		named := s.store("a", 2)
		s.run(backup + " --name before-upgrade")
		s.store("a", 2)
		s.run(backup)
		last := s.nextChain()
		return trial{line: "prune -r repo --keep-last 1 --cut-chains",
			loss: func(int) error { return s.recovers("repo", named, last) }}
	},
	"prune meets a chain that a standby has not applied": func(s *site) trial {
		s.begin(backup, ship, watch)
		unapplied := s.store("a", 2)
		s.run(backup)
		s.nextChain()
		s.run(ship)
		return trial{line: "prune -r share --keep-last 1",
			loss: func(int) error { return s.recovers("share", unapplied) }}
	},
	"prune meets an increment that a promotion has left": func(s *site) trial {
		left := s.abandon(func() { s.run(backup, ship) })
		return trial{line: "prune -r share --keep-last 1 --cut-chains --quarantine-age 90d",
			loss: func(int) error { return s.rescues(left) }}
	},
	"prune meets a journal that a promotion has left": func(s *site) trial {
		left := s.abandon(func() { s.journal("share") })
		return trial{line: "ZODBREPL_NOW=2099-01-01T00:00:00Z prune -r share --keep-last 1 --orphans",
			loss: func(int) error { return s.rescues(left) }}
	},
	"repozo meets an increment that a promotion has left": func(s *site) trial {
		left := s.abandon(func() { s.run(backup, ship) })
		return trial{line: "repozo -B -F -k -f b/Data.fs --blobs b/blobs -r share",
			loss: func(int) error { return s.rescues(left) }}
	},
	"ship prunes a target whose newest chain is damaged": func(s *site) trial {
		good := s.begin(backup, ship)
		newest := s.nextChain()
		s.run(ship)
		s.damage("share/*.fs")
		return trial{line: "ship -r repo --prune-targets --target file://$SITE/share?keep-last=1",
			loss: func(int) error {
				if s.recovers("share", newest) == nil { // an audit that cannot read its record runs, and heals first
					return nil
				}
				return s.recovers("share", good)
			},
			isDone: func() bool { return s.recovers("share", good) == nil }}
	},
	"prune meets a damaged newest chain": func(s *site) trial {
		good := s.begin(backup)
		s.nextChain()
		s.damage("repo/*.fs")
		return trial{line: "prune -r repo --keep-last 1", code: 4,
			loss: func(int) error { return s.recovers("repo", good) }}
	},
	"repozo removes the old chains": func(s *site) trial {
		s.commit("a")
		old := s.commit("a")
		s.run("repozo -B -f a/Data.fs -r repo")
		return trial{line: "repozo -B -F -k -f a/Data.fs -r repo",
			loss: func(int) error { return s.recovers("repo", old) }}
	},
	"backup replaces a journal": func(s *site) trial {
		first, last := s.begin(backup), s.commit("a")
		s.journal("repo")
		return trial{line: backup, loss: func(int) error {
			return errors.Join(s.recovers("repo", first), s.keeps("repo", last))
		}}
	},
	"backup meets a journal with a commit that Data.fs has lost": func(s *site) trial {
		lost := s.rollBack("repo")
		return trial{line: backup, code: 5, loss: func(int) error { return s.keeps("repo", lost) }}
	},
	"backup meets an increment without an entry, after a pack": func(s *site) trial {
		s.begin(backup)
		dats, _ := filepath.Glob(s.path("repo/*.dat"))
		dat, own := restoretest.Read(s.t, dats[0]), s.store("a", 2)
		s.run(backup)
		require.NoError(s.t, errors.Join(os.WriteFile(dats[0], dat, 0o644), os.RemoveAll(s.path("repo/hints")),
			os.Remove(s.path("repo/"+second.Path()))))
		s.store("a", 2)
		s.pack("a")
		unlisted := func(tr tracer) bool { return tr.how == broken && tr.at.access == access{"list", "repo"} }
		return trial{line: backup, always: unlisted, loss: func(int) error { return s.keeps("repo", own) }}
	},
	"live backup replaces the journals": func(s *site) trial {
		s.begin(backup, ship)
		last := s.store("a", 2)
		s.journal("repo")
		s.journal("share")
		return s.resumeLive(last)
	},
	"live backup replaces journals that go on after an increment": func(s *site) trial {
		s.begin(backup, ship)
		backedUp, last := s.commit("a"), s.store("a", 2)
		s.journal("repo")
		frames := s.read("repo/" + oldJournal)
		require.NoError(s.t, os.Remove(s.path("repo/"+oldJournal)))
		s.write("a/Data.fs", backedUp.file)
		s.run(backup, ship)
		s.write("a/Data.fs", last.file)
		for _, dir := range []string{"repo/", "share/"} {
			s.write(dir+oldJournal, frames)
			s.write(dir+blob.Store.Path(2, last.tid), last.blob)
		}
		return s.resumeLive(last)
	},
	"live backup meets a journal with a commit that Data.fs has lost": func(s *site) trial {
		lost := s.rollBack("repo")
		return trial{line: live, code: 5, until: never, loss: func(int) error { return s.keeps("repo", lost) }}
	},
	"live backup meets such a journal in a target": func(s *site) trial {
		lost := s.rollBack("share")
		return trial{line: live, code: 5, until: never, loss: func(int) error { return s.keeps("share", lost) }}
	},
	"live backup gives up such a journal": func(s *site) trial {
		lost := s.rollBack("share")
		return trial{line: live + " --replaced", until: func() bool { return !s.has("share/" + oldJournal) },
			loss: func(int) error { return s.keeps("share", lost) }}
	},
	"ship meets a journal with a commit that Data.fs has lost": func(s *site) trial {
		lost := s.rollBack("share")
		s.run(backup)
		return trial{line: ship, code: 5, loss: func(int) error { return s.keeps("share", lost) }}
	},
	"prune meets the report of a damaged standby": func(s *site) trial {
		first := s.begin(backup, ship, watch)
		require.NoError(s.t, finding.Open(s.t.Context(), s.path("b/Data.fs"), nil).
			Add(s.t.Context(), finding.New(finding.DamagedObjects, finding.Broad, "", errors.New("damaged"))))
		s.nextChain()
		s.run(watch, ship)
		return trial{line: "prune -r repo --keep-last 1", loss: func(int) error { return s.recovers("repo", first) }}
	},
	"ship replaces a journal": func(s *site) trial {
		s.begin(backup, ship)
		last := s.commit("a")
		s.journal("share")
		s.run(backup)
		return trial{line: ship, loss: func(int) error { return s.recovers("share", last) }}
	},
	"ship anew replaces another history": func(s *site) trial {
		back, other := s.begin(), s.store("a", 2)
		s.run(backup, ship)
		require.NoError(s.t, errors.Join(os.RemoveAll(s.path("repo")), os.Mkdir(s.path("repo"), 0o755)))
		s.write("a/Data.fs", back.file)
		s.run(backup)
		return trial{line: ship + " --anew", loss: func(int) error { return s.keeps("share", other) }}
	},
	"repair overwrites damage in Data.fs": func(s *site) trial {
		last, own := s.begin(backup), s.commit("a")
		damaged := commit{file: slices.Clone(own.file)}
		damaged.file[len(last.file)-12] ^= 1
		s.write("a/Data.fs", damaged.file)
		return trial{line: "repair -f a/Data.fs --blobs a/blobs -r repo", loss: func(code int) error {
			if code != 0 && s.isAt("a", damaged) == nil {
				return nil
			}
			return s.isAt("a", own)
		}}
	},
	"repair meets a blob whose backup is damaged": func(s *site) trial {
		last := s.begin(backup)
		s.damage("repo/" + blob.Store.Path(1, last.tid))
		return trial{line: "repair -f a/Data.fs --blobs a/blobs -r repo",
			loss: func(int) error { return s.isAt("a", last) }}
	},
	"verify heals the repository and a target from each other": func(s *site) trial {
		first, last := s.begin(backup), s.commit("a")
		s.run(backup, ship)
		s.damage("repo/*.deltafs")
		s.damage("share/*.fs")
		return trial{line: strings.Replace(ifMissing, "recover --if-missing", "verify", 1), loss: func(int) error {
			kept := s.recovers("repo", first)
			s.run("repair -r repo --from share")
			return errors.Join(kept, s.recovers("repo", last))
		}}
	},
	"repair replaces a file of the repository": func(s *site) trial {
		first, last := s.begin(backup), s.commit("a")
		s.run(backup, ship)
		s.damage("repo/*.deltafs")
		s.damage("share/*.fs")
		return trial{line: "repair -r repo --from share", loss: func(code int) error {
			return errors.Join(s.recovers("repo", first), ifOK(code, s.recovers("repo", last)))
		}}
	},
}
