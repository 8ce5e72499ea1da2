package sitetest

import (
	"maps"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"testing"
	"time"
)

// ordinary is an event that every site meets. It leads from one healthy state to the next.
type ordinary struct {
	name string
	live func(history)
}

var ordinaries = slices.Concat([]ordinary{
	{"old backups are deleted in the repository", func(h history) { h.deleteOld(h.master + repository) }},
	{"old backups are deleted in a target", func(h history) { h.deleteOld(pick(h, directory, bucket)) }},
	{"old backups are deleted in all copies", history.deleteOldEverywhere},
	{"old backups are deleted on the full disk of Data.fs", func(h history) { h.makeSpace(h.master + repository) }},
	{"old backups are deleted on the full disk of a target", func(h history) { h.makeSpace(directory) }},
	{"a drill is due on a full disk", history.drillOnFullDisk},
	{"a target is emptied", history.emptyTarget},
	{"a target dies and is replaced", history.replaceTarget},
	{"the repository is not mounted", func(h history) { h.missMount(h.master + repository) }},
	{"a target is not mounted", func(h history) { h.missMount(directory) }},
	{"a target is down during verify", history.missVerify},
	{"the standby is down for weeks", history.loseStandbyForWeeks},
	{"a spare is restored each night", history.restoreNightly},
	{"the repository is pruned during verify", func(h history) { h.pruneDuringVerify(h.master + repository) }},
	{"a target is pruned during verify", func(h history) { h.pruneDuringVerify(pick(h, directory, bucket)) }},
	{"other jobs run during the audit", history.workDuringAudit},
	{"a reader is killed", history.killReader},
	{"a writer is killed", history.killWriter},
}, plannedChanges, absences)

// Ordinary has a subtest for each ordinary event on a site of five weeks, if the name is wanted. The seed
// determines the details.
func (p Product) Ordinary(t *testing.T, seed uint64, isWanted func(name string) bool) {
	for i, event := range slices.Concat(ordinaries, setbacks, idlePacks) {
		if !isWanted(event.name) {
			continue
		}
		t.Run(event.name, func(t *testing.T) {
			h := history{p.newSite(t), rand.New(rand.NewPCG(seed, uint64(i)))}
			h.isDirected = true
			h.simulate(t, beginning, func() {
				h.install()
				h.work(true, 1, ballast)
				h.work(p.Patches.any())
				h.pass(35 * day) // check excuses a younger site for not being verified
				h.meet(event)
			})
		})
	}
}

// meet lives through an event. The operator acts only on the causes that the event has left.
func (h history) meet(event ordinary) {
	h.note("EVENT: %s", event.name)
	event.live(h)
	if h.calmDown() != nil {
		h.settle()
		h.catchUp()
	}
}

// deleteBefore removes the chains before one from a copy, as an operator does: by the dates in the names of their
// files, or by the age of all files. It returns the bytes that this frees.
func (h history) deleteBefore(where string, chain position, byName bool) (freed int64) {
	for _, n := range h.chainsBefore(where, chain) {
		if byName && strings.Contains(n.name, "/") {
			continue
		}
		if isBulky(n.path()) {
			freed += int64(len(h.files[n.path()].Content))
		}
		h.note("DELETED: %s", n.path())
		h.remove(n.path())
		if stamp, isFull := strings.CutSuffix(n.path(), ".fsz"); isFull {
			h.remove(stamp + ".dat")
		}
	}
	if !byName {
		h.deleteEpochsBefore(where, chain.Epoch)
	}
	h.noteHarm(where)
	h.hasOrphans = true
	h.scan()
	return freed
}

// deleteEpochsBefore removes what is left of the earlier epochs of a log: the entries of handovers and promotions are
// as old as the backups beside them.
func (h history) deleteEpochsBefore(where string, epoch int) {
	for path := range h.files {
		if strings.HasPrefix(path, where+"log/") && path < where+(position{Epoch: epoch}).path() {
			h.remove(path)
		}
	}
}

// beginChain leaves each copy with an old chain, which an audit has seen.
func (h history) beginChain() position {
	h.work(true, h.randomBlobs()...)
	h.pass(day)
	return h.newestChain(directory)
}

// requireHealed fails if a copy is missing a file that its policy retains, and that the master can read elsewhere.
func (h history) requireHealed(where string) {
	h.forgetExpired() // a bucket that denies deletions has had such chains
	for _, n := range h.harmed(where) {
		h.judge(n, removed, byAudit)
	}
}

// canGiveBack reports whether the master can read each file before a chain of a copy in another copy.
func (h history) canGiveBack(where string, chain position) bool {
	isOther := func(n need) bool { return n.where != where && !n.isSealed() }
	return !slices.ContainsFunc(h.chainsBefore(where, chain), func(n need) bool {
		return !slices.ContainsFunc(h.sources(n, h.stores()...), isOther)
	})
}

// deletable returns the chain before which backups can be deleted in a copy and come back, if there is one.
func (h history) deletable(where string) (chain position, ok bool) {
	chain = h.beginChain()
	if ok = h.canGiveBack(where, chain); !ok {
		h.skip("only " + where + " has its oldest backups")
	}
	return chain, ok
}

// skip gives up an event for which the history has left no occasion.
func (h history) skip(reason string) {
	if h.note("no occasion: %s", reason); h.isDirected {
		h.fail("the event does not take place: %s", reason)
	}
}

func (h history) deleteOld(where string) {
	if chain, ok := h.deletable(where); ok {
		h.deleteBefore(where, chain, h.IntN(2) == 0)
		h.pass(day)
		h.requireHealed(where)
	}
}

// makeSpace deletes old backups on a disk that then has too little space to get them all back.
func (h history) makeSpace(where string) {
	chain, ok := h.deletable(where)
	if !ok {
		return
	}
	disk := diskOf(where)
	freed := h.deleteBefore(where, chain, h.IntN(2) == 0)
	h.fill(disk, minFree+h.Int64N(h.reserve(disk)-minFree+freed), func() { h.calm() })
	h.pass(day)
	h.requireHealed(where)
}

// drillOnFullDisk leaves space for the drill, or for the reserve, but not for both.
func (h history) drillOnFullDisk() {
	disk := diskOf(h.master + live)
	h.fill(disk, h.reserve(disk)+h.Int64N(int64(len(h.db.bytes()))), func() { h.pass(h.untilNext("drill")) })
}

// deleteOldEverywhere loses recovery points for good. Their alarm ends when they would have expired.
func (h history) deleteOldEverywhere() {
	if h.policy != nil {
		h.skip("the master cannot prune the lost chain in the bucket")
		return
	}
	chain, byName := h.beginChain(), h.IntN(2) == 0
	for _, where := range h.stores() {
		h.deleteBefore(where, chain, byName)
	}
	h.calm()
	for range 2 { // retention takes a single long pause for a wrong clock
		h.pass(max(h.keeps(directory), h.keeps(bucket)) + day)
		h.work(false)
	}
}

// emptyTarget removes everything from the directory, which stays mounted.
func (h history) emptyTarget() {
	h.beginChain()
	if !h.canGiveBack(directory, position{Epoch: maxEpoch}) {
		h.skip("only the directory has some of its backups")
		return
	}
	lost := h.unmount(directory)
	h.must(os.RemoveAll(lost.shelf))
	maps.Copy(h.claims, lost.claims)
	h.noteHarm(directory)
	h.work(false)
	h.pass(day)
	h.requireHealed(directory)
}

// replaceTarget leaves the mount point of a dead disk, until the operator configures another target.
func (h history) replaceTarget() {
	h.unmount(directory)
	h.work(false)
	h.pass(pick(h, day, 8*day))
	h.replaceDirectory()
	h.work(true)
	h.expireAll()
}

// expireAll lets every chain expire that is not the newest, where the usual policy holds.
func (s *site) expireAll() {
	for range 2 { // retention takes a single long pause for a wrong clock
		s.pass(keepWithin + day)
		s.work(false)
	}
}

// missMount leaves an empty mount point for a while. The disk then hides what was written there.
func (h history) missMount(where string) {
	first := h.first[where]
	disk := h.unmount(where)
	h.work(h.IntN(3) == 0, h.randomBlobs()...)
	h.pass(pick(h, time.Hour, 2*day))
	h.mount(where, disk)
	h.first[where] = first // the empty mount point may have got older chains than the disk has ever had
	h.pass(time.Minute)
	h.work(false)
}

func (h history) missVerify() {
	h.outage(pick(h, directory, bucket), func() { h.pass(h.untilNext("verify") + time.Minute) })
}

// loseStandbyForWeeks lets chains expire that the standby has not applied.
func (h history) loseStandbyForWeeks() {
	h.outage(h.standby, func() {
		h.work(true)
		h.work(true)
		h.expireAll()
		h.calm()
		h.pass(heldWarningAfter + day)
		h.requireCauses()
	})
}

// restoreNightly keeps a Data.fs on a third host up to date, across packs and after the chain of the last night has
// expired.
func (h history) restoreNightly() {
	const data = spare + live + "Data.fs"
	defer h.remove(spare)
	h.must(os.MkdirAll(h.path(spare+live), 0o755))
	restore := pick(h, []string{"recover", "--no-blobs"}, []string{"repozo", "-R"})
	restore = append(restore, "-r", h.path(pick(h, h.master+repository, directory)), "-o", h.path(data))
	for night := range 4 {
		h.work(night > 0)
		if night == 3 {
			h.expireAll()
			h.pass(day)
		}
		h.work(false) // the next pack drops a revision of this night
		h.work(false)
		if code, printed := h.run(spare, restore...); code != 0 || h.read(data) != h.db.bytes() {
			h.fail("alarms: the nightly restore leaves the spare behind: %s", firstLine(printed))
		}
		if copies := h.databasesIn(spare + live); len(copies) > 2 {
			h.fail("reserve: the nightly restore piles up databases: %s", copies)
		}
	}
	h.checkAllDocumented(spare)
}

// databasesIn returns the files of a directory that begin like a Data.fs.
func (s *site) databasesIn(dir string) (names []string) {
	entries, err := os.ReadDir(s.path(dir))
	s.must(err)
	for _, e := range entries {
		if !e.IsDir() && strings.HasPrefix(s.read(dir+e.Name()), "FS30") {
			names = append(names, e.Name())
		}
	}
	return names
}

// nearExpiry leaves a commit whose backup lets a chain expire. An audit and the daily prunes are due.
func (h history) nearExpiry() {
	h.work(true, h.randomBlobs()...)
	time.Sleep(keepWithin + day)
	h.work(true)
	time.Sleep(keepWithin + day)
	h.commit()
}

// pruneDuringVerify runs a backup and the prunes when verify opens a file of the oldest chain of a copy.
func (h history) pruneDuringVerify(where string) {
	h.nearExpiry()
	files := map[string]bool{}
	for _, n := range h.oldestChain(where) {
		if !n.isSealed() {
			files[n.name] = true
		}
	}
	name := pick(h, slices.Sorted(maps.Keys(files))...)
	if !h.overlap("verify", strings.TrimPrefix(h.path(where+name), h.root), 1, "backup", "prune") {
		h.skip("verify does not open " + where + name)
		h.runMeanwhile([]string{"backup", "prune"})
		h.observe()
	}
	h.scheduled(h.standby, "watch", "--once")
	h.scheduled(h.standby, "verify")
	if problems := h.problems(); problems != nil {
		h.fail("silence: after a prune during verify, check reports %s", problems[0])
	}
}

// workDuringAudit runs other jobs while the audit of a backup is at one of the copies.
func (h history) workDuringAudit() {
	h.nearExpiry()
	others := pick(h, []string{"prune"}, []string{"prune", "verify"}, []string{"backup", "prune"})
	if !h.overlap("backup", "turn taken", 1+h.IntN(3), others...) {
		h.skip("the backup runs no audit")
	}
	h.scheduled(h.standby, "watch", "--once")
	h.pass(h.untilNext("verify") + time.Minute)
}
