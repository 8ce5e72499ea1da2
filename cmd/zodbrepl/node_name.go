package main

import (
	"errors"
	"os"
	"slices"

	"zodbrepl/internal/nodename"
)

// nameNode makes the resolved node name that of the process and of its hooks.
func (r *request) nameNode() error {
	name := r.options.shared().nodeName
	if nodename.Check(name) != nil { // there is none, or the job reports it
		return nil
	}
	if _, inherited := (setting{name: "node-name"}).inEnvironment(); !slices.Contains(inherited, name) {
		for _, j := range r.jobs {
			j.options.shared().advisedName = name
		}
	}
	return errors.Join(os.Unsetenv(nodename.Variable+fileSuffix), os.Setenv(nodename.Variable, name))
}
