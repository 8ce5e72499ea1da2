package sitetest

import "time"

// idlePacks are packs after a setback, before anybody has committed. The last empty transaction then has the only
// record of the root.
var idlePacks = []ordinary{
	{"an idle site is packed after a failover", func(h history) { setback{h}.packAfterFailover() }},
	{"an idle site is packed after a rollback", func(h history) { setback{h}.packAfterRollback() }},
}

func (h setback) packAfterFailover() {
	h.someWork()
	h.isDisturbed = true
	f := failover{site: h.site}
	f.promote()
	time.Sleep(time.Minute)
	if h.perhaps() {
		h.scheduled(h.master, "backup")
	}

	h.pack()
	h.scheduled(h.master, "backup")
	f.rejoin()
	h.requireNoAlarm("a pack after a failover")
	h.someWork()
}

func (h setback) packAfterRollback() {
	undone := h.rollBack()
	if h.perhaps() {
		h.pass(time.Minute) // the standby follows the rollback first
	}

	h.pack()
	h.requireNoAlarm("a pack after a rollback")
	h.someWork()
	h.requireSaved(h.standby, undone)
	h.dropNames()
}
