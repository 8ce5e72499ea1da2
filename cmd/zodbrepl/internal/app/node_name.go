package app

import (
	"errors"
	"os"
	"slices"

	"zodbrepl/internal/sys/nodename"
)

// nameNode makes the resolved node name that of the process and of its hooks.
func (r *Request) nameNode() error {
	name := r.Options.Shared().NodeName
	if nodename.Check(name) != nil { // there is none, or the job reports it
		return nil
	}
	if _, inherited := (Setting{Name: "node-name"}).InEnvironment(); !slices.Contains(inherited, name) {
		for _, j := range r.Jobs {
			j.Options.Shared().advisedName = name
		}
	}
	return errors.Join(os.Unsetenv(nodename.Variable+FileSuffix), os.Setenv(nodename.Variable, name))
}
