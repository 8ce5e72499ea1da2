package lostwork

import (
	"io"
	"slices"
	"strings"

	"zodbrepl/internal/fault"
	"zodbrepl/internal/text/plain"
)

// Footer collects the commands of the rows of a list, and prints each kind of command once, below the list. A kind
// that only one row has is printed in full. Otherwise it is a form with placeholders, whose values the rows show.
type Footer struct {
	// At is the value of --at for the rows that show no moment; "": they need no --at.
	At    string
	kinds []*commandKind
}

// RowCommand is a command about the item of one row.
type RowCommand struct {
	// Command does not have the options that select the database. Line has them.
	Command fault.Command
	Line    string
}

// commandKind merges the commands that have one purpose.
type commandKind struct {
	purpose, name string
	firstLines    []string // of the first row that has this kind
	needsForm     bool     // another row has a different command
	options       []option // of all rows, with placeholders
}

// option is an option that selects an item or its output, with its value. Any other word of a command has no value.
type option struct{ name, value string }

// placeholders maps each option whose value differs from row to row to its form in the command below the list.
var placeholders = map[string]option{
	"--path":  {"--path", "PATH"},
	"--oid":   {"--path", "PATH"},
	"--at":    {"--at", "MOMENT"},
	"--field": {"--field", "FIELD"},
	"-o":      {"-o", "FILE"},
}

// rowLabels has the options whose values a row must show. Its path is in its first line.
var rowLabels = map[string]string{"--oid": "oid", "--at": "moment", "--field": "field"}

// Add records the commands of a row, and ends the row with the values that a form needs.
func (f *Footer) Add(row io.Writer, commands ...RowCommand) {
	known := len(f.kinds)
	var values []string
	for _, c := range commands {
		kind := f.kindOf(c.Command)
		if slices.Index(f.kinds, kind) >= known {
			kind.firstLines = append(kind.firstLines, c.Line)
		}
		kind.needsForm = kind.needsForm || !slices.Contains(kind.firstLines, c.Line)

		for _, o := range optionsOf(c.Command) {
			general, isVariable := placeholders[o.name]
			if !isVariable || o == (option{"--at", f.At}) {
				kind.addOption(o)
				continue
			}

			kind.addOption(general)
			value := rowLabels[o.name] + " " + o.value
			if rowLabels[o.name] != "" && !slices.Contains(values, value) {
				values = append(values, value)
			}
		}
	}

	if values != nil {
		plain.Fprintf(row, "  %s\n", strings.Join(values, ", "))
	}
}

func (f *Footer) kindOf(c fault.Command) *commandKind {
	purpose := purposeOf(c)
	for _, kind := range f.kinds {
		if kind.purpose == purpose {
			return kind
		}
	}

	kind := &commandKind{purpose: purpose, name: c.Name}
	f.kinds = append(f.kinds, kind)
	return kind
}

func purposeOf(c fault.Command) string {
	switch {
	case c.Name == "dump":
		return "to write the file or the text of an item"
	case c.Name == "export":
		return "to export an item"
	case slices.Contains(c.Args(), "--diff"):
		return "to see the old and new values of an item"
	case slices.Contains(c.Args(), "--referrers"):
		return "to find an item that still exists"
	}
	return "to show an item"
}

func optionsOf(c fault.Command) (all []option) {
	for args := c.Args(); len(args) > 0; args = args[1:] {
		o := option{name: args[0]}
		if _, hasValue := placeholders[o.name]; hasValue {
			args = args[1:]
			o.value = args[0]
		}
		all = append(all, o)
	}
	return all
}

// addOption adds an option to the form. A placeholder replaces a value that only some rows have.
func (k *commandKind) addOption(o option) {
	i := slices.IndexFunc(k.options, func(known option) bool { return known.name == o.name })
	if i < 0 {
		k.options = append(k.options, o)
	} else if k.options[i] != o {
		k.options[i] = placeholders[o.name]
	}
}

// Print prints the commands. complete adds the options that select the database to a form.
func (f *Footer) Print(w io.Writer, complete func(fault.Command) string) {
	var inForms []option
	for _, kind := range f.kinds {
		lines := kind.firstLines
		if kind.needsForm {
			lines = []string{complete(kind.form())}
			inForms = append(inForms, kind.options...)
		}

		plain.Fprintf(w, "%s:\n", kind.purpose)
		for _, line := range lines {
			plain.Fprintf(w, "  %s\n", line)
		}
	}

	withoutMoment := "leave out --at"
	if f.At != "" {
		withoutMoment = "give " + f.At
	}
	for _, note := range []struct{ option, text string }{
		{"--path", "the path of a row, or its oid if it shows one"},
		{"--at", "the moment of that row; if it shows none, " + withoutMoment},
		{"--field", "a field of that row; if it shows none, leave out --field"},
	} {
		if o := placeholders[note.option]; slices.Contains(inForms, o) {
			plain.Fprintf(w, "for %s, give %s\n", o.value, note.text)
		}
	}
}

func (k *commandKind) form() fault.Command {
	c := fault.Run(k.name)
	for _, o := range k.options {
		c = c.With(o.name)
		if o.value != "" {
			c = c.With(o.value)
		}
	}
	return c
}
