// Package hints is what a host remembers of a local repository, in its directory hints/: what one run leaves for the
// next ([Hint]), and records of runs for status, check and metrics ([Operation], [Verified]).
//
//	h := hints.Read(ctx, dir, "prune")
//	h.Pruned = map[string]time.Time{place: now}
//	err := hints.Write(ctx, dir, "prune", h)
//
// Promises:
//
//   - Neither a recovery nor a standby needs a hint, and findings are not hints.
//   - Reading never fails: a hint that is missing, damaged or of another host is an empty one.
//   - A hint is replaced atomically.
//
// Much of a hint is a cache, whose loss costs the next run time or repeats a warning. The rest records the past, and
// its loss disables a check: [CheckLost], for example, notices a lost log only by the hint. Other packages keep
// records in the same directory, such as the audit's warning that recovery points are gone. docs/format.md lists the
// files and what their loss costs.
//
// The map Told of a hint holds the warnings that were given, and facts that decide what a later run does. Each fact
// has accessors, such as [SetWantsPatches]. Its key is stored data, and must differ from the topic of every warning. A
// setter replaces the map, so an earlier copy of the hint can be compared with the new one.
//
// repozo ignores the directory, and ship does not send it.
package hints
