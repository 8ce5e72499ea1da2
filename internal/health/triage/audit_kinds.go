package triage

import "zodbrepl/internal/fault"

// Unexamined is the kind of an examination of a copy that has failed or is overdue. The command repeats it.
func Unexamined(again fault.Command) Kind {
	return kind(Warning, fault.Stepf("run %s, and correct any error that it reports", again))
}

// RepeatedDamage is the kind of a copy that was healed several times. record is the file that lists the healings.
func RepeatedDamage(record string) Kind {
	return kind(Warning, fault.Stepf("find the cause, such as a failing disk, a cleanup job or a lifecycle rule; "+
		"then clear this warning: rm %s", fault.Quote(record)))
}

// Emptied is the kind of a target that a backup has found empty. record is as for RepeatedDamage.
func Emptied(record string) Kind {
	return kind(Warning, fault.Stepf("mount its file system, or find out what has emptied it; then clear this "+
		"warning: rm %s\nthen restore the older backups that it is known to have had: %s",
		fault.Quote(record), fault.Run("ship")))
}

// EmptiedRepository is Emptied for the master's repository. No record says which chains it had, and a target may
// have more than it has room for, so a person decides.
func EmptiedRepository(record string) Kind {
	return kind(Warning, fault.Stepf("find the cause, such as a missing mount or a cleanup job; to go on without "+
		"the earlier backups in the repository: rm %s\n"+
		"if a target has them, you can copy them back: see \"The repository is lost\" in the manual",
		fault.Quote(record)))
}

// Unlocked is the kind of a file whose object lock, as read from the bucket, is missing or about to end.
var Unlocked = kind(Warning, fault.Text("give the master's shipments the same lock=, and check that they run\n"+
	"if they have it, remove hints/locks-* from the master's repository: the next shipment then locks all files"))
