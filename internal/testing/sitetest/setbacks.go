package sitetest

import (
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

// failOverToBucket meets the refusal of promote, and then promotes with recovery.key, or without it. Then the commits
// in the bucket must be reported, and stay readable until the operator removes them.
func (h setback) failOverToBucket() {
	h.getAhead()
	if code, _ := h.run(h.standby, "promote"); code != 3 {
		h.fail("newest: promote exits with code %d, although it cannot decrypt the newest commits", code)
	}
	if h.perhaps() {
		f := failover{h.site, h.db}
		f.promote("--key", h.path("keys/recovery.key"))
		f.resume()
		f.rejoin()
		return
	}

	f, left := failover{site: h.site}, h.db
	if printed := f.promote("--outage-limit", "1s"); !strings.Contains(printed, h.nameOf(bucket)) {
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
