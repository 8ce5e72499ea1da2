package main

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
)

var (
	commandLine = regexp.MustCompile(`(?m)^ +([a-z][a-z-]*)(?:, [a-z]+)*  +\S`)
	usageLine   = regexp.MustCompile(`(?m)^ +zodbrepl [a-z-]+ \[options\](.*)$`)
	exitLine    = regexp.MustCompile(`(?m)^ +(\d+)  ([^:,;\n]+)`)
	namesLine   = regexp.MustCompile(`(?m)^   --[a-z-]+(?:, --[a-z-]+)*,?$`) // of shared options
	// An option, the placeholder of its value, and its description with the deeply indented lines that continue it.
	optionLines = regexp.MustCompile(`(?m)^   (?:(-\w), |    )(--[a-z0-9-]+)( \S)?(.*(?:\n {20,}.*)*)`)
)

// help returns the help text that lists everything: of the program, or of a command.
func (e *extractor) help(ctx context.Context, command ...string) (string, error) {
	return e.run(ctx, append(command, "--help")...)
}

// overview returns the list of all commands, and the descriptions of the options that a command's help only names.
// A release without these topics lists all commands in its help, and describes each option with its command.
func (e *extractor) overview(ctx context.Context) (commands, shared string, err error) {
	commands, code := e.try(ctx, "help", "commands")
	if code != 0 {
		commands, err = e.help(ctx)
		return commands, "", err
	}
	shared, err = e.run(ctx, "help", "options")
	return commands, shared, err
}

// namedOptions returns the descriptions of the shared options that the help of a command names.
func namedOptions(help, shared string) (text string) {
	names := strings.Fields(strings.ReplaceAll(strings.Join(namesLine.FindAllString(help, -1), " "), ",", ""))
	for _, m := range optionLines.FindAllStringSubmatch(shared, -1) {
		if slices.Contains(names, m[2]) {
			text += m[0] + "\n"
		}
	}
	return text
}

// commands reads the help texts, which the program generates from its commands and options.
func (e *extractor) commands(ctx context.Context) error {
	text, shared, err := e.overview(ctx)
	if err != nil {
		return err
	}
	for _, m := range commandLine.FindAllStringSubmatch(text, -1) {
		name := m[1]
		if name == "help" {
			continue
		}
		text, err := e.help(ctx, name)
		if err != nil {
			return err
		}
		e.add("command " + name)
		e.arguments(name, text)
		e.options(ctx, name, text+namedOptions(text, shared))
		_, codes, _ := strings.Cut(text, "Exit codes:")
		for _, m := range exitLine.FindAllStringSubmatch(codes, -1) {
			e.add("exit "+name+" "+m[1], m[2])
		}
	}
	return e.unlisted(ctx)
}

// arguments records how many a command requires. Their names in the help are wording, unless they are subcommands.
func (e *extractor) arguments(command, help string) {
	m := usageLine.FindStringSubmatch(help)
	if m == nil {
		return
	}
	required := 0
	for word := range strings.FieldsSeq(m[1]) {
		if !strings.HasPrefix(word, "[") {
			required++
		}
		for choice := range strings.SplitSeq(strings.Trim(word, "[]"), "|") {
			if choice == strings.ToLower(choice) {
				e.add("command " + command + " " + choice)
			}
		}
	}
	// A script that gives an argument keeps working when that becomes optional.
	for n := required; n <= len(strings.Fields(m[1])); n++ {
		e.add("arguments "+command, fmt.Sprint(n, " required"))
	}
}

func (e *extractor) options(ctx context.Context, command, help string) {
	for _, m := range optionLines.FindAllStringSubmatch(help, -1) {
		short, name, subject := m[1], m[2], "option "+command+" "+m[2]
		kind := "switch"
		if m[3] != "" {
			kind = "value"
		}
		if command == "repozo" { // its help is not generated, so the parser decides
			if kind = e.repozoKind(ctx, name); short != "" && e.repozoKind(ctx, short) != kind {
				short = ""
			}
		}
		e.add(subject, kind)
		if short != "" {
			e.add(subject, "alias "+short)
		}
		if strings.Contains(strings.Join(strings.Fields(m[4]), " "), "may be repeated") {
			e.add(subject, "repeatable")
		}
	}
}

func (e *extractor) repozoKind(ctx context.Context, option string) string {
	switch {
	case e.succeeds(ctx, "repozo", "--help", option):
		return "switch"
	case e.succeeds(ctx, "repozo", "--help", option, "x"):
		return "value"
	}
	return "refused"
}

// unlisted tries the command lines that the list of commands does not show.
func (e *extractor) unlisted(ctx context.Context) error {
	for _, name := range []string{"--version", "help"} {
		if e.succeeds(ctx, name) {
			e.add("command " + name)
		}
	}
	// ship runs it on other hosts, which may have another release. An unknown command would be an error of usage.
	if _, code := e.try(ctx, "syncfs", "missing"); code == 1 {
		e.add("command syncfs")
		e.add("arguments syncfs", "1 required")
	}
	link := *e
	link.binary = filepath.Join(e.dir, "repozo")
	if err := os.Symlink(e.binary, link.binary); err != nil {
		return err
	}
	if link.succeeds(ctx, "--help", "-B") {
		e.add("command repozo", "also through a link named repozo")
	}
	return nil
}
