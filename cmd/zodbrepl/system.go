package main

import (
	"slices"
	"strings"

	"zodbrepl/internal/fault"
)

// anywhere are the commands that need no Linux: they read, or make a file that no server uses.
const anywhere = "recover export verify list log inspect diff check-fs index config version"

// worksOn returns an error if a command does not work for a user on a system, which has the name that Go gives it.
func worksOn(system, command string, uid int) error {
	switch {
	case system == "linux":
		return nil
	case !slices.Contains(strings.Fields(anywhere), command):
		return fault.New(fault.Usage, "%s works only on Linux", command).Keeping("nothing was done").
			Remedy("run it on a host with Linux; these commands work here: %s", anywhere)
	case uid == 0: // internal/durable checks links with system calls of Linux
		return fault.New(fault.Usage, "root can use zodbrepl only on Linux").Keeping("nothing was done").
			Remedy("run zodbrepl as an ordinary user, without sudo")
	}
	return nil
}
