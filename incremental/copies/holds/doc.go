// Package holds decides which expired chains of a repository or target must stay, and why.
//
// [Compute] is pure. Retention gathers its facts, obeys its result, and stores that as a [Record] in the pruned copy.
// status, check, the metrics and the page show the record.
//
//	kind     holds                                                  ends when
//	damage   the chains that began up to a day after it was found   it is repaired or given up
//	copy     the chains that have the files which a copy has lost   that copy is whole, or is no longer in use
//	lag      the chains that a standby or target has yet to get     it has them
//	reader   the chain that is being read                           the lease ends
//	stale    the chain of transactions that a promotion has left    they are removed
//
// A hold also keeps the bases of its chains. Only a lag holds more chains as time passes. The retention policy and
// named recovery points are no holds: they decide what has expired.
package holds
