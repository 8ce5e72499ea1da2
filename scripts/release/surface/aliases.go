package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"

	"zodbrepl/fixtures"
)

// aliases tries the options and arguments of a release that the help does not show.
func (e *extractor) aliases(ctx context.Context, known facts) {
	for subject, properties := range known {
		switch words := strings.Fields(subject); {
		case words[0] == "option" && !e.facts.has(subject, properties) && words[1] != "repozo":
			e.tryOption(ctx, words[1], words[2])
		case words[0] == "arguments" && !e.facts.has(subject, properties):
			// The message shows that the command has tried to open the file.
			if out, code := e.try(ctx, words[1], "missing.fs"); code == 1 && strings.Contains(out, "missing.fs") {
				e.add(subject, "1 required")
			}
		}
	}
}

// tryOption records an option that the parser accepts. With --help, no command does anything.
func (e *extractor) tryOption(ctx context.Context, command, name string) {
	subject := "option " + command + " " + name
	switch {
	case e.succeeds(ctx, command, "--help", name):
		e.add(subject, "switch")
	case e.succeeds(ctx, command, "--help", name, "1s"):
		e.add(subject, "value")
		if e.namesTargets(ctx, command, name) {
			e.add(subject, "repeatable", "setting targets")
		}
	}
}

// namesTargets reports whether an option, given twice, ships to both its values instead of the configured target.
func (e *extractor) namesTargets(ctx context.Context, command, name string) bool {
	dir, err := os.MkdirTemp(e.dir, "")
	if err != nil || command != "backup" && command != "ship" {
		return false
	}
	settings := fmt.Sprintf("data: %s/Data.fs\nrepository: %[1]s/repo\ntargets: [%[1]s/configured]\n", dir)
	err = errors.Join(os.WriteFile(dir+"/site.yaml", []byte(settings), 0o600),
		os.WriteFile(dir+"/Data.fs", fixtures.Plain(), 0o600))
	for _, sub := range []string{"/repo", "/configured", "/one", "/two"} {
		err = errors.Join(err, os.Mkdir(dir+sub, 0o700))
	}
	isFilled := func(sub string) bool {
		_, err := os.Stat(dir + sub + "/log")
		return err == nil
	}
	return err == nil && e.succeeds(ctx, "backup", "-f", dir+"/Data.fs", "-r", dir+"/repo") &&
		e.succeeds(ctx, command, "--config", dir+"/site.yaml", name, dir+"/one", name, dir+"/two") &&
		isFilled("/one") && isFilled("/two") && !isFilled("/configured")
}
