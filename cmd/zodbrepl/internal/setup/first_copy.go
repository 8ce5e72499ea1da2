package setup

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"zodbrepl/cmd/zodbrepl/internal/app"
	"zodbrepl/cmd/zodbrepl/internal/service"
	"zodbrepl/cmd/zodbrepl/internal/setup/worker"
	"zodbrepl/filestorage"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/sys/clock"
	"zodbrepl/internal/text/units"
	"zodbrepl/restore/node"
)

// firstCopy waits for the first work of the service, and tests it.
type firstCopy struct{ *surveyor }

// ServicePatience is how long the service may be absent, or have a problem, before init gives up. Tests change it.
var ServicePatience = time.Minute

// The pause between two readings of the status doubles up to the longest: each costs requests to a bucket.
const (
	firstPause   = 200 * time.Millisecond
	longestPause = 10 * time.Second
)

// nodeStatus is the part of the result of status that shows how far the first copy is.
type nodeStatus struct {
	Size      int64 `json:"size_bytes"`
	Position  int64 `json:"position"`
	Pending   int64 `json:"pending_count"`
	Condition struct{ Name string }
	Copies    []struct {
		Copy      string
		IsStandby bool            `json:"is_standby"`
		IsUnknown bool            `json:"is_unknown"`
		LastTID   filestorage.TID `json:"last_tid"`
	}
}

// stage returns what the service has yet to do for a first copy, "" if nothing.
func (st nodeStatus) stage(isStandby bool) string {
	if isStandby {
		if st.Position > 0 && st.Condition.Name == node.ConditionCurrent {
			return ""
		}
		return "building Data.fs and the blobs from the backups"
	}
	for i, c := range st.Copies {
		switch {
		case c.IsStandby || c.LastTID != 0 && !c.IsUnknown:
		case i == 0:
			return "copying Data.fs (" + units.Bytes(st.Size) + ") and the blobs to " + c.Copy
		default:
			return "sending the backup to " + c.Copy
		}
	}
	if len(st.Copies) == 0 {
		return "waiting for the service"
	}
	return ""
}

// awaitFirstCopies waits until each target has a backup, or a standby has caught up. The service does that work.
func (f firstCopy) awaitFirstCopies(ctx context.Context) error {
	for _, db := range f.Databases {
		label, done := "backup", "every copy of %s has a backup"
		if f.isStandby(db) {
			label, done = "standby", "%s has caught up with the master"
		}
		err := f.awaitFirstCopy(ctx, db, label)
		if ctx.Err() != nil {
			return fault.New(nil, "init: stopped waiting").Keeping("the service is still at work").
				Remedy("to watch it again, and to finish, repeat the same command")
		}
		if err != nil {
			return err
		}
		f.did(label, done, db.Name)
	}
	return nil
}

func (f firstCopy) awaitFirstCopy(ctx context.Context, db *initDatabase, label string) error {
	var shown string
	var shownAt time.Time
	wasWell := time.Now()
	for pause := firstPause; ; pause = min(2*pause, longestPause) {
		record, problem := serviceProblem(db)
		status, unread := f.readStatus(ctx, db)
		stage := status.stage(f.isStandby(db))
		if problem = cmp.Or(problem, unread); problem == nil && stage == "" {
			return nil
		}
		if problem == nil {
			wasWell = time.Now()
		} else if time.Since(wasWell) > ServicePatience {
			return fault.New(nil, "").Because(problem).Keeping("the service is set up, and keeps trying")
		}

		switch {
		case stage == "" || unread != nil:
		case shown == "":
			f.say(label, "%s; this continues after Ctrl-C", stage)
			shown, shownAt = stage, time.Now()
		case stage != shown || time.Since(shownAt) >= longestPause:
			f.say(label, "%s%s", stage, writtenByJobs(record.PID))
			shown, shownAt = stage, time.Now()
		}
		if err := clock.Sleep(ctx, pause); err != nil {
			return err
		}
	}
}

// serviceProblem returns an error unless the service runs, and reports no problem of its job.
func serviceProblem(db *initDatabase) (service.Record, error) {
	r, err := service.Read(db.Data)
	switch {
	case err != nil:
		return r, err
	case r.Command == "":
		return r, fault.New(nil, "init: the service of %s does not run", db.Name).
			Remedy("read its log, correct the problem, and run init again: journalctl -u zodbrepl@%s", db.Name)
	case r.Command != service.Command:
		return r, fault.New(nil, "init: process %d runs %s for %s, and the service waits for it", r.PID, r.Command,
			db.Name).Remedy("stop that command for good, and run init again")
	case r.Problem.Text != "":
		return r, fault.New(nil, "init: the service has a problem: %s", r.Problem.Text).
			Remedy("%s", fault.Text(cmp.Or(r.Problem.Next, "correct it, and run init again")))
	}
	return r, nil
}

func (f firstCopy) readStatus(ctx context.Context, db *initDatabase) (status nodeStatus, err error) {
	var problem strings.Builder
	out, err := db.account().Output(ctx, nil, &problem, "status", "--json", "--config", f.hostConfig(),
		"--storage", db.Name)
	if err != nil {
		line, _, _ := strings.Cut(problem.String(), "\n")
		return status, fault.New(nil, "init: status has failed: %s", cmp.Or(line, err.Error()))
	}
	err = json.Unmarshal(out, &status)
	return status, err
}

// writtenByJobs returns the end of a sentence with the bytes that the children of a process have written to files and
// connections. It is "" if the kernel does not tell.
func writtenByJobs(pid int) string {
	sum := writtenBelow(strconv.Itoa(pid))
	if sum == 0 {
		return ""
	}
	return fmt.Sprintf("; %s written and sent so far", units.Bytes(sum))
}

func writtenBelow(pid string) (sum int64) {
	lists, _ := filepath.Glob("/proc/" + pid + "/task/*/children")
	for _, list := range lists {
		children, _ := os.ReadFile(list)
		for child := range strings.FieldsSeq(string(children)) {
			var read, written int64
			counts, _ := os.ReadFile("/proc/" + child + "/io")
			_, _ = fmt.Sscanf(string(counts), "rchar: %d\nwchar: %d", &read, &written)
			sum += written + writtenBelow(child)
		}
	}
	return sum
}

// recoverOnTrial recovers Data.fs and some blobs from each target of a master. A standby and a restored site have just
// recovered everything.
func (f firstCopy) recoverOnTrial(ctx context.Context) error {
	f.keys.opening = f.keys.decrypting()
	for _, db := range f.Databases {
		if f.restore || f.isStandby(db) {
			continue
		}
		for _, target := range db.targets {
			task := worker.TrialTask{Target: f.reach(db, target), NoBlobs: db.Blobs == "",
				Scratch: cmp.Or(app.First(db.settings, "scratch"), "/var/tmp")}
			if task.Target.Key == nil && target.WithKey(db.configuredKey).IsSealed() {
				f.warn("no recovery from %s was tested, as that needs recovery.key; to test one, add --key with "+
					"your copy", target.Name)
				continue
			}
			if err := f.tryTarget(ctx, db, target.Name, task); err != nil {
				return fault.New(nil, "").Because(err).Keeping("the service runs, and the backups are unchanged")
			}
		}
	}
	return nil
}

func (f firstCopy) tryTarget(ctx context.Context, db *initDatabase, name string, task worker.TrialTask) error {
	tell, end := f.progress("trial")
	m, err := worker.Trial(ctx, db.account(), task, tell)
	if errors.Is(err, fault.Busy) {
		tell(worker.Event{Note: "waiting for the drill of the service"})
	}
	for errors.Is(err, fault.Busy) && clock.Sleep(ctx, time.Second) == nil {
		m, err = worker.Trial(ctx, db.account(), task, tell)
	}
	end()
	if err != nil {
		return err
	}
	f.did("trial", "recovered Data.fs (%s) and %s from %s", units.Bytes(m.Position), fault.Count(m.Blobs, "blob"),
		name)
	return nil
}
