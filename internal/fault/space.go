package fault

import (
	"errors"
	"syscall"
)

// PutOff is a kind of the error for older backups that a copy has lost, that another copy has, and that are not
// restored yet for lack of space. It is only a warning.
var PutOff = errors.New("put off")

// KeptCount is the placeholder in the prune of FreeSpace. The command line replaces it by the number that frees space.
const KeptCount = "COUNT"

// FreeSpace returns the next step for a repository or a target whose disk is full.
func FreeSpace(where any) Step {
	return Stepf("free some space on the disk of %s%s", where, OrPrune(where))
}

// OrPrune returns the alternative of a step that removes the oldest backups of a copy.
func OrPrune(where any) Step {
	return Stepf("\nor remove the oldest backups (--dry-run shows which), and retain fewer from now on: %s",
		Run("prune", "-r", where, "--keep-last", KeptCount))
}

// Frees returns the copy of the command of OrPrune, and "" for any other command.
func (c Command) Frees() string {
	if args := c.Args(); c.Name == "prune" && len(args) == 4 && args[3] == KeptCount {
		return args[1]
	}
	return c.Freed
}

// MayBeFull reports whether an error may come from a full disk or quota. An SFTP server gives no reason for a failure,
// so there the next step shows that.
func MayBeFull(err error) bool {
	frees := false
	NextStep(err).Map(func(c Command) Command {
		frees = frees || c.Frees() != ""
		return c
	})
	return frees || errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT)
}

// Words returns a text that takes the place of a command which cannot help.
func Words(text string) Command { return Command{text: text} }
