// Package rollback tells a standby that its master goes back to an earlier state.
//
// A rollback reaches a copy as a full backup, which may take hours. Until then nothing in the log shows it. So the
// master first stores a [Notice] in each copy, and a standby asks [Pending]. [Arrived] finds the full backup itself,
// before watch has read it.
//
// A notice only makes a reader wait: no decision about the history depends on it. One that its writer could not
// withdraw lapses when the log goes on.
package rollback
