// Package auditstate is this host's record of what was found good in each copy of a site. A finding says that
// something is bad, and its absence proves nothing.
//
// The records are in hints/ of the master's repository, and those of a standby beside its Data.fs. One that is lost or
// damaged means "never examined". Only Used outlives the repository.
package auditstate
