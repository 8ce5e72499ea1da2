package service

import (
	"encoding/json"
	"errors"
	"os"
	"strconv"
	"sync"
	"syscall"

	"zodbrepl/internal/fault"
)

// ReportVariable gives a job of the service the descriptor to which it writes each Report, as a line of JSON.
const ReportVariable = "ZODBREPL_REPORT_FD"

// Report is a message of a job to the service, which speaks for it to systemd and to people.
type Report struct {
	Status  string  `json:"status,omitempty"`
	IsAlive bool    `json:"alive,omitempty"` // the job is idle, or has made progress
	IsWell  bool    `json:"well,omitempty"`  // with neither this nor a Problem, its health is not known yet
	Problem Problem `json:"problem,omitzero"`
	Role    string  `json:"role,omitempty"` // the job has changed the role of the node: the end of a sentence
}

// Problem is an error on its way between two processes.
type Problem struct {
	Text     string `json:"text"`
	Next     string `json:"remedy,omitempty"`
	HasEnded bool   `json:"ended,omitempty"` // the job has exited with it
	IsBusy   bool   `json:"busy,omitempty"`  // another run has a lock that the job needs
}

// ProblemOf returns the zero Problem for nil.
func ProblemOf(err error) Problem {
	if err == nil {
		return Problem{}
	}
	return Problem{Text: fault.Line(err), Next: fault.Next(err), IsBusy: errors.Is(err, fault.Busy)}
}

var reports = sync.OnceValue(func() *os.File {
	fd, err := strconv.Atoi(os.Getenv(ReportVariable))
	if err != nil {
		return nil
	}
	os.Unsetenv(ReportVariable) // neither is for the programs that this one starts
	syscall.CloseOnExec(fd)
	return os.NewFile(uintptr(fd), "service")
})

// IsJob reports whether the service has started this process as its live backup or its watch.
func IsJob() bool { return reports() != nil }

// Send sends a report if this process is a job. A service that has died needs none.
func Send(r Report) {
	if IsJob() {
		_ = json.NewEncoder(reports()).Encode(r)
	}
}

// SendFailure sends the error with which a job is about to exit.
func SendFailure(err error) {
	problem := ProblemOf(err)
	problem.HasEnded = true
	Send(Report{Problem: problem})
}
