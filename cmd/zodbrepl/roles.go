package main

import (
	"cmp"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"zodbrepl/incremental"
	"zodbrepl/internal/fault"
)

// What the commands share that change the role of a host: promote, handover and rejoin.

// warnOfSkippedHooks warns if paths on the command line turn off a configuration that has hooks for the same Data.fs.
// One of them may fence the old master. They are not run: a script may give paths for that very reason.
func warnOfSkippedHooks(o options, out *console) {
	c := o.shared()
	if !hasWord("promote handover rejoin", c.command) || c.file != nil || o.mode().plan {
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
			out.logger().Warn("a configured hook is not run: a path without --storage turns the configuration off",
				"hook", strings.Join(skipped, ", "), "file", path, "next",
				"to run the hook, repeat the command as "+fault.Run(c.command, "--storage", s.Name).String())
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

// configuredWatch returns the command with which the selected database follows a repository; "" is the configured one.
// It has only the options that differ from the configuration, which also holds the hooks and accept-handover.
func (c *common) configuredWatch(from string) fault.Command {
	watch := fault.Run("watch")
	if from == "" && c.configured("from") == "" {
		watch = watch.With("--from", "REPOSITORY")
	}
	if !c.isKeyTyped && from == c.keyed(c.configured("from")) {
		from = ""
	}
	for _, option := range [][2]string{{"from", from}, {"data", c.data}, {"blobs", c.blobs}} {
		name, value := option[0], absolute(option[1])
		if value != "" && value != absolute(c.configured(name)) {
			watch = watch.With("--"+name, value)
		}
	}
	if config := c.unusualConfig(); config != "" {
		watch = watch.With("--config", config)
	}
	return watch.With("--storage", c.storage)
}

// unusualConfig returns the path of the configuration, or "" if a command without --config reads that file.
func (c *common) unusualConfig() string {
	if c.config == defaultConfig || c.config == os.Getenv("ZODBREPL_CONFIG") {
		return ""
	}
	return absolute(c.config)
}

// absolute returns a path that is valid in any directory, and a URL or "" as it is.
func absolute(where string) string {
	if path, err := filepath.Abs(where); err == nil && where != "" && !strings.Contains(where, "://") {
		return path
	}
	return where
}
