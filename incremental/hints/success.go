package hints

import (
	"context"
	"os"
	"time"

	"golang.org/x/sys/unix"

	"zodbrepl/incremental/backend"
)

// Operation is one whose last success a repository remembers on its host.
type Operation string

// The operations. Drills leave evidence of their own: see Drill.
const (
	Backups       Operation = "backup"
	Shipments     Operation = "ship" // to all targets of a run
	Verifications Operation = "verify"
	Retentions    Operation = "prune"
	Drills        Operation = "drill"
)

// Remembered are the operations whose runs are remembered. A standby has none of the first two.
var Remembered = []Operation{Backups, Shipments, Verifications, Retentions}

// Run is the last run of an operation that has succeeded.
type Run struct {
	Operation Operation `json:"operation"`
	Began     time.Time `json:"started_at"`
	Seconds   float64   `json:"run_seconds"`
}

func (o Operation) file(ext string) string { return pathOf(string(o) + ext) }

// The extensions of two empty files. Their times are when the run began, and when it ended.
const (
	doneExt  = ".done"
	endedExt = ".ended"
)

// Succeeded remembers a run that began then, and took so long: as the times of empty files. So a run that finds
// nothing new writes no data, and waits for no disk. If the times cannot be recorded, the run is not known. One that
// had something to do also counts in the Tally.
func (o Operation) Succeeded(ctx context.Context, repo backend.Dir, began time.Time, took time.Duration,
	isNews bool) {
	if isNews {
		o.count(ctx, repo, func(t *Tally) { t.Took.Add(took) })
	}
	for ext, at := range map[string]time.Time{doneExt: began, endedExt: began.Add(took)} {
		set := func() error {
			times := []unix.Timespec{unix.NsecToTimespec(at.UnixNano()), unix.NsecToTimespec(at.UnixNano())}
			return unix.UtimesNanoAt(unix.AT_FDCWD, repo.Path(o.file(ext)), times, unix.AT_SYMLINK_NOFOLLOW)
		}
		if set() == nil {
			continue
		}
		if backend.WriteFile(ctx, repo, o.file(ext), nil) == nil { // there is none yet, or it is another user's
			_ = set()
		}
	}
}

// LastSuccess returns the last run that has succeeded; ok is false when none is known.
func (o Operation) LastSuccess(repo backend.Dir) (r Run, ok bool) {
	began, err := os.Lstat(repo.Path(o.file(doneExt)))
	if err != nil {
		return Run{}, false
	}
	r = Run{Operation: o, Began: began.ModTime().UTC()}
	if ended, err := os.Lstat(repo.Path(o.file(endedExt))); err == nil {
		r.Seconds = max(ended.ModTime().Sub(began.ModTime()).Seconds(), 0)
	}
	return r, true
}

// LastRuns returns the last runs of some operations that have succeeded.
func LastRuns(repo backend.Dir, of ...Operation) (runs []Run) {
	for _, o := range of {
		if r, ok := o.LastSuccess(repo); ok {
			runs = append(runs, r)
		}
	}
	return runs
}
