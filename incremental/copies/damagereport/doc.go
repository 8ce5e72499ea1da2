// Package damagereport determines whether a database has known damage, so that an old backup may be the last one in
// which an object or a blob is whole. Retention asks before it removes anything.
//
// [Site.Find] reads the findings on this host and the damage reports in the repository. A report stands for damage
// that is recorded elsewhere: [Standby.Report] stores one for a standby, and [Collect] for a target. [Forward] and
// [Elsewhere.Forward] pass the damage that the master knows of to a target. After a failover, [Inherit] makes that
// a finding of the new master.
//
// A record that cannot be read is an error, and never counts as "no damage".
package damagereport
