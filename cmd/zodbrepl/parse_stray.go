package main

import (
	"os"
	"slices"
	"strings"
	"unicode"

	"github.com/urfave/cli/v2"

	"zodbrepl/internal/plain"
)

// typedOption is an option of a command line with too many arguments.
type typedOption struct {
	name  string   // the long one; "": the command has no such option
	words []string // the option and its value
	stray []string // the words after it that may be the rest of its value
}

// corrected returns the advice for a command line with the wrong number of arguments, as a line that has the right
// number; "" if there is none. It quotes values with spaces, puts the options before the arguments, and gives the only
// argument of a command that takes none to an option.
func (l commandLine) corrected(v *values) string {
	options, arguments := l.split(v.flags)
	n := len(l.command.arguments)
	for i := len(options) - 1; i >= 0 && len(arguments) < n; i-- {
		if o := &options[i]; len(o.stray) > 0 {
			last := len(o.stray) - 1
			arguments, o.stray = append(arguments, o.stray[last]), o.stray[:last]
		}
	}
	advice, words := "options come before arguments", []string{"zodbrepl", l.words[1]}
	for _, o := range options {
		if words = append(words, o.words...); len(o.stray) > 0 {
			words[len(words)-1] += " " + strings.Join(o.stray, " ")
			advice = "a value with spaces needs quotes"
		}
	}
	for _, name := range []string{"path", "data", "repository"} {
		isTyped := slices.ContainsFunc(options, func(o typedOption) bool { return o.name == name })
		if n == 0 && len(arguments) == 1 && findFlag(v.flags, name) != nil && !v.isSet(name) && !isTyped &&
			(name != "path" || !isRegularFile(arguments[0])) {
			words, arguments = append(words, "--"+name, arguments[0]), nil
		}
	}
	if len(arguments) != n {
		return ""
	}
	if slices.ContainsFunc(arguments, func(word string) bool { return strings.HasPrefix(word, "-") }) {
		words = append(words, "--")
	}
	return advice + ": " + shellLine(append(words, arguments...))
}

// split returns the options and the arguments in any order. The parser stops at the first argument.
func (l commandLine) split(flags []cli.Flag) (options []typedOption, arguments []string) {
	continues := false // the value of the last option
	for rest := l.words[2:]; len(rest) > 0; rest = rest[1:] {
		switch word := rest[0]; {
		case word == "--":
			return options, append(arguments, rest[1:]...)
		case len(word) > 1 && word[0] == '-':
			o := typedOption{words: []string{word}}
			name, _, hasValue := strings.Cut(strings.TrimLeft(word, "-"), "=")
			if f := findFlag(slices.Concat(flags, l.command.aliasFlags(flags)), name); f != nil {
				o.name, _ = namesOf(f)
				if f.(cli.DocGenerationFlag).TakesValue() && !hasValue && len(rest) > 1 {
					rest, o.words = rest[1:], append(o.words, rest[1])
				}
			}
			options, continues = append(options, o), l.command.takesSpaces(o.name)
		case continues && !strings.HasPrefix(word, "/") && !isRegularFile(word):
			o := &options[len(options)-1]
			o.stray = append(o.stray, word)
		default:
			arguments, continues = append(arguments, word), false
		}
	}
	return options, arguments
}

// takesSpaces reports whether the value of an option often has several words.
func (c *command) takesSpaces(option string) bool {
	return slices.Contains([]string{"at", "name", "drop-name", "path", "description"}, option) ||
		c.name == "inspect" && (option == "from" || option == "to")
}

func isRegularFile(path string) bool {
	info, err := os.Stat(path)
	return err == nil && info.Mode().IsRegular()
}

// shellLine returns words for a shell, without the passwords of URLs.
func shellLine(words []string) string {
	quoted := make([]string, len(words))
	for i, word := range words {
		w := plain.WithoutPassword(word)
		if quoted[i] = w; w == "" || strings.ContainsFunc(w, func(r rune) bool {
			return !unicode.IsLetter(r) && !unicode.IsDigit(r) && !strings.ContainsRune("-_./:=@,+%", r)
		}) {
			quoted[i] = "'" + strings.ReplaceAll(w, "'", `'\''`) + "'"
		}
	}
	return strings.Join(quoted, " ")
}
