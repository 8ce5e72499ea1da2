package app

import (
	"cmp"
	"errors"
	"io/fs"
	"os"
	"strings"

	"zodbrepl/cmd/zodbrepl/internal/site"
	"zodbrepl/cmd/zodbrepl/internal/ui"
	"zodbrepl/incremental"
	"zodbrepl/internal/fault"
)

// What the commands share that change the role of a host: promote, handover and rejoin.

// warnOfSkippedHooks warns if paths on the command line turn off a configuration that has hooks for the same Data.fs.
// One of them may fence the old master. They are not run: a script may give paths for that very reason.
func warnOfSkippedHooks(o Options, out *ui.Console) {
	c := o.Shared()
	if !c.Is.Has(ChangesRole) || c.File != nil || o.Mode().Plan {
		return
	}
	path := cmp.Or(c.ConfigPath, DefaultConfig)
	file, err := ReadConfig(path)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		out.Logger().Warn("cannot determine whether the configuration has hooks for this Data.fs; none is run",
			"file", path, "err", err)
	}
	for _, s := range file.Storages {
		var skipped []string
		for _, moment := range []string{"before", "after"} {
			if name := moment + "-" + c.Command; First(s, name) != "" && !c.Given[moment] {
				skipped = append(skipped, name)
			}
		}
		if skipped != nil && isSameData(First(s, "data"), c.Data) {
			a, implied := o.Advisor(), site.Of(s)
			implied.Data, a.storage, a.Implied = c.Data, s.Name, func() site.Settings { return implied }
			out.Logger().Warn("a configured hook is not run: a path without --storage turns the configuration off",
				"hook", strings.Join(skipped, ", "), "file", path, "next",
				"to run the hook, repeat the command as "+a.Complete(fault.Run(c.Command)).Step().String())
		}
	}
}

// isSameData reports whether two paths lead to one Data.fs, which need not exist.
func isSameData(a, b string) bool {
	if one, err := os.Stat(a); err == nil {
		other, err := os.Stat(b)
		return err == nil && os.SameFile(one, other)
	}
	one, err1 := incremental.ResolveData(a)
	other, err2 := incremental.ResolveData(b)
	return a != "" && err1 == nil && err2 == nil && one == other
}
