// Package nice lowers the CPU and I/O priority of this process, so that a server on the same host is not slowed down.
package nice

import (
	"errors"
	"fmt"
	"os"
	"strconv"

	"golang.org/x/sys/unix"

	"zodbrepl/internal/kernel"
)

// Level is a priority of this process.
type Level string

// The levels, from the highest.
const (
	None Level = "none" // unchanged
	Low  Level = "low"  // nice 10, the lowest best-effort I/O priority
	Idle Level = "idle" // nice 19, the idle I/O class: processors and disks that no other process uses
)

const (
	lowNice  = 10
	idleNice = 19

	// linux/ioprio.h: the class in the upper bits, the priority within it below.
	classShift   = 13
	bestEffort   = 2 << classShift
	lowestEffort = bestEffort | 7
	idleClass    = 3 << classShift
)

// Parse returns the level of that name, or an error that lists the names.
func Parse(s string) (Level, error) {
	switch l := Level(s); l {
	case None, Low, Idle:
		return l, nil
	}
	return "", fmt.Errorf("%q: expected %s, %s or %s", s, None, Low, Idle)
}

// Apply lowers the priorities of every thread of this process. Later threads inherit them. Apply raises no priority.
func Apply(l Level) error {
	if l == None {
		return nil
	}
	done := make(map[int]bool)
	// A thread may have started another one before its own priority was lowered.
	for changed := true; changed; {
		changed = false
		threads, err := os.ReadDir("/proc/self/task")
		if err != nil {
			return err
		}
		for _, t := range threads {
			id, err := strconv.Atoi(t.Name())
			if err != nil || done[id] {
				continue
			}
			if err := lower(id, l); err != nil && !errors.Is(err, unix.ESRCH) { // the thread has ended
				return fmt.Errorf("priority of thread %d: %w", id, err)
			}
			done[id], changed = true, true
		}
	}
	return nil
}

func lower(thread int, l Level) error {
	to, io := lowNice, lowestEffort
	if l == Idle {
		to, io = idleNice, idleClass
	}
	// The system call returns 20 minus the nice value.
	if now, err := unix.Getpriority(unix.PRIO_PROCESS, thread); err != nil {
		return err
	} else if 20-now < to {
		if err := unix.Setpriority(unix.PRIO_PROCESS, thread, to); err != nil {
			return err
		}
	}
	if was, err := kernel.IOPriority(thread); err == nil && was>>classShift == idleClass>>classShift {
		return nil
	}
	return kernel.SetIOPriority(thread, io)
}
