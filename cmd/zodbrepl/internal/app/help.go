package app

import (
	"fmt"
	"slices"
	"strings"

	"github.com/urfave/cli/v2"

	"zodbrepl/cmd/zodbrepl/internal/ui"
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

// helpTopics are what the command help explains besides the commands.
var helpTopics = map[string]func() string{"commands": commandsHelp, "options": sharedOptionsHelp}

// programHelp returns the help text of zodbrepl itself, which fits a screen.
func programHelp() string {
	var others []string
	for _, c := range AllCommands {
		if !HasWord(usualCommands, c.Name) {
			others = append(others, c.Name)
		}
	}
	slices.Sort(others)

	return "zodbrepl - backup and replication for ZODB\nCOMMANDS:\n" + commandList(usualCommands) + "\n" +
		strings.Join(ui.Wrap("Other commands: "+strings.Join(others, ", "), helpWidth), "\n") + `

With several sites or databases on a host, --storage NAME selects one.
zodbrepl COMMAND -h shows an example, and --help the options and exit codes.
zodbrepl help commands lists all commands, zodbrepl help options shared options.
`
}

// commandsHelp returns the list of all commands by task.
func commandsHelp() string {
	text := `NAME:
   zodbrepl - backup and replication for ZODB

USAGE:
   zodbrepl COMMAND [options]

   zodbrepl COMMAND -h shows an example and the common options of a command.
   zodbrepl COMMAND --help shows all its options and its exit codes.
   Options may also stand before the command, and after its arguments.

COMMANDS:`
	for _, g := range commandGroups {
		text += "\n  " + g.Title + ":\n" + commandList(g.Names)
	}
	return text + "   help, h   show the usual commands, or the full help of a command\n"
}

// commandList returns a line for each of the names, which are separated by spaces.
func commandList(names string) string {
	var b strings.Builder
	for name := range strings.FieldsSeq(names) {
		fmt.Fprintf(&b, "   %-9s %s\n", name, FindCommand(name).Usage)
	}
	return b.String()
}

// sharedOptionsHelp returns the descriptions of the options that nearly every command has.
func sharedOptionsHelp() string {
	text := `Nearly every command has these options. The --help of a command names those that
it takes, and describes one only if it has another meaning there.

OPTIONS:
`
	for _, f := range sharedFlags() {
		text += optionHelp(f)
	}
	return text
}

// synopsis returns the form of the command line.
func (c *Command) synopsis() string {
	return strings.TrimSpace("zodbrepl " + c.Name + " [options] " + strings.Join(c.Arguments, " "))
}

// shortHelp returns the help text of a command that fits a screen.
func (c *Command) shortHelp() string {
	if c.OwnShortHelp != "" {
		return c.OwnShortHelp
	}
	var b strings.Builder
	fmt.Fprintf(&b, "zodbrepl %s - %s\n\nUsage:\n   %s\n\nExample:\n%s\n\nCommon options:\n", c.Name, c.Usage,
		c.synopsis(), indent(c.Example, 3))
	flags := c.FlagsOf(c.Options())
	for name := range strings.FieldsSeq(c.Usual) {
		b.WriteString(optionHelp(FindFlag(flags, name)))
	}
	fmt.Fprintf(&b, "\nzodbrepl %s --help shows the details, all options and the exit codes.\n", c.Name)
	return b.String()
}

// help returns the help text of a command, complete. cli would print each option and its description on one
// line, however long.
func (c *Command) help() string {
	var b strings.Builder
	fmt.Fprintf(&b, "NAME:\n   zodbrepl %s - %s\n\nUSAGE:\n   %s\n\nDESCRIPTION:\n%s\n\nOPTIONS:\n", c.Name, c.Usage,
		c.synopsis(), indent(c.description(), 3))
	own, grouped, shared := c.groupedFlags()
	help := &cli.BoolFlag{Name: "help", Aliases: []string{"h"}, Usage: "show this help; -h shows a summary"}
	for _, f := range append(own, help) {
		b.WriteString(optionHelp(f))
	}
	for i, flags := range grouped {
		if len(flags) > 0 {
			fmt.Fprintf(&b, "\n  %s:\n", OptionGroups[i].Title)
		}
		for _, f := range flags {
			b.WriteString(optionHelp(f))
		}
	}
	if len(shared) > 0 {
		names := ui.Wrap(strings.Join(shared, ", "), helpWidth-3)
		fmt.Fprintf(&b, "\n  Shared options, which zodbrepl help options describes:\n%s\n",
			indent(strings.Join(names, "\n"), 3))
	}
	return b.String()
}

// optionHelp returns the lines of one option.
func optionHelp(f cli.Flag) string {
	usage, placeholder := UsageOf(f)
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
	lines := ui.Wrap(usage, helpWidth-optionColumn)
	if len(name)+2 > optionColumn {
		return name + "\n" + indent(strings.Join(lines, "\n"), optionColumn) + "\n"
	}
	text := indent(strings.Join(lines, "\n"), optionColumn)
	return name + text[len(name):] + "\n"
}

// UsageOf returns the description of an option, and the placeholder in it for the value, "" if there is none.
func UsageOf(f cli.Flag) (usage, placeholder string) {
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
