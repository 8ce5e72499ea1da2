package history

import "strings"

// A pack copies damage into the new file, and only a full backup of that file can save the transactions after it. Its
// entry must say so wherever it is shipped, and earlier releases must still read it. So its reason begins with these
// words, and the name of a full backup between them.
const (
	damagedBefore = "contains damage that chain "
	damagedAfter  = " does not have; "
)

// MarkDamaged records in the reason of a full backup that it has damaged records. The chains from good on have the
// good ones. The begin of the log stands for all earlier chains, also those of repozo.
func (d *Data) MarkDamaged(good Name) {
	d.Reason = damagedBefore + good.String() + damagedAfter + d.Reason
}

// GoodChain returns the name that MarkDamaged has recorded.
func (d *Data) GoodChain() (good Name, isDamaged bool) {
	rest, ok := strings.CutPrefix(d.Reason, damagedBefore)
	name, _, _ := strings.Cut(rest, damagedAfter)
	good, err := ParseName(name)
	return good, ok && err == nil
}
