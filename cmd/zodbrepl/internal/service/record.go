package service

import (
	"bytes"
	"encoding/json"
	"errors"
	"io/fs"
	"os"
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"zodbrepl/incremental/backend"
	"zodbrepl/internal/sys/durable"
	"zodbrepl/restore/node"
)

const (
	recordExt   = ".zodbrepl-service"
	recordBlock = 4096
	maxRecord   = 1 << 20

	// A reader may meet a record while it is written, and a writer may meet the lock while a reader probes it.
	attempts     = 5
	attemptPause = 20 * time.Millisecond
)

// Command is the name of the service in a Record.
const Command = "run"

// Record describes the process that looks after a Data.fs.
type Record struct {
	Command string `json:"command"` // Command, or that of a released unit: watch or backup
	PID     int    `json:"pid"`

	// A process that reads its configuration only once records which file and database it has read, and a hash of
	// each setting that it takes from there.
	Config   string            `json:"config,omitempty"`
	Storage  string            `json:"storage,omitempty"`
	Settings map[string]string `json:"settings,omitempty"`

	IsPaused bool    `json:"paused,omitempty"`     // all jobs of the service have ended for a Pause
	Problem  Problem `json:"job_problem,omitzero"` // why the job of the service does not work
	Alarm    string  `json:"alarm,omitempty"`      // why the service does not report success to its dead man's switch

	HasNoAlert bool `json:"has_no_alert,omitempty"` // the service has no notification, and no dead man's switch
}

// Read returns the record of the process that runs for a Data.fs. It is zero if none runs.
func Read(data string) (r Record, err error) {
	for range attempts {
		var isHeld bool
		isHeld, err = backend.ProbeLock(data + recordExt)
		if !isHeld {
			return Record{}, err
		}

		var content []byte
		content, err = durable.ReadFile(data+recordExt, maxRecord)
		if err == nil {
			err = json.Unmarshal(content, &r)
		}
		if err == nil {
			return r, nil
		}
		time.Sleep(attemptPause)
	}
	return Record{}, err
}

// Runs reports whether the service is known to run for a Data.fs. Then it starts the job of a new role by itself.
func Runs(data string) bool {
	r, _ := Read(data)
	return r.Command == Command
}

// HasRun reports whether the last process that has looked after a Data.fs was the service.
func HasRun(data string) bool {
	var r Record
	content, err := durable.ReadFile(data+recordExt, maxRecord)
	return err == nil && json.Unmarshal(content, &r) == nil && r.Command == Command
}

// Presence publishes the Record of this process. One goroutine uses it.
type Presence struct {
	file    *os.File // nil: the lock is not held
	size    int
	written []byte
	command string // of the record
}

// ErrTaken is the error of Publish while another process has the lock.
var ErrTaken = errors.New("another process looks after this Data.fs")

// Publish makes a record readable until Close. Call it again when the record changes, and to follow a disk that is
// mounted later. It fails with fs.ErrNotExist while the directory has no file of the node: it may be a mount point.
func (p *Presence) Publish(data string, r Record) error {
	if !p.holds(data) {
		p.Close()
		if err := p.take(data); err != nil {
			return err
		}
	}

	r.PID = os.Getpid()
	return p.write(r)
}

func (p *Presence) write(r Record) error {
	content, err := json.Marshal(r)
	if err != nil || bytes.Equal(content, p.written) {
		return err
	}
	// The record is padded to a block, so that a full disk does not refuse the next one, and to hide a longer one.
	p.size = max(p.size, len(content), recordBlock)
	padding := bytes.Repeat([]byte{' '}, p.size-len(content))
	if _, err := p.file.WriteAt(slices.Concat(content, padding), 0); err != nil {
		return err
	}
	p.written, p.command = content, r.Command
	return nil
}

// Close withdraws the record. Only its command stays in the file, for HasRun.
func (p *Presence) Close() {
	if p.file == nil {
		return
	}
	_ = p.write(Record{Command: p.command})
	_ = unix.Flock(int(p.file.Fd()), unix.LOCK_UN) // a child may share the descriptor between fork and exec
	p.file.Close()
	*p = Presence{}
}

// holds reports whether the path of the lock still leads to the file that this process has locked.
func (p *Presence) holds(data string) bool {
	if p.file == nil {
		return false
	}
	open, err1 := p.file.Stat()
	named, err2 := os.Lstat(data + recordExt)
	return err1 == nil && err2 == nil && os.SameFile(open, named)
}

func (p *Presence) take(data string) error {
	if !HasNode(data) {
		return fs.ErrNotExist
	}
	f, err := durable.Open(data+recordExt, os.O_RDWR|os.O_CREATE|unix.O_NOFOLLOW, backend.FileMode)
	if err != nil {
		return err
	}

	err = lock(f)
	if err == nil {
		err = durable.InheritForRecord(f, data)
	}
	if err == nil {
		err = f.Truncate(0)
	}
	if err != nil {
		f.Close()
		return err
	}
	p.file = f
	durable.HideRecords(data, node.StageExt) // earlier releases have left them readable
	return nil
}

func lock(f *os.File) error {
	for range attempts {
		if err := durable.Flock(f, unix.LOCK_EX|unix.LOCK_NB); !errors.Is(err, unix.EWOULDBLOCK) {
			return err
		}
		time.Sleep(attemptPause)
	}
	return ErrTaken
}

// HasNode reports whether a Data.fs, its lock or its state exists. Otherwise its directory may be an empty mount
// point.
func HasNode(data string) bool {
	return slices.ContainsFunc([]string{data, data + ".lock", node.StatePath(data)}, func(file string) bool {
		_, err := os.Lstat(file)
		return err == nil
	})
}
