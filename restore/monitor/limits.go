package monitor

import (
	"zodbrepl/internal/dirlimit"
	"zodbrepl/internal/fault"
)

// checkLength warns of a history long before it is too long to be listed over a connection.
func (v *Verdict) checkLength(c Copy) {
	if c.names >= dirlimit.Many {
		v.advise(Warning, fault.Stepf("retain fewer recovery points: give the --keep options to %s",
			fault.Run("prune", "-r", c.Where, "--cut-chains")),
			"%s has %d files: a recovery needs much memory, and over SFTP or from a bucket it fails at %d",
			c.Where, c.names, dirlimit.MaxRemote)
	}
}
