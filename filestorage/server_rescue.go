//go:build unix

package filestorage

import (
	"fmt"
	"os"
	"time"

	"zodbrepl/internal/fault"
)

const (
	// rescuedExt makes the name of the empty file that the last command of a rescue touches.
	rescuedExt = ".zodbrepl-rescued"
	// atRisk is true while the server runs, and after it has stopped.
	atRisk = "%s was replaced or deleted under its server, and may be missing commits"
)

// Err returns the problem of a server that is astray, of the kind fault.Corrupt, and otherwise nil. data is the path
// of the Data.fs.
func (s Server) Err(data string) error {
	if !s.Astray {
		return nil
	}
	const keep = "do not stop the server or pack: the commits since then would be lost\n"
	if s.File == "" {
		return fault.New(fault.Corrupt, atRisk+": the server commits into another file, which this user cannot read",
			data).
			Remedy(keep+"to save the commits, and to see how to put the file back, run as root on the server's "+
				"host: %s", fault.Run("backup"))
	}
	// The redirection keeps the file after the server has closed it, so the copy has the very last commit. It gets its
	// name only when it is complete.
	rescued := s.rescued(data)
	return fault.New(fault.Corrupt, atRisk+": process %d commits into another file, %s", data, s.PID, s.File).
		Remedy(keep+"first, as the server's user, start this copy, which waits for the server to stop: %s\n"+
			"then stop the server, and keep it from restarting; after the copy has ended, put it in place: %s\n"+
			"if Data.fs was replaced on purpose, restart the server instead, which loses these commits; then: %s",
			fault.Text(fmt.Sprintf("{ while test -e %s; do sleep 1; done; cat; } < %[1]s > %s && mv %[2]s %s",
				s.File, fault.Quote(rescued+".part"), fault.Quote(rescued))),
			s.putInPlace(data), fault.Run("backup", "--replaced"))
}

func (s Server) rescued(data string) string { return fmt.Sprintf("%s.rescued-%d", data, s.PID) }

// putInPlace returns the shell command that makes the rescued copy Data.fs. The index may be of either file. The
// command has no bar, which check cannot print.
func (s Server) putInPlace(data string) fault.Step {
	return fault.Text(fmt.Sprintf("rm -f %s && test -s %s && if test -e %s; then mv %[3]s %s; fi && "+
		"mv %[2]s %[3]s && touch %[5]s", fault.Quote(data+".index"), fault.Quote(s.rescued(data)), fault.Quote(data),
		fault.Quote(fmt.Sprintf("%s.replaced-%d", data, s.PID)), fault.Quote(data+rescuedExt)))
}

// Aftermath returns Err in a form for later, when the server may have stopped. Its message is the beginning of that
// of Err.
func (s Server) Aftermath(data string) error {
	var rescue fault.Step
	if s.File != "" {
		rescue = fault.Stepf("if the server has stopped and %s exists, keep the server stopped, and put that copy in "+
			"place: %s\n", s.rescued(data), s.putInPlace(data))
	}
	return fault.New(fault.Corrupt, atRisk, data).
		Remedy("if that server still runs, do not stop it or pack; to see how to save its commits, run as root on "+
			"its host: %s\n%s"+
			"after the server has stopped, a backup reports whether the repository has commits to recover: %s\n"+
			"without a rescued copy, the server's last commits may be lost; to accept that: %s",
			fault.Run("status"), rescue, fault.Run("backup"), fault.Run("backup", "--replaced"))
}

// LastRescue returns when the steps of Server.Err last put a rescued copy in the place of a Data.fs; zero if that is
// not known.
func LastRescue(data string) time.Time { return modified(data + rescuedExt) }

// LastStart returns when a server last took the lock of a Data.fs; zero if that is not known.
func LastStart(data string) time.Time { return modified(data + lockExt) }

func modified(path string) time.Time {
	fi, err := os.Lstat(path)
	if err != nil {
		return time.Time{}
	}
	return fi.ModTime()
}
