// Package fault gives every refusal and failure of zodbrepl the same shape: the failure, a sentence about the data
// that is unchanged, the next step, and the kind that decides the exit code.
//
// # Identities
//
// Errors and log records have an [Identity], by which a problem that lasts is reported once.
//
// An identity is a kind and a subject, and both come from values. The kind is the function that made the error or
// logged the record, the kind of fault, and the errno or type of each cause. The subject is the paths, URLs and hosts
// that the problem is about. Numbers, times, tids, local ports and the names of increments and entries never count:
// they vary while the problem stays the same.
//
// A function counts by its bare name, without package or receiver. Moving it keeps the identity. After it is renamed,
// even from lower to upper case, an open problem is reported once more.
//
// Values do not separate everything: one function may find two problems with one file, and fmt.Errorf keeps only
// text. So an identity also has a variant, a digest of the wording. It separates two problems only if the same build
// of the program met both. Rewording a message makes another build, and therefore changes no behaviour.
//
// Code that makes an error or logs a warning need not compute an identity. It passes paths and backends to [New] as
// arguments, and logs the error itself under "err", not its text. Code that must not repeat itself keeps a [Tracker],
// in memory or in a stored record, and gives it each outcome, success too:
//
//	if w.reported.IsNew("status", fault.IdentityOf(err)) {
//		log.Warn("cannot write the status", "target", target, "err", err)
//	}
//
// Never compare the texts of two errors: compare their identities with ==, or use [Identity.Same] for a stored one.
package fault
