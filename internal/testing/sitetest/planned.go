package sitetest

import (
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"
)

// plannedChanges follow docs/planned-changes.md. They are no harm, so the jobs stay silent and check stays OK. The
// rotation of disks is among the absences.
var plannedChanges = []ordinary{
	{"a target is removed and another is added", history.removeAndAddTarget},
	{"a working target is replaced", history.replaceWorkingTarget},
	{"the server moves with its repository", func(h history) { h.moveServer(true) }},
	{"the server moves without its repository", func(h history) { h.moveServer(false) }},
	{"the standby is retired", history.retireStandby},
	{"space is freed now", history.freeSpace},
	{"confidential content is removed", func(h history) { h.removeConfidential(false) }},
	{"confidential content is removed while a disk is away", func(h history) { h.removeConfidential(true) }},
}

// plan is the state of a planned change that is under way.
type plan struct {
	retired   string // the bucket or the standby, while the site has none
	outgoing  string // the configured line of a target that is being replaced
	shortened string // the copy that the operator prunes to its newest chain
}

// change runs a command of a planned change on the master.
func (s *site) change(args ...string) {
	s.mustRun(s.master, args...)
	s.observe()
}

// requireNoAlarm fails if a planned change has left a problem after the next backup.
func (s *site) requireNoAlarm(change string) {
	s.pass(time.Minute)
	if problems := s.problems(); problems != nil {
		s.fail("silence: after %s, check reports %s", change, problems[0])
	}
}

// readableHistory returns the increments that the master can read.
func (s *site) readableHistory() []claim {
	return append(s.increments(s.master+repository), s.increments(directory)...)
}

// missingIn returns the increments that none of the copies has.
func (s *site) missingIn(increments []claim, copies ...string) []claim {
	return slices.DeleteFunc(slices.Clone(increments), func(c claim) bool {
		return slices.ContainsFunc(copies, func(where string) bool {
			there, ok := s.claims[where+c.name]
			return ok && !there.isOver && there.Content != nil
		})
	})
}

// shipHistory fills a new target, which must get each of the increments that its policy retains.
func (s *site) shipHistory(where string, increments []claim) {
	s.change("ship", "--all")
	for _, c := range s.missingIn(increments, where) {
		if db := s.states[c.Content.EndHash]; db[len(db)-1].tid > tidAt(time.Now().Add(-s.keeps(where))) {
			s.fail("last copy: ship --all has not given %s the retained %s", where, c.where+c.name)
		}
	}
	for _, n := range s.harmed(where) {
		s.fail("truth: after ship --all, %s is %s", n.path(), s.harmOf(n))
	}
}

// retireTarget retires a target that had some increments. That must need --discard if the remaining copies are missing
// one that a policy retains, and must not if they are missing none.
func (s *site) retireTarget(address string, had []claim) {
	args := []string{"retire", address}
	if only := s.missingIn(had, s.stores()...); len(only) > 0 {
		code, _ := s.run(s.master, args...)
		for _, c := range only {
			if why := s.whyRetained(s.keeps(c.where), c, had[len(had)-1]); why != "" && code != 3 {
				s.fail("last copy: retire exits with code %d, but no other copy has %s, which %s", code, c.name, why)
			}
		}
		if code == 0 {
			s.observe()
			return
		}
		args = append(args, "--discard")
	}
	s.change(args...)
}

// removeAndAddTarget lets chains expire without the bucket, and then configures an empty one.
func (h history) removeAndAddTarget() {
	h.beginChain()
	h.retired = bucket
	h.retireTarget(h.nameOf(bucket), h.increments(bucket))
	for _, n := range h.harmed(bucket) {
		h.fail("last copy: after retire, %s is %s", n.path(), h.harmOf(n))
	}
	h.configure()
	h.destroyBucket()
	h.requireNoAlarm("the removal of a target")
	h.work(true)
	h.expireAll()
	h.calm()

	h.beginChain()
	h.retired = ""
	h.configure()
	if h.IntN(2) == 0 { // cron is faster than the operator
		h.work(false)
	}
	h.shipHistory(bucket, h.readableHistory())
	h.requireNoAlarm("the addition of a target")
	h.work(true)
}

func (s *site) destroyBucket() {
	for path := range s.files {
		if strings.HasPrefix(path, bucket) {
			s.remove(path)
		}
	}
	maps.DeleteFunc(s.claims, func(_ string, c claim) bool { return c.where == bucket })
	delete(s.patched, bucket)
	s.forgetCopy(bucket)
	s.scan()
}

// replaceWorkingTarget moves the history of the directory to a new one. The repository may have only its newest chain.
func (h history) replaceWorkingTarget() {
	h.beginChain()
	if h.IntN(2) == 0 {
		h.pruneToNewest(h.master + repository)
	}
	old, had, readable := h.path(directory), h.increments(directory), h.readableHistory()
	h.outgoing = h.target(directory)
	h.replaceDirectory()
	if h.IntN(2) == 0 { // cron is faster than the operator
		h.work(false)
	}
	h.shipHistory(directory, readable)

	h.retireTarget(old, had)
	h.outgoing = ""
	h.configure()
	h.must(os.RemoveAll(old))
	h.requireNoAlarm("the replacement of a target")
	h.work(true)
	h.expireAll()
}

// newHost returns the name of a host that has only empty directories.
func (s *site) newHost() string {
	s.shelved++
	host := fmt.Sprint("bms", 2+s.shelved) // observe needs a name that sorts before the targets
	s.makeDirectories(host)
	s.connect(host + "/")
	return host
}

// moveServer copies the master to another host name and path. The old server's cron runs once more.
func (h history) moveServer(withRepository bool) {
	h.beginChain()
	old := h.master
	h.master = h.newHost()
	h.note("MOVE from %s to %s", old, h.master)
	h.copyFiles(old+live, h.master+live)
	if withRepository {
		h.copyFiles(old+repository, h.master+repository)
	}
	h.configure()
	h.scan()

	if code, printed := h.run(h.master, "backup"); code != 3 || !strings.Contains(printed, "backup --adopt") {
		h.fail("steps: the first backup after a move does not name --adopt: %s", firstLine(printed))
	}
	h.scheduled(h.master, "backup", "--adopt")
	h.observe()
	if code, _ := h.run(old, "backup"); code == 0 {
		h.fail("truth: the old server still backs up")
	}
	h.requireNoAlarm("a move")
	h.work(true)
	h.expireAll()
}

// copyFiles copies a directory of a host as rsync -a does. Its claims move to the copy.
func (s *site) copyFiles(from, to string) {
	for path, f := range maps.Clone(s.files) {
		if name, ok := strings.CutPrefix(path, from); ok {
			s.put(to+name, f)
		}
	}
	for path, c := range maps.Clone(s.claims) {
		if c.where == from {
			delete(s.claims, path)
			c.where = to
			s.claims[to+c.name] = c
		}
	}
	s.harmedAt[to] = s.harmedAt[from]
}

// retireStandby lets chains expire that the standby has not applied, and then sets up another standby.
func (h history) retireStandby() {
	h.retired = h.standby
	if h.IntN(2) == 0 { // it has been off for a while
		h.isDisturbed = true
		h.work(true)
		h.pass(2 * day)
		h.isDisturbed = false
	}
	h.change("retire", h.standby)
	h.requireNoAlarm("the retirement of the standby")
	h.work(true)
	h.expireAll()
	h.calm()

	h.standby, h.retired = h.newHost(), ""
	h.configure()
	h.scan()
	h.requireNoAlarm("the addition of a standby")
}

// pruneToNewest gives up the older chains of a copy. The revisions that only they have need not survive.
func (s *site) pruneToNewest(where string, options ...string) {
	for p, until := range s.retained {
		if until != forEver && s.isOnlyIn(where, p) {
			delete(s.retained, p)
		}
	}

	policy := s.policy
	s.shortened, s.policy = where, nil // the operator's account may delete
	s.givenUp[where] = s.newestChain(where).path()
	s.change(append([]string{"prune", "-r", s.address(where, "writer.key"), "--keep-last", "1"}, options...)...)
	s.shortened, s.policy = "", policy
	s.requireOnlyNewest(where)
}

func (s *site) isOnlyIn(where, payload string) bool {
	isElsewhere := func(path string) bool { return !strings.HasPrefix(path, where) }
	return !slices.ContainsFunc(s.filesWith(payload), isElsewhere)
}

func (s *site) filesWith(payload string) (paths []string) {
	for path, f := range s.files {
		if slices.Contains(f.payloads, payload) {
			paths = append(paths, path)
		}
	}
	slices.Sort(paths)
	return paths
}

// requireOnlyNewest fails if a copy has the data of a chain that its newest one does not need.
func (s *site) requireOnlyNewest(where string) {
	all := s.increments(where)
	stack, _ := s.stack(all[len(all)-1])
	for _, c := range s.claims {
		isOlder := c.where == where && c.Content != nil && c.name < stack[0].Content.Full.path()
		if isOlder && s.files[where+c.Content.File].decoded != nil {
			s.fail("alarms: %s has %s, although it was pruned to its newest chain", where, c.Content.File)
		}
	}
}

// freeSpace prunes a copy with a shorter policy, once. Neither an audit nor ship --all may bring the chains back.
func (h history) freeSpace() {
	h.beginChain()
	h.change("backup", "--full") // a patch would keep its bases
	h.pass(time.Minute)
	where := pick(h, h.master+repository, directory)
	h.pruneToNewest(where)
	h.requireNoAlarm("a prune with a shorter policy")

	h.work(false)
	h.change("ship", "--all")
	h.calm()
	h.requireOnlyNewest(where)
}

// removeConfidential replaces a revision and a blob, and removes them from both hosts and from each copy. The site
// does not see the locked versions that stay in the bucket.
// A disk that is away meanwhile must not spread the content on its return.
func (h history) removeConfidential(isDiskAway bool) {
	h.work(false, 1)
	tid := h.db[len(h.db)-1].tid
	h.pass(day)
	const onlyAway = "only the disk that is away has a chain"
	var away medium
	if isDiskAway {
		had := h.increments(directory)
		away = h.unmount(directory)
		h.work(false)
		if len(h.missingIn(had, h.stores()...)) > 0 { // both disks seem to be one file system
			h.missed[onlyAway] = h.nameOf(directory) + ".*lost backups of the chain"
		}
		h.calmDown()
	}

	h.work(true, 1)
	h.remove(h.master + live + "Data.fs.old")
	h.scan()
	h.change("backup", "--full")
	h.pass(time.Minute)
	maps.DeleteFunc(h.retained, func(_ string, until time.Time) bool { return until != forEver }) // given up
	for _, where := range h.stores() {
		h.pruneToNewest(where)
	}
	h.removeDiverged(h.master)
	h.removeDiverged(h.standby)
	h.scan()
	if h.missed[onlyAway] == "" {
		h.requireNoAlarm("the removal of content")
	}

	if isDiskAway {
		delete(h.missed, onlyAway)
		h.mount(directory, away)
		h.pass(time.Minute)
		h.calm()
		h.pruneToNewest(directory)
	}
	h.calm() // the standby keeps a packed blob for a day
	if left := append(h.filesWith(payload(0, tid)), h.filesWith(payload(1, tid))...); left != nil {
		h.fail("steps: the confidential content is still in %s", left)
	}
}

// removeDiverged removes what rejoin has saved on a host. While a saved file is damaged, watch moves each packed blob
// to it.
func (s *site) removeDiverged(host string) {
	saved, err := filepath.Glob(s.path(host + live + "Data.fs.diverged-*"))
	s.must(err)
	for _, path := range saved {
		s.remove(host + live + filepath.Base(path))
	}
}
