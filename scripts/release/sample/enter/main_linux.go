// Enter sets up the new namespaces in which it was started, and executes a command in them:
//
//	enter HOST SOURCE MOUNTPOINT DIRECTORY BINARY ARGUMENT0 [ARGUMENT]...
//
// It is a program of its own because it runs before each of a thousand commands, and a small one starts faster.
package main

import (
	"fmt"
	"os"
	"syscall"
)

func main() {
	a := os.Args
	fmt.Fprintln(os.Stderr, "enter:", enter(a[1], a[2], a[3], a[4], a[5], a[6:]))
	os.Exit(126)
}

func enter(host, source, mountPoint, dir, binary string, args []string) error {
	program, err := os.Open(binary) // the mount may hide its path
	if err != nil {
		return err
	}
	defer program.Close()
	if err := syscall.Sethostname([]byte(host)); err != nil {
		return fmt.Errorf("setting the host name: %w", err)
	}
	// Mounts do not propagate out of the mount namespace of a new user namespace.
	if err := syscall.Mount(source, mountPoint, "", syscall.MS_BIND, ""); err != nil {
		return fmt.Errorf("mounting %s: %w", mountPoint, err)
	}
	if err := os.Chdir(dir); err != nil {
		return err
	}
	return syscall.Exec(fmt.Sprint("/proc/self/fd/", program.Fd()), args, os.Environ())
}
