package sitetest

import (
	"cmp"
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"
	"time"
)

// absences are the ordinary events in which a copy misses backups. Each leaves it two calm days to catch up.
var absences = []ordinary{
	{"the directory is down for any time", func(h history) { h.missBackups(directory, 0) }},
	{"the bucket is down for any time", func(h history) { h.missBackups(bucket, 0) }},
	{"the master changes while the bucket is down", func(h history) { h.missBackups(bucket, 1+h.IntN(2)) }},
	{"a target with a longer policy is down", history.missBackupsInVault},
	{"two disks take turns", func(h history) { h.rotateDisks(false) }},
	{"the master changes while a disk is away", func(h history) { h.rotateDisks(true) }},
	{"the repository is lost", history.loseRepository},
	{"only the bucket has what a target has missed", history.missSealedChain},
	{"space is freed while the directory is down", history.freeSpaceInOutage},
	{"the file of a name is lost before a prune", history.loseName},
}

// outageLengths lie on both sides of the 32 days after which a target is forgotten, and of keepWithin.
var outageLengths = []time.Duration{6 * time.Hour, 3 * day, 35 * day, 60 * day, 150 * day}

// someBlobs is randomBlobs without the object 2. In a real database too, several packs leave some transaction in
// place; a standby that has missed them needs one to recognise its database.
func (h history) someBlobs() []uint64 { return pick(h, nil, []uint64{1}, []uint64{3}, []uint64{1, 3}) }

// missBackups takes a target away for three packs. One chain gets a name; it may be the one of which the target has
// the beginning. After each of the first packs, the hosts may change roles.
func (h history) missBackups(where string, roleChanges int) {
	const packs = 3
	length, named := pick(h, outageLengths...), h.IntN(packs)
	h.note("the outage will last %s", length)
	h.outage(where, func() {
		for i := range packs {
			if i == named {
				h.commitAndName()
			}
			h.work(true, h.someBlobs()...)
			if i < roleChanges {
				h.changeRoles()
			}
			h.pass(length / packs)
		}
		h.work(false)
	})
	h.calm()
	h.dropNames()
}

// missBackupsInVault takes away the target that retains most, so the other copies must hold chains for it. A site of
// five weeks has pruned nothing, and can still be given such a target.
func (h history) missBackupsInVault() {
	where := cmp.Or(h.longer, pick(h, directory, bucket))
	if h.isDirected {
		h.longer = where
		h.configure()
	}
	if where == bucket {
		h.missBackups(bucket, 1)
	} else { // the standby follows the directory, and cannot take over
		h.missBackups(directory, 0)
	}
}

// rotateDisks lets two disks take turns at the path of the directory. One is away for a week, the other until the
// first backups that it has missed are pruned. Each misses a whole chain with a name.
func (h history) rotateDisks(changesRoles bool) {
	away, longTurn := h.unmount(directory), h.IntN(2)
	for turn := range 2 {
		h.work(true)
		h.commitAndName()
		if turn == longTurn {
			h.expireAll()
		}
		h.pass(7 * day)
		for _, n := range h.harmed(directory) {
			h.fail("alarms: the log of a disk names %s, which it has never received", n.path())
		}
		if changesRoles && turn == 0 {
			h.changeRoles()
		}
		h.work(true)

		away = h.mount(directory, away)
		h.pass(time.Minute)
		h.calm()
	}
	h.dropNames()
}

// loseRepository replaces the master's repository by an empty directory. The targets have its chains.
func (h history) loseRepository() {
	where := h.master + repository
	h.commitAndName()
	h.beginChain()

	h.must(os.RemoveAll(h.unmount(where).shelf))
	h.noteHarm(where)
	h.missed[undone(h.master, "verify")] = "has not been verified yet"
	h.work(false)
	h.calm()
	h.dropNames()
}

// missSealedChain lets the operator free space in the repository while the directory is down, and before that target
// has got a chain. The master's key cannot read the chain in the bucket.
func (h history) missSealedChain() {
	h.outage(directory, func() {
		h.work(true, h.someBlobs()...)
		h.commit()
		h.run(h.master, "backup", "--full") // the shipment to the directory fails
		h.observe()
		h.pruneToNewest(h.master+repository, "--ignore-standbys", "--ignore-damage")
	})
}

// freeSpaceInOutage prunes the repository while the directory is down. That target has every chain, and holds none.
func (h history) freeSpaceInOutage() {
	h.beginChain()
	h.change("backup", "--full") // a patch would keep its bases
	h.pass(time.Minute)
	h.outage(directory, func() { h.pruneToNewest(h.master + repository) })
	h.calm()
}

// loseName removes the file of a name from one copy, when only that name keeps its chain. A prune comes before the
// next audit.
func (h history) loseName() {
	h.commitAndName()
	h.beginChain()
	h.change("backup", "--full") // a patch would keep its bases
	h.pass(time.Minute)
	h.expireAll()

	where := pick(h, h.master+repository, directory)
	h.note("LOST: the names of %s", where)
	for path := range h.files {
		if strings.HasPrefix(path, where+"names/") && !strings.HasSuffix(path, ".dropped") {
			h.remove(path)
		}
	}
	h.scan()
	h.change("prune", "-r", h.address(where, ""), "--keep-within", fmt.Sprintf("%dd", h.keeps(where)/day))
	h.failForGaps("after a prune", slices.DeleteFunc(h.gaps(), func(g gap) bool {
		return g.where != where || h.names[g.point.name] == ""
	}))
	h.calm()
	h.dropNames()
}

// commitAndName makes a backup with a name. A target may be down, so the exit code does not count.
func (h history) commitAndName() {
	h.commit(h.someBlobs()...)
	time.Sleep(time.Second)
	name, had := fmt.Sprint("point-", len(h.points)), h.files
	h.run(h.master, "backup", "--name", name)
	h.observe()
	if countNew(had, h.files, h.master+repository+"names/") == 0 {
		h.fail("steps: backup --name has stored no name")
	}

	all := h.increments(h.master + repository)
	h.names[all[len(all)-1].name] = name
	h.pass(time.Minute)
}

// dropNames lets the chains with names expire.
func (h history) dropNames() {
	for _, point := range slices.Sorted(maps.Keys(h.names)) {
		name := h.names[point]
		delete(h.names, point)
		h.change("prune", "--drop-name", name)
	}
	h.pass(time.Minute)
}
