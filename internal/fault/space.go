package fault

import "errors"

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

// Words returns a text that takes the place of a command which cannot help.
func Words(text string) Command { return Command{text: text} }
