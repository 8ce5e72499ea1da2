package app

import (
	"strings"

	"zodbrepl/internal/fault"
)

// WorksOn returns an error if a command does not work for a user on a system, which has the name that Go gives it.
func WorksOn(system string, c *Command, uid int) error {
	switch {
	case system == "linux":
		return nil
	case !c.Is.Has(Portable):
		return fault.New(fault.Usage, "%s works only on Linux", c.Name).Keeping("nothing was done").
			Remedy("run it on a host with Linux; these commands work here: %s", strings.Join(NamesWith(Portable), " "))
	case uid == 0: // internal/sys/durable checks links with system calls of Linux
		return fault.New(fault.Usage, "root can use zodbrepl only on Linux").Keeping("nothing was done").
			Remedy("run zodbrepl as an ordinary user, without sudo")
	}
	return nil
}
