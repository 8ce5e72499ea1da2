package sitetest

import (
	"maps"
	"os"
	"slices"
	"strings"
	"time"
)

// hostSnapshot has all files of a host: Data.fs, its blobs and state, and the repository.
type hostSnapshot struct {
	host   string
	files  map[string]file
	claims map[string]claim
	db     database
	first  string // the oldest chain that its repository has had
}

func (h setback) takeSnapshot(host string) hostSnapshot {
	h.note("SNAPSHOT of %s", host)
	s := hostSnapshot{host, maps.Clone(h.files), maps.Clone(h.claims), h.db, h.first[host+repository]}
	maps.DeleteFunc(s.files, func(path string, _ file) bool { return !strings.HasPrefix(path, host+"/") })
	maps.DeleteFunc(s.claims, func(_ string, c claim) bool { return c.where != host+repository })
	return s
}

// revert takes a host back to a snapshot. A file that is still there keeps its inode, as on a virtual disk.
func (h setback) revert(to hostSnapshot) {
	h.note("REVERTED: %s is as in its snapshot", to.host)
	for path := range h.files {
		if _, isKept := to.files[path]; !isKept && strings.HasPrefix(path, to.host+"/") {
			h.remove(path)
		}
	}
	for _, path := range slices.Backward(slices.Sorted(maps.Keys(to.files))) { // a directory after its files
		h.put(path, to.files[path])
	}
	maps.DeleteFunc(h.claims, func(_ string, c claim) bool { return c.where == to.host+repository })
	maps.Copy(h.claims, to.claims)
	h.first[to.host+repository] = to.first
	h.isDisturbed = true
	h.scan()
}

// goAstray lets a host that has woken up as the master run its cron job, perhaps after a commit. No target may take
// that backup. It returns the state of this host.
func (h setback) goAstray(from hostSnapshot) (own database) {
	master, standby := h.master, h.standby
	db := h.db
	h.db = from.db
	if from.host == standby {
		h.master, h.standby = standby, master
	}
	if h.perhaps() {
		h.commit(h.someBlobs()...)
	}
	own = h.db
	h.master, h.standby = master, standby
	h.db = db

	time.Sleep(time.Minute)
	h.run(from.host, "backup")
	if code, _ := h.run(from.host, "check"); code == 0 {
		h.fail("truth: check is OK on %s, but the targets have commits that it has lost", from.host)
	}
	was := h.files
	h.scan()
	if lost := h.lostBetween(was, h.files); lost != nil {
		h.fail("last copy: no file has %s any more", lost)
	}
	for path, c := range h.claims {
		isShipped := !c.isOver && c.Content != nil && c.where != from.host+repository
		if isShipped && h.files[path].Content != was[path].Content {
			h.fail("last copy: the backup of a reverted host has changed %s", path)
		}
	}
	return own
}

// observeSetAside is observe after a command that may have moved the history of a host's repository to a quarantine.
// The model has never had a claim to the backups that the host has made after its return.
func (h setback) observeSetAside(host string) (isSetAside bool) {
	entries, err := os.ReadDir(h.path(host + repository))
	h.must(err)
	isNewQuarantine := func(e os.DirEntry) bool {
		return strings.HasPrefix(e.Name(), "quarantine-") && h.files[host+repository+e.Name()].info == nil
	}
	isSetAside = slices.ContainsFunc(entries, isNewQuarantine)
	if isSetAside {
		maps.DeleteFunc(h.claims, func(_ string, c claim) bool { return c.where == host+repository })
	}
	h.observe()
	return isSetAside
}

// revertStandby takes back a standby, which must catch up by itself. The master may be lost before it has.
func (h setback) revertStandby() {
	was := h.takeSnapshot(h.standby)
	h.someWork()
	h.pass(pick(h.history, time.Hour, 3*day))
	h.revert(was)
	if h.perhaps() {
		h.failover()
	}
	h.work(false)
}

// revertMaster takes the master back, so that the targets have commits that it has lost.
// It returns the state of that host, and the commits and blobs that it has made since.
func (h setback) revertMaster() (own database, since []string) {
	was := h.takeSnapshot(h.master)
	h.someWork()
	h.pass(pick(h.history, time.Hour, day))
	h.revert(was)
	own = h.goAstray(was)
	return own, own.beyond(was.db)
}

// revertAndRecover gets the lost commits back from the targets. If the host has committed since its return, recover
// must let the operator choose, and the other side's commits are saved.
func (h setback) revertAndRecover() {
	own, since := h.revertMaster()
	want, at, saver, saved := h.db, "latest", h.master, since
	if since != nil {
		code, printed := h.run(h.master, "recover", "--in-place", "--at", at)
		if code != 5 || !strings.Contains(printed, want.lastTID()) || !strings.Contains(printed, own.lastTID()) {
			h.fail("steps: recover does not offer both histories: %s", firstLine(printed))
		}
		if h.perhaps() {
			want, saver, saved = own, h.standby, h.db.beyond(own)
		}
		at = want.lastTID()
	}

	h.recoverInPlace(want, at)
	isSetAside := h.observeSetAside(h.master)
	h.work(false)
	if isSetAside {
		h.removeQuarantine()
	}
	h.requireSaved(saver, saved)
}

// revertAndFailOver promotes the standby, which has the lost commits.
func (h setback) revertAndFailOver() {
	_, since := h.revertMaster()
	f := failover{site: h.site}
	f.promote()
	f.resume()
	h.rejoinAndTakeOver(since)
}

// rejoinAndTakeOver makes a reverted master a standby, which must save the commits and blobs that only it has. Then it
// must be ready for a handover, and for the backups after it.
func (h setback) rejoinAndTakeOver(own []string) {
	h.mustRun(h.standby, "rejoin")
	isSetAside := h.observeSetAside(h.standby)
	if isSetAside { // the repository is a new one, like that of a new standby
		h.forgetCopy(h.standby + repository)
	}
	h.work(false)
	h.requireSaved(h.standby, own)

	h.pass(time.Minute) // the master learns that the standby has caught up
	h.isDisturbed = false
	h.mustRun(h.standby, "check")
	h.mustRun(h.master, "handover", "--dry-run")
	h.handover()
	h.commit(h.someBlobs()...)
	if code, printed := h.run(h.master, "backup"); code != 0 {
		h.fail("ready: %s has passed check and taken a handover, but cannot back up: %s", h.master, firstLine(printed))
	}
	h.observe()
	h.pass(time.Minute)
	if isSetAside {
		h.removeQuarantine()
	}
}

// removeQuarantine does what verify and the manual advise for the backups in the master's repository that are no part
// of the history. Their blobs must be a day old.
func (h setback) removeQuarantine() {
	where := h.master + repository
	for path := range h.files {
		if strings.HasPrefix(path, where) && strings.Contains(path, "quarantine") {
			h.remove(path)
		}
	}
	h.scan()

	h.isDisturbed = true
	h.pass(day + time.Hour)
	h.change("prune", "-r", h.path(where), "--orphans", "--keep-last", "-1")
}

// revertRole takes a host back to the time before the roles changed.
func (h setback) revertRole() {
	was := h.takeSnapshot(pick(h.history, h.master, h.standby))
	h.someWork()
	h.changeRolesAfter(h.someBlobs)
	h.someWork()
	h.revert(was)
	if was.host == h.standby { // two hosts count themselves the master
		h.rejoinAndTakeOver(h.goAstray(was).beyond(was.db))
		return
	}

	// Both are standbys.
	if h.perhaps() {
		h.master, h.standby = h.standby, h.master
	}
	h.failover()
}
