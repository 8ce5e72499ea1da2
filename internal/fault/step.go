package fault

import (
	"fmt"
	"log/slog"
	"regexp"
	"slices"
	"strings"
	"sync"
)

// Command is a zodbrepl command that a next step asks the operator to run. Most errors do not know the options that
// select the database; the command line adds them when it prints the step. A command that a sentence only mentions
// ("zodbrepl verify reads everything"), or that is for another host, where the paths differ, is plain text instead.
type Command struct {
	Name string
	args string // each after a NUL, which no argument can contain; a string keeps the type comparable
	// IsForMaster: this host cannot run it, and does not know the options of the one that can.
	IsForMaster bool
	// Freed is the copy of a command of OrPrune that is complete. No option may be added to it.
	Freed string

	// Creates is the repository of an IfNew, which has a text in place of a name and options.
	Creates string
	text    string

	script string // the words of a RunScript before its options, with NULs between them
}

// IfNew returns the last alternative of a step, which creates a missing repository. A storage cannot tell a new one
// from one that is down. The command line can, and then replaces this by the zero Command, which is no text.
func IfNew(where, format string, args ...any) Command {
	return Command{Creates: where, text: "\n" + Stepf(format, args...).String()}
}

// IfNewDirectory is IfNew for a repository that mkdir creates at path, unless that has a MisplacedOption.
func IfNewDirectory(where, path, condition string) Command {
	if advice := MisplacedOption(path); advice != "" {
		return Command{text: "\n" + advice}
	}
	return IfNew(where, "%s: mkdir -p %s", condition, Quote(path))
}

var optionOfURL = regexp.MustCompile(`[?&][a-z][a-z-]*=`)

// MisplacedOption returns the advice for a missing directory whose path seems to have an option of a URL, or "".
// Creating that directory would put the backups beside the intended one, perhaps on another disk.
func MisplacedOption(path string) string {
	if !optionOfURL.MatchString(path) {
		return ""
	}
	return "if the path was meant to have options: only a URL has them, after a '?', as in " +
		"file:///path?name=value&name=value"
}

// Run returns the command with these options and values: Run("recover", "--at", tid).
func Run(name string, args ...any) Command { return Command{Name: name}.With(args...) }

// With returns the command with more options and values.
func (c Command) With(args ...any) Command {
	for _, arg := range args {
		c.args += "\x00" + fmt.Sprint(arg)
	}
	return c
}

// Args returns the options and values.
func (c Command) Args() []string { return strings.Split(c.args, "\x00")[1:] }

// String returns the command line, quoted for a shell.
func (c Command) String() string {
	if c.Name == "" {
		return c.text
	}
	words := append(c.program(), c.Args()...)
	for i, word := range words {
		words[i] = Quote(word)
	}
	return strings.Join(words, " ")
}

// Step is a next step: a text with a line for each alternative, and the commands in it. The zero value is no step.
// Steps are comparable, so that cmp.Or chooses the first of several.
type Step struct {
	before  string  // the text before the command
	command Command // without a name at the end of the step
	rest    any     // a Step; nil at the end
}

// Text returns a step without commands, such as one that was stored as text.
func Text(text string) Step { return Step{before: text} }

// Stepf formats a step. A Command or a Step among args keeps its commands. A path or a URL is quoted for a shell.
// Only the format and a nested Step begin alternatives: a line break in any other argument is escaped.
func Stepf(format string, args ...any) Step {
	// The text is formatted twice, with a byte in place of each nested step: 0, and then its number. So the two texts
	// differ exactly where the nested steps belong, whatever the other arguments contain.
	zeros, numbers := slices.Clone(args), slices.Clone(args)
	var nested []Step
	for i, arg := range args {
		if command, ok := arg.(Command); ok {
			arg = command.Step()
		}
		if step, ok := arg.(Step); ok {
			nested = append(nested, step)
			zeros[i], numbers[i] = "\x00", string(rune(len(nested)))
		} else if text := fmt.Sprint(arg); isLocation(text) {
			zeros[i], numbers[i] = Quote(text), Quote(text)
		} else if strings.Contains(text, "\n") {
			text = strings.ReplaceAll(text, "\n", `\x0a`)
			zeros[i], numbers[i] = text, text
		}
	}
	text, marked := fmt.Sprintf(format, zeros...), fmt.Sprintf(format, numbers...)
	var all Step
	start := 0
	for i := range len(text) {
		if text[i] != marked[i] {
			all, start = all.then(Text(text[start:i])).then(nested[marked[i]-1]), i+1
		}
	}
	return all.then(Text(text[start:]))
}

// isLocation reports whether a text is an absolute path or a URL, and is not quoted yet.
func isLocation(text string) bool {
	scheme, _, url := strings.Cut(text, "://")
	return strings.HasPrefix(text, "/") || url && !strings.ContainsAny(scheme, " '")
}

// Step returns the step that is this command alone.
func (c Command) Step() Step { return Step{command: c, rest: Step{}} }

// then returns s followed by next.
func (s Step) then(next Step) Step {
	if rest, ok := s.rest.(Step); ok {
		s.rest = rest.then(next)
		return s
	}
	next.before = s.before + next.before
	return next
}

// Map returns the step with each command replaced by the result of change.
func (s Step) Map(change func(Command) Command) Step {
	if rest, ok := s.rest.(Step); ok {
		s.command, s.rest = change(s.command), rest.Map(change)
	}
	return s
}

// placeholders stand for values in a command. The command line replaces those that it knows.
var placeholders = map[string]string{
	"DATA.FS":      "the path of the Data.fs",
	"DIR":          "the blob directory of the Data.fs",
	"REPOSITORY":   "a directory or URL that the current master backs up or ships to",
	"TARGET":       "a target of the database",
	"OTHER":        "the path or URL of that other copy: the master's repository, or another target",
	"EMPTY-DIR":    "an empty directory",
	"FILE":         "the path of a new file",
	KeptCount:      "the number of the newest backups to keep; zodbrepl list shows them",
	"MOMENT":       "the recovery point",
	"RECOVERY.KEY": "the path of recovery.key: writer.key cannot decrypt",
	"COPY":         "the path of a copy of recovery.key that you have stored elsewhere",
	"SSH-COMMAND":  "the command with which this host reaches that server",
	ZEOAddress:     "HOST:PORT or the socket of the ZEO server; without ZEO, stop Zope and run repair again",
}

// IsPlaceholder reports whether a word of a command stands for a value.
func IsPlaceholder(word string) bool { return placeholders[word] != "" }

// The words about a Command.IsForMaster. They need no line of their own after a text that ends with onMaster.
const onMaster, usualOptions = "on the master", ", adding its usual options"

// String returns the text with its commands, and a line for each thing in them that is left to the operator.
func (s Step) String() string {
	text, notes := "", []string{}
	note := func(line string) {
		if !slices.Contains(notes, line) {
			notes = append(notes, line)
		}
	}
	for ; s.rest != nil; s = s.rest.(Step) {
		text += s.before
		switch before, isSaid := strings.CutSuffix(text, onMaster+": "); {
		case !s.command.IsForMaster, isSaid && slices.Contains(s.command.Args(), "--storage"):
		case isSaid:
			text = before + onMaster + usualOptions + ": "
		default:
			note("\nrun that " + s.command.Name + " " + onMaster + usualOptions)
		}
		text += s.command.String()
		for _, line := range s.command.Notes() {
			note("\n" + line)
		}
	}
	text += s.before
	if strings.Contains(text, "key") {
		for _, match := range pipedKey().FindAllStringSubmatch(text, -1) {
			line := "\nfor " + match[1] + ", give the key again, as a file or a new pipe"
			if !strings.Contains(text, line) { // a stored step has it already
				note(line)
			}
		}
	}
	return text + strings.Join(notes, "")
}

// pipedKey matches a key whose path is a placeholder, too: it means nothing to the next process.
var pipedKey = sync.OnceValue(func() *regexp.Regexp {
	return regexp.MustCompile(`(?:--key |[?&]key=)(/dev/stdin|/(?:dev|proc/self)/fd/\d+)`)
})

// MarshalText implements encoding.TextMarshaler.
func (s Step) MarshalText() ([]byte, error) { return []byte(s.String()), nil }

// UnmarshalText implements encoding.TextUnmarshaler. The step has the text, and no commands.
func (s *Step) UnmarshalText(text []byte) error {
	*s = Text(string(text))
	return nil
}

// LogValue implements slog.LogValuer. A handler can complete the commands of a step that is logged as a value.
func (s Step) LogValue() slog.Value { return slog.StringValue(s.String()) }

// Parts returns the form in which a step is stored with its commands. Texts and commands alternate, and a text comes
// first and last. A text is a list of one string; a command is its name and its arguments.
func (s Step) Parts() [][]string {
	if rest, ok := s.rest.(Step); ok && s.command.Name == "" {
		return Text(s.before + s.command.text).then(rest).Parts()
	} else if ok {
		command := append([]string{s.command.Name}, s.command.Args()...)
		return append([][]string{{s.before}, command}, rest.Parts()...)
	}
	return [][]string{{s.before}}
}

// FromParts is the reverse of Parts.
func FromParts(parts [][]string) (s Step) {
	for i, part := range parts {
		if i%2 == 0 || len(part) == 0 {
			s = s.then(Text(strings.Join(part, "")))
			continue
		}
		command := Command{Name: part[0]}
		for _, arg := range part[1:] {
			command = command.With(arg)
		}
		s = s.then(command.Step())
	}
	return s
}
