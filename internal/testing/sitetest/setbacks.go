package sitetest

import (
	"maps"
	"os"
	"slices"
	"strings"
	"time"
)

// setbacks are the events in which the newest commits are not where a command would look first: a host has gone back
// in time, or a copy has got ahead of the followed one.
var setbacks = []ordinary{
	{"a rollback is planned", func(h history) { setback{h}.planRollback() }},
	{"the master is lost after a rollback", func(h history) { setback{h}.loseMasterAfterRollback() }},
	{"a second directory is ahead in a failover", func(h history) { setback{h}.failOverToSecondDirectory() }},
	{"the bucket is ahead in a failover", func(h history) { setback{h}.failOverToBucket() }},
	{"the standby returns to a snapshot", func(h history) { setback{h}.revertStandby() }},
	{"the master returns to a snapshot and recovers", func(h history) { setback{h}.revertAndRecover() }},
	{"the master returns to a snapshot and is replaced", func(h history) { setback{h}.revertAndFailOver() }},
	{"a snapshot has the other role", func(h history) { setback{h}.revertRole() }},
}

type setback struct{ history }

func (h setback) perhaps() bool { return h.IntN(2) == 0 }

// someWork makes one or two commits, and perhaps packs.
func (h setback) someWork() {
	for range 1 + h.IntN(2) {
		h.work(h.IntN(3) == 0, h.someBlobs()...)
	}
}

// variantIn returns the state at the start of a recovered Data.fs that ends with the same transaction as want, or else
// want. A tid selects the state before a pack as well as the one after it.
func (m model) variantIn(data string, want database) database {
	for _, state := range m.states {
		if state.lastTID() == want.lastTID() && strings.HasPrefix(data, state.bytes()) {
			return state
		}
	}
	return want
}

// recoverInPlace requires the master to end with a state, and its dry run to say so. The commits that this undoes are
// retained like the revisions that a pack removes.
func (h setback) recoverInPlace(want database, at string) {
	args := []string{"recover", "--in-place", "--at", at}
	if code, printed := h.run(h.master, append(args, "--dry-run")...); code != 0 ||
		!strings.Contains(printed, want.lastTID()) {
		h.t.Errorf("newest: the dry run of recover exits with code %d, and must name %s", code, want.lastTID())
	}
	h.mustRun(h.master, args...)

	data := h.read(h.master + live + "Data.fs")
	db, err := h.variantIn(data, want).withEmptyEnd(data)
	if err != nil {
		h.fail("truth: the recovered Data.fs must have the state up to %s, but %v", want.lastTID(), err)
	}
	for p := range h.db.payloads() {
		h.retained[p] = time.Now().Add(keepWithin - day)
	}
	for p := range db.payloads() {
		h.retained[p] = forEver
	}
	h.db, h.states[endHash(db.bytes())] = db, db
}

// rollBack undoes some work that all copies have. Nobody runs rejoin. It returns the commits and blobs that the
// standby must not drop.
func (h setback) rollBack() (undone []string) {
	h.commitAndName()
	all := h.increments(h.master + repository)
	good, at := h.db, "name:"+h.names[all[len(all)-1].name]
	if h.someWork(); h.newestChain(directory) == all[len(all)-1].Content.Full && h.perhaps() {
		at = good.lastTID()
	}
	undone = h.db.beyond(good)
	if h.perhaps() {
		h.commit(h.someBlobs()...) // that no backup has
	}

	h.note("ROLLBACK to %s", good.lastTID())
	time.Sleep(time.Second)
	h.recoverInPlace(good, at)
	h.awaitsRollback = true
	h.observe()
	return undone
}

// requireSaved fails unless a host has each of the payloads in some file beside its Data.fs.
func (h setback) requireSaved(host string, payloads []string) {
	isBeside := func(path string) bool { return strings.HasPrefix(path, host+live) }
	for _, p := range payloads {
		if !slices.ContainsFunc(h.filesWith(p), isBeside) {
			h.fail("last copy: %s has dropped %s, which no pack has removed", host, p)
		}
	}
}

// planRollback must cause no alarm, and leave nothing to do for rejoin.
func (h setback) planRollback() {
	undone := h.rollBack()
	if h.perhaps() { // check runs before the standby has followed
		if code, printed := h.run(h.master, "check"); code != 0 {
			h.fail("silence: after a planned rollback, check reports %s", firstLine(printed))
		}
	}
	h.requireNoAlarm("a planned rollback")

	had := h.files
	h.mustRun(h.standby, "rejoin")
	if h.observe(); countNew(had, h.files, h.standby+live) > 0 {
		h.fail("steps: rejoin finds work after the standby has followed a rollback")
	}
	h.someWork()
	h.requireSaved(h.standby, undone)
	h.dropNames()
}

// loseMasterAfterRollback promotes a standby that may have seen nothing of the rollback, or of a pack after it.
func (h setback) loseMasterAfterRollback() {
	undone := h.rollBack()
	h.isDisturbed = true
	if h.perhaps() {
		h.note("the watch of the standby has stopped")
		h.down = h.standby
	}
	for range h.IntN(3) {
		h.work(h.perhaps(), h.someBlobs()...)
	}
	h.down = ""

	h.failover()
	h.requireSaved(h.master, undone)
	h.dropNames()
}

// getAhead lets the other targets get commits while the directory is down. It is back when the master is lost.
func (h setback) getAhead() {
	h.note("OUTAGE of %s", directory)
	h.isDisturbed = true
	mounted := h.path(directory)
	h.down = directory
	unmounted := h.path(directory)
	h.must(os.Rename(mounted, unmounted))
	h.someWork()

	h.note("%s is back", directory)
	h.down = ""
	h.must(os.Rename(unmounted, mounted))
}

// failOverToSecondDirectory gives the site one more target for a while, which the model does not read.
func (h setback) failOverToSecondDirectory() {
	h.shelved++
	second, err := os.MkdirTemp(h.root, "second")
	h.must(err)
	h.outgoing = second
	h.configure()
	h.work(false)

	h.getAhead()
	failover{h.site, h.db}.run()
	h.calm()

	h.change("retire", second, "--discard")
	h.outgoing = ""
	h.configure()
}

// failOverToBucket promotes with recovery.key, or without it. Then the commits in the bucket must be reported, and
// stay readable until the operator removes them.
func (h setback) failOverToBucket() {
	h.getAhead()
	if h.perhaps() {
		config := h.standby + ".yaml"
		h.write(config, strings.ReplaceAll(h.read(config), "writer.key", "recovery.key"))
		f := failover{h.site, h.db}
		f.promote()
		h.configure()
		f.resume()
		f.rejoin()
		return
	}

	f, left := failover{site: h.site}, h.db
	if printed := f.promote(); !strings.Contains(printed, h.nameOf(bucket)) {
		h.fail("newest: promote does not say that the bucket has later transactions")
	}
	f.resume()
	if code, _ := h.run(h.master, "check"); code == 0 {
		h.fail("truth: check is OK, but the promotion has left commits in the bucket")
	}
	f.rejoin()

	const out = keyHolder + live + "Data.fs"
	defer h.remove(keyHolder + live)
	h.must(os.MkdirAll(h.path(keyHolder+live), 0o755))
	h.mustRun(keyHolder, "recover", "-r", h.address(bucket, "recovery.key"), "--at", left.lastTID(), "--no-blobs",
		"-o", h.path(out))
	if data := h.read(out); data != h.variantIn(data, left).bytes() {
		h.fail("truth: recover --at does not return the state that the promotion has left behind")
	}
	h.change("retire", "abandoned-transactions", "--discard")

	h.handover() // the former master finds those commits in its repository
	h.removeQuarantine()
	policy := h.policy
	h.policy = nil // the operator's account may delete
	h.change("prune", "-r", h.address(bucket, "writer.key"), "--quarantine-age", "1d", "--keep-last", "-1")
	h.policy = policy
}

// hostSnapshot has all files of a host: Data.fs, its blobs and state, and the repository.
type hostSnapshot struct {
	host   string
	files  map[string]file
	claims map[string]claim
	db     database
}

func (h setback) takeSnapshot(host string) hostSnapshot {
	h.note("SNAPSHOT of %s", host)
	s := hostSnapshot{host, maps.Clone(h.files), maps.Clone(h.claims), h.db}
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
	h.isDisturbed = true
	h.scan()
}

// goAstray lets a host that has woken up as the master run its cron job, perhaps after a commit. No target may take
// that backup. It returns the state of this host.
func (h setback) goAstray(from hostSnapshot) (own database) {
	master, standby, db := h.master, h.standby, h.db
	h.db = from.db
	if from.host == standby {
		h.master, h.standby = standby, master
	}
	if h.perhaps() {
		h.commit(h.someBlobs()...)
	}
	own = h.db
	h.master, h.standby, h.db = master, standby, db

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
	h.changeRoles()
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
