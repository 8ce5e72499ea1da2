// Package placement decides which chains each copy of a site should have.
//
// [Decide] is pure. It judges one copy by its policy and its marks, against all that any copy knows of each chain:
//
//	for _, v := range placement.Decide(placement.Of(repo, past, policy), known) {
//		if v.IsMissed() { ... }
//	}
//
// The audit sends the chains that a copy misses, and a prune of another copy holds them until then. ship --all sends
// those that are offered, and status counts them. retire protects those that any policy retains. A prune keeps the
// beginning of a retained chain, and gives up the entries of [Forgone].
//
// Promises:
//
//   - From its first chain on, a copy misses each chain that its policy retains, unless a prune has given it up there.
//   - A chain is judged by the recovery points and names of all copies, and not by the part that one of them has.
//   - A chain has expired only if that is so whenever its unlisted deltas were made.
package placement
