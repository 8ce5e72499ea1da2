package main

import (
	"os"
	"os/exec"
	"strings"
	"syscall"
)

// onHost changes a command to run on a host of that name, with the directory dir mounted at siteRoot. Each of
// the disks is a directory in it that shows an empty file system, which ends with the command.
//
// Entries, states and hints record the host name and the path of Data.fs, and zodbrepl treats a node with another name
// or path as a copy. So a command gets both from namespaces of its own, which need no privileges.
func onHost(cmd *exec.Cmd, host, dir string, disks ...string) {
	cmd.Args = append([]string{enterProgram, host, dir, siteRoot, strings.Join(disks, " "), cmd.Path}, cmd.Args...)
	cmd.Path = enterProgram
	cmd.SysProcAttr = &syscall.SysProcAttr{
		Cloneflags:  syscall.CLONE_NEWUSER | syscall.CLONE_NEWUTS | syscall.CLONE_NEWNS,
		UidMappings: []syscall.SysProcIDMap{{HostID: os.Getuid(), Size: 1}},
		GidMappings: []syscall.SysProcIDMap{{HostID: os.Getgid(), Size: 1}},
	}
}
