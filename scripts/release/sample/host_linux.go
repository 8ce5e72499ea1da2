package main

import (
	"os"
	"os/exec"
	"syscall"
)

// onHost changes a command to run on a host of that name, with the directory parent mounted at mountPoint.
//
// Entries, states and hints record the host name and the path of Data.fs, and zodbrepl treats a node with another name
// or path as a copy. So a command gets both from namespaces of its own, which need no privileges.
func onHost(cmd *exec.Cmd, host, parent string) {
	cmd.Args = append([]string{enterProgram, host, parent, mountPoint, siteRoot, cmd.Path}, cmd.Args...)
	cmd.Path = enterProgram
	cmd.SysProcAttr = &syscall.SysProcAttr{
		Cloneflags:  syscall.CLONE_NEWUSER | syscall.CLONE_NEWUTS | syscall.CLONE_NEWNS,
		UidMappings: []syscall.SysProcIDMap{{HostID: os.Getuid(), Size: 1}},
		GidMappings: []syscall.SysProcIDMap{{HostID: os.Getgid(), Size: 1}},
	}
}
