package main

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
)

// program is zodbrepl as its help texts describe it.
type program struct {
	summary, usage string
	commands       []command
	shared         string // the descriptions of the options that the help of a command only names
}

type command struct {
	name, summary, usage string
	group                string // the heading above it in the list of commands
	text                 string // the description, which is not indented, and the options
	options              []option
	choices              []string // the arguments that are possible, if the usage lists them: check|show|example
}

type option struct {
	short, name string // "f", "data"
	value       string // what its value is; "" if it has none
	text        string
}

var (
	optionLine  = regexp.MustCompile(`^   (?:-(\w), |    )--([a-z-]+)(?: (\S+(?: \S+)*))?(?:  +(\S.*))?$`)
	commandLine = regexp.MustCompile(`^   ([a-z-]+) +(\S.*)$`)
	groupLine   = regexp.MustCompile(`^  ([A-Z].*):$`)                       // a heading among commands or options
	namesLine   = regexp.MustCompile(`(?m)^   --[a-z-]+(?:, --[a-z-]+)*,?$`) // of shared options
	choices     = regexp.MustCompile(`[a-z]+(\|[a-z]+)+`)
)

// readHelp reads the help texts. run runs the program and returns its output.
func readHelp(run func(args ...string) (string, error)) (program, error) {
	text, err := run("help", "commands")
	if err != nil {
		return program{}, err
	}
	shared, err := run("help", "options")
	if err != nil {
		return program{}, err
	}

	p := program{summary: summary(text), usage: section(text, "USAGE"), shared: shared}
	group := ""
	for line := range strings.SplitSeq(section(text, "COMMANDS"), "\n") {
		if m := groupLine.FindStringSubmatch(line); m != nil {
			group = m[1]
		}
		m := commandLine.FindStringSubmatch(line)
		if m == nil {
			continue
		}
		c := command{name: m[1], summary: m[2], group: group}
		help, err := run(c.name, "--help")
		if err != nil {
			return p, err
		}
		if text := section(help, "DESCRIPTION"); text != "" {
			c.usage = strings.TrimSpace(section(help, "USAGE"))
			c.text = strings.TrimSpace(strings.ReplaceAll("\n"+text, "\n   ", "\n"))
			c.text += "\n\n" + section(help, "OPTIONS")
		} else { // repozo has a text of its own
			c.usage, c.text = "zodbrepl "+c.name+" [options]", help
		}
		c.options = append(readOptions(c.text), namedOptions(c.text, shared)...)
		if len(c.options) == 0 {
			return p, fmt.Errorf("the help of %s has no options", c.name)
		}
		c.choices = strings.Split(choices.FindString(c.usage), "|")
		p.commands = append(p.commands, c)
	}
	if len(p.commands) == 0 {
		return p, fmt.Errorf("the help has no commands")
	}
	return p, nil
}

// section returns the lines below a heading, as they are.
func section(help, heading string) string {
	_, rest, _ := strings.Cut("\n"+help, "\n"+heading+":\n")
	if end := regexp.MustCompile(`(?m)^[A-Z][A-Z ]*:$`).FindStringIndex(rest); end != nil {
		rest = rest[:end[0]]
	}
	return strings.TrimRight(rest, "\n ")
}

func summary(help string) string {
	_, text, _ := strings.Cut(section(help, "NAME"), " - ")
	return text
}

func readOptions(text string) (options []option) {
	in := false
	for _, line := range strings.Split(text, "\n") {
		if m := optionLine.FindStringSubmatch(line); m != nil {
			options, in = append(options, option{m[1], m[2], m[3], m[4]}), true
		} else if in = in && strings.HasPrefix(line, deep); in {
			o := &options[len(options)-1]
			o.text = strings.TrimSpace(o.text + " " + strings.TrimSpace(line))
		}
	}
	return options
}

// namedOptions returns the shared options that the text of a command names, with their descriptions.
func namedOptions(text, shared string) []option {
	names := strings.Fields(strings.ReplaceAll(strings.Join(namesLine.FindAllString(text, -1), " "), ",", ""))
	return slices.DeleteFunc(readOptions(shared), func(o option) bool { return !slices.Contains(names, "--"+o.name) })
}

// deep is the least indentation of the further lines of an option.
const deep = "                    "
