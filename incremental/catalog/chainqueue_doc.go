package catalog

// This file decides which chain a search through the past of a database reads next.
//
// The chains of all copies come in one order, the newest first: after a failover and back, those of two copies
// alternate. A pack keeps the transactions after its time, so chains overlap, and a search that needs each state only
// once skips most of them:
//
//	file that was read                  |=========|
//	skipped                          |=========|
//	skipped                       |=========|
//	read next                  |=========|
//	                        |=========|
//	                        ^ pack time ^ last transaction
//
// A chain is skipped only on this evidence:
//
//   - A file that was read has its last transaction, unpacked. So it has no transaction that a failover or a rollback
//     has abandoned.
//   - That file was packed to an earlier time, or an earlier chain of which the same is true was read successfully,
//     and was packed to no later time.
//
// A chain whose ends have no log entries, as those of repozo, is always read. The package reads no repository.
