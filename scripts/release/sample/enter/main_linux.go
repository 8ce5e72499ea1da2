// Enter sets up the new namespaces in which it was started, and executes a command in them:
//
//	enter HOST SOURCE DIRECTORY DISKS BINARY ARGUMENT0 [ARGUMENT]...
//
// SOURCE appears at DIRECTORY. DISKS lists directories in it, separated by spaces, that get an empty file system.
//
// It is a program of its own because it runs before each of a thousand commands, and a small one starts faster.
package main

import (
	"fmt"
	"os"
	"path"
	"strings"
	"syscall"
)

func main() {
	a := os.Args
	fmt.Fprintln(os.Stderr, "enter:", enter(a[1], a[2], a[3], strings.Fields(a[4]), a[5], a[6:]))
	os.Exit(126)
}

func enter(host, source, dir string, disks []string, binary string, args []string) error {
	program, err := os.Open(binary) // a mount may hide its path
	if err != nil {
		return err
	}
	defer program.Close()
	if err := syscall.Sethostname([]byte(host)); err != nil {
		return fmt.Errorf("setting the host name: %w", err)
	}

	// Mounts do not propagate out of the mount namespace of a new user namespace.
	if err := mountSite(source, dir); err != nil {
		return err
	}
	for _, disk := range disks {
		if err := mountEmpty(path.Join(dir, disk)); err != nil {
			return err
		}
	}

	if err := os.Chdir(dir); err != nil {
		return err
	}
	return syscall.Exec(fmt.Sprint("/proc/self/fd/", program.Fd()), args, os.Environ())
}

// mountSite mounts source at dir, with another file system above it. zodbrepl records the mount point of each copy,
// which is then dir on every machine.
func mountSite(source, dir string) error {
	if err := os.Chdir(source); err != nil { // the next mount may hide its path
		return err
	}
	if err := mountEmpty(path.Dir(dir)); err != nil {
		return err
	}
	if err := os.Mkdir(dir, 0o755); err != nil {
		return err
	}
	if err := syscall.Mount(".", dir, "", syscall.MS_BIND, ""); err != nil {
		return fmt.Errorf("mounting %s: %w", dir, err)
	}
	return nil
}

func mountEmpty(dir string) error {
	if err := syscall.Mount("tmpfs", dir, "tmpfs", 0, "mode=0755"); err != nil {
		return fmt.Errorf("mounting %s: %w", dir, err)
	}
	return nil
}
