package repository

import (
	"fmt"
	"os"
	"time"

	"zodbrepl/filestorage"
	"zodbrepl/internal/fault"
)

// ErrWentBack is the kind of the error of WentBack. It is a fault.Diverged.
var ErrWentBack = fmt.Errorf("a Data.fs was rolled back: %w", fault.Diverged)

// WentBack returns the refusal of a Data.fs that lacks a transaction which a repository has: see Keeps. blobs is its
// blob directory, "" if none is known.
func WentBack(data, repo, blobs string, lost filestorage.TID) *fault.Error {
	return fault.New(ErrWentBack, "%s was replaced or rolled back: it is missing transaction %s (%s), which %s has, "+
		"and no pack explains the loss", data, lost, fault.Time(lost.Time()), repo).
		Remedy("%sif that is an accident, stop the server, check that its volume is mounted, and recover: %s\n"+
			"to continue without the transactions (first stop the jobs of any clone of this host): %s",
			fault.Text(cutOff(data, lost)), RecoverCommand(repo, data, blobs), fault.Run("backup", "--replaced"))
}

// cutOff returns a line of a next step if FileStorage has truncated a Data.fs since a transaction, else "".
func cutOff(data string, since filestorage.TID) (line string) {
	for n := 0; ; n++ {
		name := fmt.Sprintf("%s.tr%d", data, n)
		fi, err := os.Stat(name)
		if err != nil {
			return line
		}
		if fi.ModTime().After(since.Time().Add(-time.Minute)) {
			line = fmt.Sprintf("a server has moved the end of the file to %s, which may have commits that no backup "+
				"has: first see \"ZEO has truncated Data.fs\" in the manual\n", name)
		}
	}
}

// RecoverCommand returns the command that recovers the newest moment of a repository, with the blobs if their
// directory is known.
func RecoverCommand(repo, data, blobs string) fault.Command {
	command := fault.Run("recover", "-r", repo, "-o", data)
	if blobs != "" {
		command = command.With("--blobs", blobs)
	}
	return command
}

// AnotherDatabase returns the refusal of a Data.fs that has no transaction in common with a repository: see
// Repository.Shares.
func AnotherDatabase(data, repo string) *fault.Error {
	return fault.New(fault.Diverged, "%s shares no transaction with the repository %s, which holds another database",
		data, repo).Remedy("check both paths: give each database its own repository and targets")
}
