// Package catalog answers what can be recovered from a repository, and from which of several copies.
//
//	c, err := catalog.Read(ctx, src, catalog.Options{})
//	plan, err := c.Plan(ctx, catalog.Request{At: at}) // the increments to read, in their order
//
// It promises:
//
//   - Every command that asks gets the same newest chain, with the same journal. Files that a stale master may have
//     left without an entry are in no chain.
//   - If later transactions may exist but cannot be read, there is no newest recovery point: see Hidden.
//   - Its memory and its reads follow the chains that are needed. Old chains are abridged until Whole is asked.
//   - The hash of an increment is known only after its last byte, so a scan sees bytes that may prove to be damaged.
//     No result of such bytes leaves Fold. Only its results are evidence that a backup has something.
//
// [StaleIncrement] and [StaleJournal] find the files with transactions that a master committed after the boundary at
// which its successor was promoted. Such files are no part of the history, and may be the last copy of those commits.
package catalog
