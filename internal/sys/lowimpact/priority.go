package lowimpact

import (
	"errors"
	"fmt"
	"os"
	"runtime/metrics"
	"strconv"
	"time"

	"golang.org/x/sys/unix"

	"zodbrepl/internal/sys/kernel"
)

// Priority is a priority of this process.
type Priority string

// The priorities, from the highest.
const (
	None Priority = "none" // unchanged
	Low  Priority = "low"  // nice 10, the lowest best-effort I/O priority
	Idle Priority = "idle" // nice 19, the idle I/O class: processors and disks that no other process uses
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

// ParsePriority returns the priority of that name, or an error that lists the names.
func ParsePriority(s string) (Priority, error) {
	switch l := Priority(s); l {
	case None, Low, Idle:
		return l, nil
	}
	return "", fmt.Errorf("%q: expected %s, %s or %s", s, None, Low, Idle)
}

// SetPriority lowers the priorities of every thread of this process. Later threads inherit them. It raises no
// priority.
func SetPriority(l Priority) error {
	if l == None {
		return nil
	}
	return everyThread(listThreads, countThreads, func(id int) error { return lower(id, l) })
}

// maxWaits limits the milliseconds that SetPriority waits for a thread that is being started.
const maxWaits = 5000

// everyThread calls do for each thread until no new one can lack its effect. A thread takes its priorities from its
// parent when it is cloned, and is listed only afterwards. The runtime counts it before both, so the list is complete
// when it has as many as were counted after the last change.
func everyThread(list func() ([]int, error), count func() int, do func(id int) error) error {
	done := make(map[int]bool)
	for waits := 0; waits < maxWaits; {
		counted, changed := count(), false
		threads, err := list()
		if err != nil {
			return err
		}
		for _, id := range threads {
			if done[id] {
				continue
			}
			if err := do(id); err != nil && !errors.Is(err, unix.ESRCH) { // the thread has ended
				return fmt.Errorf("priority of thread %d: %w", id, err)
			}
			done[id], changed = true, true
		}
		if changed {
			continue
		}
		if len(threads) >= counted {
			return nil
		}
		waits++
		time.Sleep(time.Millisecond)
	}
	return errors.New("a new thread does not start")
}

func listThreads() (ids []int, err error) {
	entries, err := os.ReadDir("/proc/self/task")
	for _, e := range entries {
		if id, err := strconv.Atoi(e.Name()); err == nil {
			ids = append(ids, id)
		}
	}
	return ids, err
}

// countThreads returns the number of threads that the runtime has, or is about to start.
func countThreads() int {
	sample := []metrics.Sample{{Name: "/sched/threads/total:threads"}}
	metrics.Read(sample)
	return int(sample[0].Value.Uint64())
}

func lower(thread int, l Priority) error {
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
