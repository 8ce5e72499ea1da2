// Package hints is what a host remembers of a local repository, in its directory hints/: a cache that saves the next
// run work ([Hint]), and records of runs for status, check and metrics ([Operation], [Verified]).
//
//	h := hints.Read(ctx, dir, "prune")
//	h.Pruned = map[string]time.Time{place: now}
//	err := hints.Write(ctx, dir, "prune", h)
//
// Promises:
//
//   - A hint may be lost at any time. Neither a recovery nor a standby needs one, and findings are not hints.
//   - Reading never fails: a hint that is missing, damaged or of another host is an empty one.
//   - A hint is replaced atomically.
//
// repozo ignores the directory, and ship does not send it.
package hints
