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

// help returns the help text of a command, complete. cli would print each option and its description on one
// line, however long.
func (c *command) help() string {
	var b strings.Builder
	fmt.Fprintf(&b, "NAME:\n   zodbrepl %s - %s\n\n", c.name, c.usage)
	fmt.Fprintf(&b, "USAGE:\n   %s\n\n",
		strings.TrimSpace("zodbrepl "+c.name+" [options] "+strings.Join(c.arguments, " ")))
	fmt.Fprintf(&b, "DESCRIPTION:\n%s\n\nOPTIONS:\n", indent(c.description(), 3))
	help := &cli.BoolFlag{Name: "help", Aliases: []string{"h"}, Usage: "show help"} // cli writes into its own
	for _, f := range append(c.flagsOf(c.options()), help) {
		b.WriteString(optionHelp(f))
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
