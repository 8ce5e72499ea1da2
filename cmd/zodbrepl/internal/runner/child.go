package runner

import (
	"encoding/json"
	"io"
	"os"
	"os/exec"
	"runtime"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/coreos/go-systemd/v22/journal"

	"zodbrepl/cmd/zodbrepl/internal/logpipe"
	"zodbrepl/cmd/zodbrepl/internal/service"
)

// killLimit is the time that a killed child has to disappear. One that waits for an unresponsive mount never does.
const killLimit = 10 * time.Second

// child is a command of this program in another process.
type child struct {
	cmd   *exec.Cmd
	began time.Time
	ended chan struct{} // closed when the process has exited, and its reports are read

	mu   sync.Mutex
	news news
}

// news is the sum of the reports of a child.
type news struct {
	status  string
	aliveAt time.Time
	isWell  bool
	problem service.Problem
	role    string
}

// Program is the program that has the commands.
type Program struct {
	Path        string
	Environment []string
}

// The output of the weekly commands, which would else hang or die with the reader of the log.
var (
	stdout = sync.OnceValue(func() io.Writer { return logpipe.Wrap(os.Stdout) })
	stderr = sync.OnceValue(func() io.Writer { return logpipe.Wrap(os.Stderr) })
)

// start runs a command line. A job gets the descriptor for its reports, and any other child a low priority.
func (p Program) start(args []string, isJob bool) (*child, error) {
	reports, theirs, err := os.Pipe()
	if err != nil {
		return nil, err
	}
	defer theirs.Close()

	c := &child{cmd: exec.Command(p.Path, args...), began: time.Now(), ended: make(chan struct{})}
	c.news.aliveAt = c.began
	c.cmd.Args[0] = "zodbrepl"
	c.cmd.Stdout, c.cmd.Stderr = os.Stdout, os.Stderr
	c.cmd.SysProcAttr = childAttributes()
	c.cmd.Env = slices.DeleteFunc(slices.Clone(p.Environment), isForSystemd)
	if isJob {
		c.cmd.ExtraFiles = []*os.File{theirs}
		c.cmd.Env = append(c.cmd.Env, service.ReportVariable+"=3")
	} else { // a job protects itself from a dead log
		c.cmd.Stdout, c.cmd.WaitDelay = stdout(), time.Second
		if isJournal, _ := journal.StderrIsJournalStream(); !isJournal { // a relay would hide it from the child
			c.cmd.Stderr = stderr()
		}
	}

	started := make(chan error)
	go c.run(reports, !isJob, started)
	return c, <-started
}

// isForSystemd reports whether a variable lets a process notify systemd. Only the service itself does that.
func isForSystemd(variable string) bool {
	return strings.HasPrefix(variable, "NOTIFY_SOCKET=") || strings.HasPrefix(variable, "WATCHDOG_")
}

func (c *child) run(reports *os.File, isBackground bool, started chan<- error) {
	runtime.LockOSThread() // the child gets its signal when the thread that started it ends
	defer close(c.ended)
	defer reports.Close()

	if isBackground {
		lowerThread()
	}
	err := c.cmd.Start()
	started <- err
	if err != nil {
		return
	}

	var reading sync.WaitGroup
	reading.Go(func() { c.read(reports) })
	_ = c.cmd.Wait()
	_ = reports.SetReadDeadline(time.Now().Add(time.Second)) // a descendant may still have the descriptor
	reading.Wait()
}

func (c *child) read(reports *os.File) {
	lines := json.NewDecoder(reports)
	for {
		var r service.Report
		if lines.Decode(&r) != nil {
			return
		}
		c.take(r)
	}
}

func (c *child) take(r service.Report) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if r.Status != "" {
		c.news.status = r.Status
	}
	if r.IsAlive {
		c.news.aliveAt = time.Now()
	}
	if r.IsWell || r.Problem.Text != "" {
		c.news.isWell, c.news.problem = r.IsWell, r.Problem
	}
	if r.Role != "" {
		c.news.role = r.Role
	}
}

func (c *child) latest() news {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.news
}

func (c *child) hasEnded() bool {
	select {
	case <-c.ended:
		return true
	default:
		return false
	}
}

// exitCode is that of a child that has ended, -1 after a signal.
func (c *child) exitCode() int { return c.cmd.ProcessState.ExitCode() }

// stop asks the child to end, and kills it after the limit.
func (c *child) stop(limit time.Duration) {
	_ = c.cmd.Process.Signal(syscall.SIGTERM)
	select {
	case <-c.ended:
		return
	case <-time.After(limit):
	}

	_ = c.cmd.Process.Kill()
	select {
	case <-c.ended:
	case <-time.After(killLimit):
	}
}
