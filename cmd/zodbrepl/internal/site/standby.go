package site

import "zodbrepl/incremental/backend"

// AsMaster returns the configured repository that a standby will back up into when it is the master; "" if it has
// none, or if the command is about another Data.fs.
func (d Database) AsMaster() backend.Dir {
	if d.Configured.Data == "" || !IsSamePath(d.Configured.Data, d.Data) {
		return ""
	}
	return backend.Dir(d.Configured.Repository.Local())
}
