package runner

import "syscall"

// childAttributes let a child end in order if the service is killed.
func childAttributes() *syscall.SysProcAttr { return &syscall.SysProcAttr{Pdeathsig: syscall.SIGTERM} }

// lowerThread lowers the priority of the calling thread, which its children inherit, for the processor and the disks.
func lowerThread() { _ = syscall.Setpriority(syscall.PRIO_PROCESS, syscall.Gettid(), 10) }
