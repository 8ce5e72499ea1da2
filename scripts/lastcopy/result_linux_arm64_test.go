package lastcopy

import "syscall"

// resultIn returns the register that has the result of a system call.
func resultIn(regs *syscall.PtraceRegs) *uint64 { return &regs.Regs[0] }
