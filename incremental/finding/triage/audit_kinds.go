package triage

import "zodbrepl/internal/fault"

// Unexamined is the kind of an examination of a copy that has failed or is overdue. The command repeats it.
func Unexamined(again fault.Command) Kind {
	return kind(Warning, fault.Stepf("run %s, and correct any error that it reports", again))
}

// RepeatedDamage is the kind of a copy that was healed several times, or has lost a chain.
var RepeatedDamage = kind(Warning, fault.Text("find the cause, such as a failing disk, a cleanup job or a lifecycle "+
	"rule; this warning ends within 30 days"))

// Unmounted is the kind of a copy whose backups go to the disk below its mount point.
func Unmounted(point, where string) Kind {
	return kind(Warning, fault.Stepf("mount %s; the next backup then ends this warning\n"+
		"if the backups are to stay on the disk below, keep the configuration, and give up the former disk: %s",
		fault.Quote(point), fault.Run("retire", where, "--discard")))
}

// Emptied is the kind of a target that a backup has found empty.
func Emptied(mayBeUnmounted bool) Kind {
	end := fault.Text("the next daily audit ends this warning if the target is complete")
	if mayBeUnmounted {
		end = fault.Text("if it is not mounted, move the files out of the mount point first, or a later outage goes " +
			"unnoticed\nthis warning ends when the former disk is back, or after 30 days")
	}
	return kind(Warning, fault.Stepf("check its mount, or find out what has emptied it\n%s", end))
}

// EmptiedRepository is Emptied for the master's repository, whose records have gone with it.
var EmptiedRepository = kind(Warning, fault.Text("find the cause, such as a missing mount or a cleanup job\n"+
	"this warning ends when the audit has restored the earlier backups from a target, or within 30 days"))

// Unlocked is the kind of a file whose object lock, as read from the bucket, is missing or about to end.
var Unlocked = kind(Warning, fault.Text("give the master's shipments the same lock=, and check that they run\n"+
	"if they have it, this warning ends when the daily audit finds the file, or when they next extend the locks"))

// Gap is the kind of a copy that is missing retained chains which the audit has not sent.
func Gap(where string, needsKey, needsSpace bool) Kind {
	ship := fault.Run("ship", "--all")
	switch {
	case needsKey:
		return kind(Warning, fault.Stepf("an encrypted target must be read for that: %s",
			ship.With("--key", "RECOVERY.KEY")))
	case needsSpace:
		return kind(Warning, fault.Stepf("free disk space; the next daily audit then sends them%s",
			fault.OrPrune(where)))
	}
	return kind(Warning, fault.Stepf("run %s, and correct any error that it reports", ship))
}
