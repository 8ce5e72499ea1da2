// Package monitor reports the status and the health of a node.
//
// [ReadStatus] reads it from disk, for any node, and takes no lock. [Health] is the observer of a running watch: the
// watch notifies it, and load balancers and service managers ask it, over HTTP through [Health.Handler] or in memory.
//
// [Status.Check] is the pure function from those facts to the list of problems, which all views only show.
//
// It promises: Data.fs, the state and the source are never changed. A source that cannot be read is a condition, and
// never counts as "nobody else was promoted". Health answers from memory, even while the source or a disk hangs.
package monitor
