package main

import (
	"context"
	"strings"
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
	}
}
