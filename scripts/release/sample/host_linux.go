package main

import (
	"fmt"
	"os"
	"os/exec"
	"syscall"
)

// Entries, states and hints record the host name and the path of Data.fs, and zodbrepl treats a node with another name
// or path as a copy. So a command gets both from namespaces of its own, which need no privileges: this program starts
// itself in them under the name enterName, sets them up, and executes the command.
const enterName = "enter-host"

// onHost changes a command to run on a host of that name, with the directory parent mounted at mountPoint.
func onHost(cmd *exec.Cmd, host, parent string) {
	cmd.Args = append([]string{enterName, host, parent, cmd.Path}, cmd.Args...)
	cmd.Path = "/proc/self/exe"
	cmd.SysProcAttr = &syscall.SysProcAttr{
		Cloneflags:  syscall.CLONE_NEWUSER | syscall.CLONE_NEWUTS | syscall.CLONE_NEWNS,
		UidMappings: []syscall.SysProcIDMap{{HostID: os.Getuid(), Size: 1}},
		GidMappings: []syscall.SysProcIDMap{{HostID: os.Getgid(), Size: 1}},
	}
}

// enterHost returns at once, unless onHost has started this process. Then it does not return.
func enterHost() {
	if os.Args[0] == enterName {
		fmt.Fprintln(os.Stderr, enterName+":", enter(os.Args[1], os.Args[2], os.Args[3], os.Args[4:]))
		os.Exit(126)
	}
}

func enter(host, parent, binary string, args []string) error {
	program, err := os.Open(binary) // the mount may hide its path
	if err != nil {
		return err
	}
	defer program.Close()
	if err := syscall.Sethostname([]byte(host)); err != nil {
		return fmt.Errorf("setting the host name: %w", err)
	}
	// Mounts do not propagate out of the mount namespace of a new user namespace.
	if err := syscall.Mount(parent, mountPoint, "", syscall.MS_BIND, ""); err != nil {
		return fmt.Errorf("mounting %s: %w", mountPoint, err)
	}
	if err := os.Chdir(siteRoot); err != nil {
		return err
	}
	return syscall.Exec(fmt.Sprint("/proc/self/fd/", program.Fd()), args, os.Environ())
}
