package testkit

import (
	"runtime"
	"unsafe"

	"golang.org/x/sys/unix"
)

// StayOnCore keeps the goroutine on its thread, and that thread and the processes that it starts on one core, until
// leave is called. A tracer and its process take turns at each system call, and waking another core for each turn
// costs more than the call. Where the kernel refuses, only the thread is kept.
func StayOnCore() (leave func()) {
	runtime.LockOSThread()
	var all, one unix.CPUSet
	var core uint32
	_, _, errno := unix.RawSyscall(unix.SYS_GETCPU, uintptr(unsafe.Pointer(&core)), 0, 0)
	one.Set(int(core))
	if errno != 0 || unix.SchedGetaffinity(0, &all) != nil || unix.SchedSetaffinity(0, &one) != nil {
		return runtime.UnlockOSThread
	}
	return func() {
		if unix.SchedSetaffinity(0, &all) == nil { // otherwise the thread ends with the goroutine
			runtime.UnlockOSThread()
		}
	}
}
