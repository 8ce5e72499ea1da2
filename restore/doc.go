// Package restore recovers a Data.fs from a repository of increments ([Recover]), as of any backed-up transaction
// ([catalog.Moment]). Package standby follows a repository continuously and promotes the result.
//
// It promises:
//
//   - Every increment is verified before the output gets its name. A recovery to standard output cannot promise this:
//     an error reports that the bytes already written are incomplete.
//   - On an error before the output is replaced, the old output is unchanged. An earlier recovery is extended only
//     when it is a verified prefix of the result; a failed extension is truncated to the previous size.
//   - The output ends on a transaction boundary.
//   - ZODB's lock of the output is held during the recovery. The output is refused when a server holds the lock, when
//     it is a standby, and when it lies in the repository.
//
// The state that a crash leaves at each crash point is documented at recovery.file in output.go.
package restore
