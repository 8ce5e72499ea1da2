// Demo plays the life of a pair of ZODB hosts in a minute, in a temporary directory: a busy master, backups from cron,
// a standby that follows, a pack, a promotion, a stale master that is refused, a recovery of the past, and the repair
// of a damaged page. It shows every command line that it runs, checks the output, and fails if something differs.
// See: make demo
package main

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"os/signal"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"

	"zodbrepl/fixtures"
)

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	if err := play(ctx, scenes); err != nil {
		fmt.Fprintln(os.Stderr, "demo: FAILED:", err)
		os.Exit(1)
	}
}

// The command lines that are used more than once.
const (
	backup = "zodbrepl backup -f bms1/Data.fs -r bms1/backups"
	follow = "zodbrepl watch --from shared -f bms2/Data.fs --interval 1s"
	third  = "zodbrepl watch --from shared -f bms3/Data.fs --once"
)

func scenes(s *stage) {
	d := &demo{stage: s}
	d.master()
	d.cron()
	d.standby()
	d.proof()
	d.pack()
	d.past()
	d.look()
	d.promotion()
	d.staleMaster()
	d.newHistory()
	d.failback()
	d.repair()
	d.verify()
}

type demo struct {
	*stage
	server *actor // writes to the master
	loop   *actor // makes backups in place of cron
	watch  *actor // the standby's daemon

	// tid is a transaction in the middle of a backup; witness has the master's bytes up to its end.
	tid     string
	witness []byte
}

func (d *demo) master() {
	d.title("A busy master")
	d.tell("bms1 is the master. The real ZODB made its Data.fs (fixtures/data/plain.fs). A process writes to it as " +
		"FileStorage does: it votes, commits with an fsync, and aborts every fifth transaction after its vote.")
	for _, dir := range []string{"bms1/backups", "bms2", "bms3", "shared"} {
		if err := os.MkdirAll(filepath.Join(d.dir, dir), 0o777); err != nil {
			d.failf("%v", err)
		}
	}
	if err := os.WriteFile(filepath.Join(d.dir, "bms1/Data.fs"), fixtures.Plain(), 0o666); err != nil {
		d.failf("%v", err)
	}
	d.serve()
	d.until("50 commits", func() bool { return len(d.commits()) > 50 })
	d.see("Data.fs grew from %d to more than %d bytes", len(fixtures.Plain()), d.commits()[49].end)
}

func (d *demo) serve() {
	d.server = d.start("grow -f bms1/Data.fs -interval 15ms -abort 0.2 -pack 0 -duration 1h -seed 1 -v")
}

// commit is a commit as grow prints it.
type commit struct {
	tid string
	end int64 // position after it
}

func (d *demo) commits() (cs []commit) {
	for _, line := range d.server.lines() {
		tid, end, _ := strings.Cut(line, " ")
		if n, err := strconv.ParseInt(end, 10, 64); err == nil && len(tid) == 16 {
			cs = append(cs, commit{tid, n})
		}
	}
	return cs
}

func (d *demo) moreCommits() {
	n := len(d.commits())
	d.until("more commits", func() bool { return len(d.commits()) > n+20 })
}

func (d *demo) cron() {
	d.title("Backups, as cron makes them")
	d.tell("The first backup is a full backup. The later ones are deltas, each as small as the changes since the " +
		"last one. They are shipped to a directory that both hosts share. The database is neither stopped nor " +
		"contacted. -v prints the result, which cron would not see.")
	line := backup + " --target shared"
	d.check(strings.Contains(d.run(0, line+" -v"), "full"), "the first one is a full backup")
	d.moreCommits()
	d.check(strings.Contains(d.run(0, line+" -v"), "delta"), "the second one is a delta")
	d.tell("\nNow a loop runs backups in place of cron:")
	d.loop = d.start("while sleep 1; do " + line + "; done")
	d.until("two increments of the loop", func() bool { return len(d.files("shared/*fsz")) >= 4 })
	d.run(0, "zodbrepl list -r shared | cut -c1-82")
	d.check(d.loop.said() == "", "the loop runs and prints nothing: cron has nothing to mail")
}

func (d *demo) standby() {
	d.title("A standby that follows")
	d.tell("bms2 is the standby. A daemon verifies each increment completely, then appends it to its own Data.fs. " +
		"It holds ZODB's lock, so that no ZEO server opens that file by accident.")
	d.watch = d.start(follow)
	d.followed()
	d.run(0, "zodbrepl status -f bms2/Data.fs --from shared")
	d.tell("\nWhile it runs, the loop makes more increments. They are applied within a second, on one host even at " +
		"once:")
	before := d.status("bms2").Position
	d.until("a new increment is applied", func() bool { return d.status("bms2").Position > before })
	d.see("the standby went from position %d to %d by itself", before, d.status("bms2").Position)
}

// status is the result of zodbrepl status.
type status struct {
	Position  int64  `json:"position"`
	Pending   int    `json:"pending_count"`
	LastTID   string `json:"last_tid"`
	Role      string `json:"role"`
	Epoch     int    `json:"epoch"`
	Condition struct {
		Name string `json:"name"`
	} `json:"condition"`
}

func (d *demo) status(host string) (st status) {
	out, code := d.quietly("zodbrepl status --json --from shared -f " + host + "/Data.fs 2>/dev/null")
	if err := json.Unmarshal([]byte(out), &st); code == 0 && err != nil {
		d.failf("status of %s: %v", host, err)
	}
	return st
}

// followed waits until the standby has every shipped increment.
func (d *demo) followed() {
	d.until("the standby has every shipped increment", func() bool {
		st := d.status("bms2")
		return st.Position > 0 && st.Pending == 0 && st.Condition.Name == "current"
	})
}

func (d *demo) proof() {
	d.title("The moment of proof")
	d.tell("The loop ends here, so that from now on you see the output of every backup. The master still writes. " +
		"The standby has applied every shipped increment, and the master is ahead of it. But up to the end of the " +
		"standby's file, both files must be equal, byte for byte. Compare the hashes.")
	d.loop.end(syscall.SIGTERM)
	d.run(0, backup+" --target shared")
	d.followed()
	n := d.status("bms2").Position
	d.sameHashes(n)
	// Remember a moment of the past: a transaction that is not the last one of a backup.
	cs := d.commits()
	for i, c := range cs {
		if i > 0 && i >= len(cs)/3 && c.end < n {
			d.tid, d.witness = c.tid, d.read("bms1/Data.fs")[:c.end]
			break
		}
	}
	d.check(d.tid != "", "for later, the master's first %d bytes, up to transaction %s, are remembered",
		len(d.witness), d.tid)
}

func (d *demo) sameHashes(n int64) {
	master := d.run(0, fmt.Sprintf("head -c %d bms1/Data.fs | sha256sum", n))
	standby := d.run(0, "sha256sum < bms2/Data.fs")
	d.check(master == standby, "the standby is the master's prefix of %d bytes", n)
}

func (d *demo) pack() {
	d.title("A pack on the master")
	d.tell("A pack rewrites Data.fs: the new file is shorter, and nearly every byte is elsewhere. No delta fits any " +
		"more. The next backup detects this and makes a full backup. The standby builds a new " +
		"Data.fs beside its own file and then replaces that file, so that readers never see half of it.")
	before, size := d.inode("bms2/Data.fs"), len(d.read("bms1/Data.fs"))
	d.server.end(syscall.SIGTERM)
	d.run(0, "grow -f bms1/Data.fs -count 1 -abort 0 -pack 1 -seed 2 -v")
	d.check(len(d.read("bms1/Data.fs")) < size, "the pack made the master's Data.fs shorter, from %d bytes to %d",
		size, len(d.read("bms1/Data.fs")))
	d.check(strings.Contains(d.run(0, backup+" --target shared -v"), "packed"),
		"the backup reports that it made a full backup, and why")
	d.followed()
	d.sameHashes(d.status("bms2").Position)
	d.check(d.inode("bms2/Data.fs") != before, "the standby's Data.fs is another file now (inode %d, it was %d)",
		d.inode("bms2/Data.fs"), before)
	d.serve()
	d.until("some commits", func() bool { return len(d.commits()) > 20 })
	d.run(0, backup+" --target shared")
	d.followed()
}

func (d *demo) inode(name string) uint64 {
	fi, err := os.Stat(filepath.Join(d.dir, name))
	if err != nil {
		d.failf("%v", err)
	}
	return fi.Sys().(*syscall.Stat_t).Ino
}

func (d *demo) past() {
	d.title("Any moment of the past, to the transaction")
	d.tell("The pack has removed the past from the master's Data.fs. The backups still have it. Here is the " +
		"database as it was after the remembered transaction, which lies in the middle of an increment. The " +
		"standby's directory serves as well as the master's.")
	d.run(0, "zodbrepl recover -r shared -o past.fs --at "+d.tid)
	d.check(string(d.read("past.fs")) == string(d.witness), "past.fs has the bytes of the master at that moment")
	d.run(0, "ls -l past.fs past.fs.index")
}

func (d *demo) promotion() {
	d.title("Promotion, while the daemon runs")
	d.tell("bms1 is believed to be lost. A person, or the cluster manager, makes bms2 the master. The daemon exits " +
		"by itself, since it must never write to a master. With --exec, promote also starts the ZEO server.")
	d.run(0, "zodbrepl promote -f bms2/Data.fs")
	d.check(d.wait(d.watch) == 0, "the daemon exited with code 0. Its last output:")
	said := strings.Split(strings.TrimSpace(d.watch.said()), "\n")
	d.output(strings.Join(said[max(0, len(said)-3):], "\n"))
	st := d.status("bms2")
	d.check(st.Role == "promoted" && st.Epoch == 2, "bms2 is the master now, in epoch %d", st.Epoch)
	d.tell("\nA second start of the daemon, for instance by its unit, is refused too:")
	sum := string(d.read("bms2/Data.fs"))
	d.run(3, follow)
	d.check(string(d.read("bms2/Data.fs")) == sum, "exit code 3, and nothing was written to Data.fs")
}

func (d *demo) staleMaster() {
	d.title("A stale master")
	d.tell("bms1 was not lost: its server still writes, and its cron job still runs. From now on its commits exist " +
		"on no other host. They must not win, and bms1 must be notified. The promotion has ended the epoch of bms1 " +
		"in the shared directory: nothing can follow there.")
	d.moreCommits()
	d.run(3, backup+" --target shared")
	d.see("the target has the promotion: nothing was shipped")
	d.run(3, backup)
	d.see("its own repository has recorded this: from now on its backups are refused too")
	d.run(3, "zodbrepl backup -f bms1/Data.fs -r shared")
	d.see("and so is a backup straight into the shared directory")
	d.tell("\nEvery repository has a log of its history. That of bms1 shows the promotion, and the last backup of " +
		"bms1, which bms2 never had:")
	d.check(strings.Contains(d.run(0, "zodbrepl log -r bms1/backups"), "(stale)"),
		"that backup is stale: it is kept, and no standby applies it")
}

func (d *demo) newHistory() {
	d.title("The new master continues the history")
	d.tell("The shared directory is a repository, so bms2 backs up into it. But first somebody copies the stale " +
		"backup of bms1 there by hand, with its entry in the log. The promotion records the last entry that bms2 " +
		"had, so every host can tell that this one is stale.")
	backups, entries := d.files("bms1/backups/*fsz"), d.files("bms1/backups/log/00001-*")
	stale := entries[len(entries)-2] // behind it is the end of the epoch
	d.run(0, "cp "+backups[len(backups)-1]+" shared/ && cp "+stale+" shared/log/")
	d.run(0, "grow -f bms2/Data.fs -count 30 -interval 5ms -abort 0.2 -pack 0 -seed 3")
	out := d.run(0, "zodbrepl backup -f bms2/Data.fs -r shared")
	d.check(strings.Contains(out, "quarantine"), "the backup reports, unasked, that it has renamed the stale one")
	d.tell("\nA third host, bms3, follows the new master. It builds its Data.fs from the last full backup of bms1 " +
		"and the deltas of both masters:")
	d.run(0, third)
	d.check(string(d.read("bms3/Data.fs")) == string(d.read("bms2/Data.fs")),
		"bms3 has the same bytes as the new master")
}

func (d *demo) failback() {
	d.title("The former master comes back")
	d.server.end(syscall.SIGTERM)
	d.tell("The server of bms1 is stopped. Its commits after the promotion are on no other host. rejoin finds the " +
		"last transaction that both have, saves everything after it in a file, lists it, and only then truncates " +
		"Data.fs, so that bms1 follows with deltas. First a dry run:")
	before := string(d.read("bms1/Data.fs"))
	rejoin := "zodbrepl rejoin -f bms1/Data.fs --from shared"
	out := d.run(0, rejoin+" --dry-run | cut -c1-160 | grep -v '^  '")
	d.check(strings.Contains(out, "would be truncated") && string(d.read("bms1/Data.fs")) == before,
		"a dry run changes nothing")
	d.run(0, rejoin+" | tail -3")
	d.run(0, "head -9 bms1/Data.fs.diverged-*.txt | cut -c1-120")
	d.run(0, "zodbrepl watch --from shared -f bms1/Data.fs --once")
	d.check(string(d.read("bms1/Data.fs")) == string(d.read("bms2/Data.fs")),
		"bms1 has the same bytes as the new master, and received only deltas")
	out = d.run(1, "zodbrepl diff -n 1 bms1/Data.fs.diverged-???????????????? bms2/Data.fs")
	d.check(strings.Contains(out, "only in A"), "diff lists the saved transactions, and the objects that both have "+
		"changed")
}

// files returns the files that match a pattern, sorted, as the command lines name them.
func (d *demo) files(pattern string) []string {
	names, err := filepath.Glob(filepath.Join(d.dir, pattern))
	if err != nil {
		d.failf("%v", err)
	}
	for i, name := range names {
		names[i] = strings.TrimPrefix(name, d.dir+"/")
	}
	return names
}

func (d *demo) verify() {
	d.title("Is everything good?")
	d.tell("verify decompresses every increment of every chain. It checks hashes, positions, transactions and " +
		"structure, and that no increment is missing. After one wrong byte, it exits with code 4.")
	d.check(strings.Contains(d.run(0, "zodbrepl verify -r shared -v"), "all good"), "the shared directory is good")
	d.tell("\nIts log shows the whole history: the backups of bms1, the full backup after the pack, the promotion, " +
		"and the backup of the new master. Each entry records the hash of the one that it follows.")
	d.check(strings.Contains(d.run(0, "zodbrepl log -r shared"), "promoted, after"),
		"the promotion records the last backup that bms2 had; the one that was copied there by hand is stale")
	all := d.files("shared/*fsz")
	d.run(0, "printf X | dd of="+all[len(all)-1]+" bs=1 seek=20 conv=notrunc 2>/dev/null")
	d.run(4, "zodbrepl verify -r shared")
	d.see("a single wrong byte in the newest increment is found")
}
