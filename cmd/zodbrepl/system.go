package main

import (
	"strings"

	"zodbrepl/internal/fault"
)

// worksOn returns an error if a command does not work for a user on a system, which has the name that Go gives it.
func worksOn(system string, c *command, uid int) error {
	switch {
	case system == "linux":
		return nil
	case !c.is.has(portable):
		return fault.New(fault.Usage, "%s works only on Linux", c.name).Keeping("nothing was done").
			Remedy("run it on a host with Linux; these commands work here: %s", strings.Join(namesWith(portable), " "))
	case uid == 0: // internal/durable checks links with system calls of Linux
		return fault.New(fault.Usage, "root can use zodbrepl only on Linux").Keeping("nothing was done").
			Remedy("run zodbrepl as an ordinary user, without sudo")
	}
	return nil
}
