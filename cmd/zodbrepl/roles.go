package main

import (
	"cmp"
	"errors"
	"io/fs"
	"os"
	"strings"

	"zodbrepl/cmd/zodbrepl/internal/site"
	"zodbrepl/incremental"
	"zodbrepl/internal/fault"
)

// What the commands share that change the role of a host: promote, handover and rejoin.

const noLoss = "no transaction of Data.fs was lost"

// warnOfSkippedHooks warns if paths on the command line turn off a configuration that has hooks for the same Data.fs.
// One of them may fence the old master. They are not run: a script may give paths for that very reason.
func warnOfSkippedHooks(o options, out *console) {
	c := o.shared()
	if !c.is.has(changesRole) || c.file != nil || o.mode().plan {
		return
	}
	path := cmp.Or(c.config, defaultConfig)
	file, err := readConfig(path)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		out.logger().Warn("cannot determine whether the configuration has hooks for this Data.fs; none is run",
			"file", path, "err", err)
	}
	for _, s := range file.Storages {
		var skipped []string
		for _, moment := range []string{"before", "after"} {
			if name := moment + "-" + c.command; first(s, name) != "" && !c.given[moment] {
				skipped = append(skipped, name)
			}
		}
		if skipped != nil && isSameData(first(s, "data"), c.data) {
			a, implied := o.advisor(), site.Of(s)
			implied.Data, a.storage, a.implied = c.data, s.Name, func() site.Settings { return implied }
			out.logger().Warn("a configured hook is not run: a path without --storage turns the configuration off",
				"hook", strings.Join(skipped, ", "), "file", path, "next",
				"to run the hook, repeat the command as "+a.complete(fault.Run(c.command)).Step().String())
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
