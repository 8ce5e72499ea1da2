package app

import (
	"cmp"
	"os"
	"slices"
	"strings"
	"time"
	"unicode"

	"zodbrepl/filestorage/moment"
	"zodbrepl/internal/text/plain"
)

// typedOption is an option of a command line with too many arguments.
type typedOption struct {
	phrase
	stray []string // the words after it that may be the rest of its value
}

// corrected returns the advice for a command line with the wrong number of arguments, as a line that has the right
// number; "" if there is none. It quotes values with spaces, and gives the only argument of a command that takes none
// to an option.
func (l CommandLine) corrected(v *Values) string {
	options, arguments := l.split()
	n := len(l.Command.Arguments)
	for i := len(options) - 1; i >= 0 && len(arguments) < n && FindFlag(v.flags, "path") == nil; i-- {
		if o := &options[i]; len(o.stray) > 0 {
			last := len(o.stray) - 1
			arguments, o.stray = append(arguments, o.stray[last]), o.stray[:last]
		}
	}
	advice, words := "", []string{"zodbrepl", l.Command.Name}
	for _, o := range options {
		if words = append(words, o.words...); len(o.stray) > 0 {
			words[len(words)-1] += " " + strings.Join(o.stray, " ")
			advice = "a value with spaces needs quotes"
		}
	}
	if n == 0 && len(arguments) == 1 && arguments[0] == v.options.Shared().Storage && len(options) == 0 {
		words, arguments, advice = append(words, "--storage", arguments[0]), nil, "give it with --storage"
	}
	for _, name := range []string{"data", "repository", "target"} {
		isTyped := slices.ContainsFunc(options, func(o typedOption) bool { return o.name == name })
		if n == 0 && len(arguments) == 1 && FindFlag(v.flags, name) != nil && !v.isSet(name) && !isTyped &&
			(name != "target" || l.Command.Is.Has(NeedsTarget)) {
			words, arguments = append(words, "--"+name, arguments[0]), nil
			advice = cmp.Or(advice, "give it with --"+name)
		}
	}
	hasOutput := slices.ContainsFunc(options, func(o typedOption) bool { return o.name == "output" || o.name == "o" })
	if n == 1 && len(arguments) == 2 && FindFlag(v.flags, "output") != nil && !hasOutput && advice == "" {
		words = append(words, "-o", arguments[1])
		arguments = arguments[:1]
		advice = "give the output with -o"
	}
	if advice == "" || !l.Command.Takes(len(arguments)) {
		return ""
	}
	if slices.ContainsFunc(arguments, func(word string) bool { return strings.HasPrefix(word, "-") }) {
		words = append(words, "--")
	}
	return advice + ": " + shellLine(append(words, arguments...))
}

// split returns the options, each with the words that may continue its value, and the other arguments.
func (l CommandLine) split() (options []typedOption, arguments []string) {
	continues := false // the value of the last option
	for _, p := range phrasesOf(l.words[2:], l.Command.AcceptedFlags()) {
		switch word := p.words[0]; {
		case p.kind != argumentPhrase:
			options, continues = append(options, typedOption{phrase: p}), l.Command.takesSpaces(p.name)
		case continues && !strings.HasPrefix(word, "/") && !IsRegularFile(word):
			o := &options[len(options)-1]
			o.stray = append(o.stray, word)
		default:
			arguments, continues = append(arguments, word), false
		}
	}
	return options, arguments
}

// splitsMoment reports whether an optional argument would take the end of a moment: "du --since yesterday 14:00".
func (l CommandLine) splitsMoment() bool {
	if len(l.Arguments) == 0 || !l.Command.Takes(0) {
		return false
	}
	options, _ := l.split()
	return slices.ContainsFunc(options, func(o typedOption) bool {
		_, err := moment.Parse(o.words[len(o.words)-1]+" "+strings.Join(o.stray, " "), time.Now())
		return HasWord("at since", o.name) && o.stray != nil && err == nil
	})
}

// takesSpaces reports whether the value of an option often has several words.
func (c *Command) takesSpaces(option string) bool {
	return slices.Contains([]string{"at", "since", "name", "drop-name", "path", "description"}, option) ||
		c.Is.Has(SpansMoments) && (option == "from" || option == "to")
}

func IsRegularFile(path string) bool {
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
