// Package sitescript suggests the scripts of scripts/site, which write transactions with the site's own Python.
//
// A suggestion is a fault.Command. The command line adds the options that select the database, as for any other.
// To select a copy, give it with "-r".
//
//	err.Remedy("to store them again: %s", sitescript.RestoreObjects("--at", tid, oid))
package sitescript

import (
	"os"
	"path/filepath"

	"zodbrepl/internal/fault"
)

// RestoreItem returns the command that puts deleted items back into a running Plone.
func RestoreItem(args ...any) fault.Command {
	return installed().command([]string{"zconsole", "run", fault.ZopeConf}, "restore_item.py", args)
}

// RestoreObjects returns the command that stores missing objects again.
func RestoreObjects(args ...any) fault.Command {
	return installed().command([]string{fault.Python}, "restore_objects.py", args)
}

// installation says where the scripts are.
type installation struct {
	dir     string // "": this program has no scripts
	program string // "": the scripts find it by themselves
}

func installed() installation {
	program, err := os.Executable()
	if err != nil {
		return installation{}
	}
	return installationOf(program)
}

// installationOf looks for the scripts of a program: under its prefix, or in the checkout that it was built in.
func installationOf(program string) installation {
	program, err := filepath.EvalSymlinks(program)
	if err != nil {
		return installation{}
	}

	prefix := filepath.Dir(filepath.Dir(program))
	for _, below := range []string{"share/zodbrepl", "scripts/site"} {
		dir := filepath.Join(prefix, below)
		if _, err := os.Stat(filepath.Join(dir, "zodbrepl_site")); err != nil {
			continue
		}
		if program == filepath.Join(prefix, "bin", "zodbrepl") {
			return installation{dir: dir}
		}
		return installation{dir: dir, program: program}
	}
	return installation{program: program}
}

func (i installation) command(interpreter []string, name string, args []any) fault.Command {
	dir := i.dir
	if dir == "" {
		dir = fault.Scripts
	}

	c := fault.RunScript(interpreter, filepath.Join(dir, name), args...)
	if i.program != "" {
		c = c.With("--zodbrepl", i.program)
	}
	return c
}
