// Package restoretest has the helpers of the tests of restore and its rooms. The product does not import it.
//
//   - Pair is a master, its repository, a directory that it is shipped to, and a standby. Most tests begin with
//     Following. Failover is a pair after a promotion, Split two nodes that were promoted to the same epoch.
//   - Carry ships, by the judge. Pair.EntryOf, DataFileOf, Unship and ChangeEntry are for damage to what is shipped.
//   - Vault is one database with its repository, to recover from.
//   - Child is a second process that kills itself at a point of a crash; Pair.CrashAt is its cheap stand-in.
//   - Simulate runs a test in simulated time, for a watch that stays and for timeouts.
//   - Sample thins out a matrix of cases under -short.
//   - The functions Require... hold what is on disk to a promise.
//
// A test of a promotion:
//
//	p := restoretest.Following(t)
//	p.Step(2) // two transactions, a backup, shipped
//	res, err := p.Promote()
//	require.NoError(t, err)
//	require.Equal(t, 1, res.Applied)
//
// A helper fails its test when it cannot do its work, so only errors that a test may be about are returned.
package restoretest
