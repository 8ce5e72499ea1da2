package repository

import (
	"fmt"

	"zodbrepl/filestorage"
	"zodbrepl/internal/fault"
)

// ErrWentBack is the kind of the error of WentBack. It is a fault.Diverged.
var ErrWentBack = fmt.Errorf("a Data.fs went back: %w", fault.Diverged)

// WentBack returns the refusal of a Data.fs that lacks a transaction which a repository has: see Keeps. blobs is its
// blob directory, "" if none is known.
func WentBack(data, repo, blobs string, lost filestorage.TID) *fault.Error {
	return fault.New(ErrWentBack, "%s was replaced or went back: it lacks transaction %s (%s), which %s has, and no "+
		"pack explains it", data, lost, fault.Time(lost.Time()), repo).
		Remedy("check that its volume is mounted; if the transactions are lost, stop the server and get them back: "+
			"%s; if they are to stay away, or are those of a copy of this host, whose jobs you have stopped: %s",
			Recovery(repo, data, blobs), fault.Run("backup", "--replaced"))
}

// Recovery returns the command that recovers the newest moment of a repository, with the blobs if their directory is
// known.
func Recovery(repo, data, blobs string) fault.Command {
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
		data, repo).Remedy("give every database a repository and targets of its own")
}
