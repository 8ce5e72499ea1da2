package main

import (
	"fmt"
	"strings"
	"unicode/utf8"

	"github.com/urfave/cli/v2"
)

const (
	helpWidth    = 80 // columns of a help text
	optionColumn = 32 // where the description of an option begins
)

// helpKind is the help that a command line may ask for.
type helpKind int

const (
	noHelp    helpKind = iota
	shortHelp          // -h
	fullHelp           // --help, or the command help
)

// askedHelp returns the help to print if cli takes one of the words for a request for help.
func askedHelp(args []string) helpKind {
	kind := noHelp
	for _, word := range args {
		name, _, _ := strings.Cut(strings.TrimLeft(word, "-"), "=")
		switch {
		case name == "h" && strings.HasPrefix(word, "-"):
			kind = max(kind, shortHelp)
		case name == "h", name == "help":
			kind = fullHelp
		}
	}
	return kind
}

// programHelp returns the help text of zodbrepl itself.
func programHelp() string {
	var b strings.Builder
	b.WriteString(`NAME:
   zodbrepl - backup and replication for ZODB

USAGE:
   zodbrepl COMMAND [options]

   zodbrepl COMMAND -h shows an example and the common options of a command.
   zodbrepl COMMAND --help shows all its options and its exit codes.
   Options may also stand before the command, and after its arguments.

COMMANDS:`)
	for _, g := range commandGroups {
		fmt.Fprintf(&b, "\n  %s:\n", g.title)
		for name := range strings.FieldsSeq(g.names) {
			fmt.Fprintf(&b, "   %-9s %s\n", name, findCommand(name).usage)
		}
	}
	b.WriteString("   help, h   show this list, or the full help of a command\n")
	return b.String()
}

// synopsis returns the form of the command line.
func (c *command) synopsis() string {
	return strings.TrimSpace("zodbrepl " + c.name + " [options] " + strings.Join(c.arguments, " "))
}

// shortHelp returns the help text of a command that fits a screen.
func (c *command) shortHelp() string {
	if c.ownShortHelp != "" {
		return c.ownShortHelp
	}
	var b strings.Builder
	fmt.Fprintf(&b, "zodbrepl %s - %s\n\nUsage:\n   %s\n\nExample:\n%s\n\nCommon options:\n", c.name, c.usage,
		c.synopsis(), indent(c.example, 3))
	flags := c.flagsOf(c.options())
	for name := range strings.FieldsSeq(c.usual) {
		b.WriteString(optionHelp(findFlag(flags, name)))
	}
	fmt.Fprintf(&b, "\nzodbrepl %s --help shows the details, all options and the exit codes.\n", c.name)
	return b.String()
}

// help returns the help text of a command, complete. cli would print each option and its description on one
// line, however long.
func (c *command) help() string {
	var b strings.Builder
	fmt.Fprintf(&b, "NAME:\n   zodbrepl %s - %s\n\nUSAGE:\n   %s\n\nDESCRIPTION:\n%s\n\nOPTIONS:\n", c.name, c.usage,
		c.synopsis(), indent(c.description(), 3))
	own, grouped := c.groupedFlags()
	help := &cli.BoolFlag{Name: "help", Aliases: []string{"h"}, Usage: "show this help; -h shows a summary"}
	for _, f := range append(own, help) {
		b.WriteString(optionHelp(f))
	}
	for i, flags := range grouped {
		if len(flags) > 0 {
			fmt.Fprintf(&b, "\n  %s:\n", optionGroups[i].title)
		}
		for _, f := range flags {
			b.WriteString(optionHelp(f))
		}
	}
	return b.String()
}

// optionHelp returns the lines of one option.
func optionHelp(f cli.Flag) string {
	usage, placeholder := usageOf(f)
	switch text := f.(cli.DocGenerationFlag).GetDefaultText(); text {
	case "", "false", "0", "0s":
	default:
		usage += " (default: " + strings.Trim(text, `"`) + ")"
	}
	long, short := namesOf(f)
	name := "    --" + long
	if short != "" {
		name = "-" + short + ", --" + long
	}
	name = "   " + strings.TrimRight(name+" "+placeholder, " ")
	lines := wrap(usage, helpWidth-optionColumn)
	if len(name)+2 > optionColumn {
		return name + "\n" + indent(strings.Join(lines, "\n"), optionColumn) + "\n"
	}
	text := indent(strings.Join(lines, "\n"), optionColumn)
	return name + text[len(name):] + "\n"
}

// usageOf returns the description of an option, and the placeholder in it for the value, "" if there is none.
func usageOf(f cli.Flag) (usage, placeholder string) {
	before, rest, _ := strings.Cut(f.(cli.DocGenerationFlag).GetUsage(), "`")
	placeholder, after, _ := strings.Cut(rest, "`")
	return before + placeholder + after, placeholder
}

// indent puts n spaces before each line that is not empty.
func indent(text string, n int) string {
	lines := strings.Split(text, "\n")
	for i, line := range lines {
		if line != "" {
			lines[i] = strings.Repeat(" ", n) + line
		}
	}
	return strings.Join(lines, "\n")
}

// wrap breaks text into lines of at most width columns, except for a word that is longer.
func wrap(text string, width int) (lines []string) {
	line := ""
	for word := range strings.FieldsSeq(text) {
		if line != "" && utf8.RuneCountInString(line+word) >= width {
			lines = append(lines, line)
			line = ""
		}
		line = strings.TrimLeft(line+" "+word, " ")
	}
	return append(lines, line)
}
