// Package hints is what a host remembers of a local repository, in its directory hints/. Each kind of file has a
// record type, a function that reads it, and a method Write:
//
//	own            Own           this host's backups
//	source         Shipped       the repository, as shipments have read it
//	target-<id>    Target        the shipments to one target
//	locks-<id>     Locking       the object locks of one target
//	bridge         Bridge        a target needs a full backup
//	taken-<id>     TakenName     a foreign file occupies a name in a target
//	live           Live          what the live backup has delivered
//	prune          Prune         the retention of each copy
//	verified       Verification  the progress of verifications
//
// A target that is a directory gets a [SourceNote]. An [Operation] records its runs for status, check and metrics.
//
//	h := hints.ReadPrune(ctx, repo)
//	h.Pruned[name] = now
//	err := h.Write(ctx, repo)
//
// Promises:
//
//   - Neither a recovery nor a standby needs a hint, and findings are not hints.
//   - Reading never fails: a hint that is missing, damaged or of another host is an empty one.
//   - A hint is replaced atomically.
//
// Much of a hint is a cache, whose loss costs the next run time or repeats a warning. The rest records the past, and
// its loss disables a check: [Own.CheckLost], for example, notices a lost log only by the hint. Other packages keep
// records in the same directory, such as the audit's warning that recovery points are gone. docs/format.md lists the
// files and what their loss costs.
//
// Each hint tracks the warnings that were given, so that each is given once: see [Header]. The stored map "told" has
// those, and the fields with the tag `json:"-"`. told.go converts them, and keeps the entries that it does not know.
//
// repozo ignores the directory, and ship does not send it.
package hints
