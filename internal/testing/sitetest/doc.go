// Package sitetest runs the commands of zodbrepl on a simulated site, harms its files, and verifies the promises.
//
// The site has two hosts, a directory target that the standby follows, and an encrypted and locked bucket for which
// the hosts have writer.key. The master runs the packaged cron file; the standby runs watch --once and verify.
//
//	sitetest.Product{Run: run, SimulateDisk: simulate, Cron: cron, Formats: page}.History(t, seed)
//
// A failure begins with the promise that is broken:
//
//	truth      after the promised time, check is OK only if every copy recovers exactly what it claims
//	silence    without harm, check is OK and the scheduled commands print nothing
//	last copy  no command destroys the last copy of a retained commit or blob, or replaces a good file
//	newest     promote and recover --in-place end as their dry run says; promote, with the newest readable commit
//	ready      a standby that passes check and takes a handover can back up
//	steps      typing the first suggested step, repeatedly, reaches OK if the data exists somewhere
//	reserve    healing, older chains and drills leave min-free, the next full backup and, beside Data.fs, a pack
//	alarms     after two calm days, each problem of check has a cause, and each expired chain is gone or has a hold
//	no gaps    after two calm days, each copy has each point that its policy retains, from its first chain on
//	traffic    a day's downloads stay within docs/format-bucket.md's budget, and no old blob list is among them
//	healing    a repository or target gets a file back without a person, if the master can read another copy of it
//	patches    only a target that has opted in has any; it keeps and locks their bases, and gets a whole file in time
//	formats    every file of a host or a copy has a row in docs/format.md
//
// The package imports nothing of the product. It writes Data.fs and reads the copies by docs/format.md.
package sitetest
