package runner

import (
	"cmp"
	"fmt"
	"log/slog"
	"time"

	"zodbrepl/cmd/zodbrepl/internal/service"
	"zodbrepl/internal/sys/timeout"
	"zodbrepl/restore/node"
)

// job keeps the command of the node's role running.
type job struct {
	program Program
	timing  Timing
	log     *slog.Logger

	child          *child // nil: none runs
	name, settings string // of the child, or of the last one

	failure    service.Problem // of the last child, until a new one works
	failures   int             // in a row
	retryAt    time.Time
	evidence   evidence // after the last failure
	repository timeout.Wary

	hasServed bool // a watch has had its chance to start the ZEO server of the promoted node
}

// nameFor returns the command for a state. After a handover it is watch that starts the ZEO server, also after a
// crash.
func (j *job) nameFor(st node.State) string {
	if st.Role == node.Standby || st.Unserved && !j.hasServed {
		return Watch
	}
	return Backup
}

// reap takes the result of a child that has ended or hangs. It returns the new role that the child has reported.
func (j *job) reap(p *Plan, st node.State) (role string) {
	c := j.child
	if c == nil {
		return ""
	}
	last := c.latest()
	hangs := time.Since(last.aliveAt) > j.timing.Hang
	if !c.hasEnded() && !hangs {
		if last.isWell || time.Since(c.began) > j.timing.Check {
			j.forgetFailure()
		}
		return ""
	}

	j.child = nil
	j.hasServed = j.name == Watch && st.Role == node.Promoted
	if !c.hasEnded() {
		c.stop(0)
		j.fail(p, 1, service.Problem{Text: fmt.Sprintf("it made no progress for %s, and was killed", j.timing.Hang),
			Next: "check whether a disk or mount of this host is unresponsive"})
		return ""
	}

	last = c.latest()
	switch code := c.exitCode(); {
	case code == 0:
		j.forgetFailure()
	case last.problem.HasEnded:
		j.fail(p, code, last.problem)
	default:
		j.fail(p, code, service.Problem{Text: c.cmd.ProcessState.String(), Next: "check the log of the service"})
	}
	return last.role
}

func (j *job) fail(p *Plan, code int, problem service.Problem) {
	j.failures++
	j.retryAt = time.Now().Add(pauseAfter(code, j.failures))
	j.evidence = j.evidenceOf(p)

	problem.Text = fmt.Sprintf("%s has ended: %s", j.name, problem.Text)
	problem.HasEnded = true
	j.failure = problem
	j.log.Info("a job has failed; the service will start it again", "command", j.name, "reason", problem.Text)
}

func (j *job) forgetFailure() {
	j.failure, j.failures, j.retryAt = service.Problem{}, 0, time.Time{}
}

// isOutdated reports whether the child no longer fits the role or the configuration. A watch is not stopped for a
// role: it exits by itself after a promotion, and may be starting the ZEO server.
func (j *job) isOutdated(p *Plan, st node.State) bool {
	return j.child != nil && (j.settings != p.Settings[j.name] || j.name == Backup && st.Role == node.Standby)
}

// stop ends the child. A live backup saves the last commits first.
func (j *job) stop() {
	if j.child != nil {
		j.child.stop(service.StopLimit)
		j.child = nil
	}
	j.forgetFailure()
}

// start starts the command for the state, unless one runs, or it would probably fail as the last one did.
func (j *job) start(p *Plan, st node.State) {
	if j.child != nil {
		return
	}
	name := j.nameFor(st)
	if name != j.name || p.Settings[name] != j.settings {
		j.forgetFailure()
	}
	if time.Now().Before(j.retryAt) && j.evidenceOf(p).equal(j.evidence) {
		return
	}

	j.name, j.settings = name, p.Settings[name]
	j.log.Info("starting a job", "command", name, "data", p.Data)
	c, err := j.program.start(p.command(name, st), true)
	if err != nil {
		j.fail(p, 1, service.ProblemOf(err))
		return
	}
	j.child = c
}

// problem returns why the job does not work, or the zero Problem.
func (j *job) problem() service.Problem {
	if j.child == nil {
		return j.failure
	}
	running := j.child.latest().problem
	if running.HasEnded { // reap adds the exit code
		return j.failure
	}
	return cmp.Or(running, j.failure)
}

// isWell reports whether the command of the role runs, and has caught up. The watch that starts the ZEO server of a
// new master is not that command: the repository has no backup yet.
func (j *job) isWell(st node.State) bool {
	return j.child != nil && (j.name == Watch) == (st.Role == node.Standby) && j.child.latest().isWell
}

// status describes the job in a line.
func (j *job) status() string {
	if j.child == nil {
		return cmp.Or(j.failure.Text, "starting")
	}
	return j.name + ": " + cmp.Or(j.child.latest().status, "starting")
}
