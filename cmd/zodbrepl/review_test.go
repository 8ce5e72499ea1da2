package main

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"zodbrepl/cmd/zodbrepl/internal/app"
	"zodbrepl/cmd/zodbrepl/internal/journald"
	"zodbrepl/cmd/zodbrepl/internal/site"
)

// Every run of the program in these tests, in a process of its own or not, is reviewed: each command in a next step
// that it prints must work as it is printed. A fault fails the package, so a next step needs no test of its own.
//
// scripts/interop/built compiles this file into the program that the tests in scripts/ run. So it uses nothing of the
// other tests.

// reviewLimit is a watchdog against a hang.
const reviewLimit = 2 * time.Minute

// reviewVariable names the file that collects the faults from all processes.
const reviewVariable = "STEP_REVIEW"

var reviewFile = os.Getenv(reviewVariable)

// The tests in scripts/ replace the environment, so their file is beside the program.
func init() {
	self, _ := os.Executable()
	if _, err := os.Stat(self + ".review"); err == nil {
		reviewFile, program = self+".review", reviewed
	}
}

// reviewed is runUntil with the review.
func reviewed(ctx context.Context, args []string, stdout, stderr io.Writer) int {
	var printed excerpt
	code := runUntil(ctx, args, printed.tee(stdout), printed.tee(stderr))
	if printed.String() == "" || isTraced() {
		return code
	}
	faults := review(args, printed.String())
	if faults == nil {
		return code
	}
	f, err := os.OpenFile(reviewFile, os.O_APPEND|os.O_WRONLY, 0)
	if err == nil {
		_, err = fmt.Fprintf(f, "after %q:\n    %s\n", args[1:], strings.Join(faults, "\n    "))
		err = cmp.Or(err, f.Close())
	}
	if err != nil { // the test has started the process as another user, or with an environment of its own
		panic(fmt.Sprint("next steps that do not work as printed: ", faults))
	}
	return code
}

// isTraced reports whether a test counts the system calls of this process or lets them fail, also those of a review.
func isTraced() bool {
	status, err := os.ReadFile("/proc/self/status")
	return err == nil && !bytes.Contains(status, []byte("TracerPid:\t0\n"))
}

// excerpt keeps what a run prints from its first next step on, up to maxExcerpt bytes: tests measure memory.
type excerpt struct {
	mu   sync.Mutex
	text []byte
}

const maxExcerpt = 1 << 20

// String returns the text without the journal's priorities and a terminal's colours.
func (e *excerpt) String() string {
	e.mu.Lock()
	defer e.mu.Unlock()
	return markup.ReplaceAllString(string(e.text), "")
}

// tee copies what is written to w. A terminal or the journal stays one.
func (e *excerpt) tee(w io.Writer) io.Writer {
	return journald.Wrap(w, func(w io.Writer) io.Writer { return teed{w, e} })
}

type teed struct {
	w  io.Writer
	to *excerpt
}

func (t teed) Unwrap() io.Writer { return t.w }

func (t teed) Write(b []byte) (int, error) {
	// Neither a Data.fs nor the screen of status --watch, which cuts off what does not fit.
	isText := bytes.IndexByte(b, 0) < 0 && !bytes.HasPrefix(b, []byte("\x1b[H"))
	t.to.mu.Lock()
	if isText && len(t.to.text) < maxExcerpt && (t.to.text != nil || bytes.Contains(b, []byte("next"))) {
		t.to.text = append(t.to.text, b...)
	}
	t.to.mu.Unlock()
	return t.w.Write(b)
}

var (
	markup     = regexp.MustCompile(`(?m)^<\d>|\x1b\[[\d;]*m`)
	quotedStep = regexp.MustCompile(`(?:\b(next)=|"(next\w*|msg)": ?)("(?:[^"\\]|\\.)*")`)
	textStep   = regexp.MustCompile(`(?m)^ *next:? +(.*(?:\n(?:    +\S|  zodbrepl |  for ).*)*)`)
	commandAt  = regexp.MustCompile(`\bzodbrepl ([a-z-]+)`)
	shellWord  = regexp.MustCompile(`^ ((?:'[^']*'|\$'\\n'|\\'|"[^"]*"|[^\s'"()])+)`)
	// A command for another host cannot have the paths of this one. The master may be this host.
	onAnotherHost = regexp.MustCompile(`\bon (the|that) (standby|successor|(other )?host|(new|old) master)\b|` +
		`\b(run|start) there\b|\bzodbrepl \w+ (there|on a standby)\b`)
	onTheMaster = regexp.MustCompile(`\bon the master\b`)
	addedOption = regexp.MustCompile(`(?:\bgive|\badd|\bwith|\bor|:)(?: -r \S+)? --([a-z-]+)`)
	// mention matches the words after a command that is only mentioned, or is to be repeated.
	mention     = regexp.MustCompile(`^ (again|with the same|and zodbrepl|has|show|[a-z]+s)\b`)
	placeholder = regexp.MustCompile(`^[A-Z][A-Z.-]+$`)
)

// stepsIn returns the alternatives of the next steps in an output: in errors, results, JSON and logs.
func stepsIn(text string) (lines []string) {
	for _, m := range quotedStep.FindAllStringSubmatch(text, -1) {
		if value, _ := strconv.Unquote(m[3]); m[2] == "msg" {
			lines = append(lines, stepsIn(value)...)
		} else {
			lines = append(lines, strings.Split(value, "\n")...)
		}
	}
	for _, m := range textStep.FindAllStringSubmatch(text, -1) {
		lines = append(lines, strings.Split(strings.ReplaceAll(m[1], ":\n  zodbrepl", ": zodbrepl"), "\n")...)
	}
	return slices.Compact(slices.Sorted(slices.Values(lines)))
}

// wordsOf returns the words of the command with which a text begins, as a shell reads them.
func wordsOf(c *app.Command, text string) (words []string) {
	flags := c.AcceptedFlags()
	for isValue, arguments := false, 0; ; {
		m := shellWord.FindStringSubmatch(text)
		if m == nil {
			return words
		}
		word := strings.TrimRight(m[1], ",;:")
		switch {
		case isValue:
			isValue = false
		case strings.HasPrefix(word, "-"):
			f, ok := app.FindFlag(flags, strings.TrimLeft(word, "-")).(interface{ TakesValue() bool })
			isValue = ok && f.TakesValue()
		case !c.Takes(arguments), arguments < len(c.Arguments) && strings.ContainsAny(word, "/."):
			arguments++
		default:
			return words
		}
		words = append(words, strings.NewReplacer(`$'\n'`, "\n", `\'`, "'", "'", "").Replace(word))
		if text = text[1+len(word):]; word != m[1] {
			return words
		}
	}
}

// review returns the faults of the next steps that a command line has printed.
func review(args []string, printed string) (faults []string) {
	lines := stepsIn(printed)
	run := sync.OnceValues(func() ([]*app.Common, error) { return optionsOf(args) })
	for _, line := range lines {
		if strings.Contains(line, `\x0a`) && !strings.Contains(strings.Join(args, ""), "\n") {
			faults = append(faults, "an escaped line break: "+line)
		}
		for _, m := range addedOption.FindAllStringSubmatch(line, -1) {
			if _, err := run(); err == nil && isRefused(args, m[1]) && !strings.Contains(printed, "takes no --"+m[1]) {
				faults = append(faults, "the command refuses --"+m[1]+": "+line)
			}
		}
		for _, at := range commandAt.FindAllStringSubmatchIndex(line, -1) {
			c := app.FindCommand(line[at[2]:at[3]])
			if c == nil || c.OwnShortHelp != "" {
				continue
			}
			words := wordsOf(c, line[at[1]:])
			if slices.Contains(words, "--help") || mention.MatchString(line[at[1]:]) {
				continue
			}
			p := printedCommand{Command: c, words: words, line: line, all: strings.Join(lines, "\n")}
			if err := p.check(run()); err != nil {
				faults = append(faults, fmt.Sprintf("%v: [%s %s] in: %s", err, c.Name, strings.Join(words, " "), line))
			}
		}
	}
	return faults
}

// optionsOf resolves a command line as the program does, and returns the options for each database.
func optionsOf(args []string) (all []*app.Common, err error) {
	ctx, cancel := context.WithTimeout(context.Background(), reviewLimit)
	defer cancel()
	if args = app.CommandFirst(args); app.CommandOf(args).OwnShortHelp != "" {
		o, err := parseRepozo(args[2:])
		return []*app.Common{o.paths()}, err
	}
	r, err := app.NewRequest(ctx, args, io.Discard, io.Discard)
	for _, j := range r.Jobs {
		all, err = append(all, j.Options.Shared()), cmp.Or(err, j.Unresolved, j.Invalid)
	}
	return all, err
}

// isRefused reports whether a command line, in its mode, refuses an option that it has.
func isRefused(args []string, option string) bool {
	_, err := optionsOf(append(slices.Clone(args), "--"+option+"=1"))
	return err != nil && strings.Contains(err.Error(), "--"+option+" cannot be used")
}

// printedCommand is a command in a next step.
type printedCommand struct {
	*app.Command
	words     []string
	line, all string          // its alternative, and all that were printed
	parsed    app.CommandLine // set by check
}

// value returns the value of an option by its long name, or "" if the command does not have the option.
func (p printedCommand) value(name string) string {
	for _, o := range p.parsed.Given {
		if o.Name == name {
			return cmp.Or(o.Values...)
		}
	}
	return ""
}

// hasPath reports whether the command selects its database by a path that is no placeholder.
func (p printedCommand) hasPath() bool {
	return slices.ContainsFunc([]string{"data", "repository", "from"}, func(name string) bool {
		return !slices.Contains([]string{"", "DATA.FS", "DIR", "REPOSITORY", "TARGET", "OTHER"}, p.value(name))
	})
}

// check returns why the command does not work. runs are the options of the command line that has printed it.
func (p printedCommand) check(runs []*app.Common, invalid error) error {
	line := slices.Concat([]string{"zodbrepl", p.Name}, p.words)
	parsed, err := app.Parse(line, io.Discard, io.Discard)
	if err != nil || invalid != nil { // it corrects one mistake
		return err
	}
	p.parsed = parsed
	hasConfig := slices.Contains(p.words, "--config") // the parser would also take it from the environment
	switch {
	case onAnotherHost.MatchString(p.line) && hasConfig:
		return errors.New("another host gets the --config of this one")
	case p.hasPath():
	case onAnotherHost.MatchString(p.line), onTheMaster.MatchString(p.line),
		strings.Contains(p.all, "run that "+p.Name+" on the master,"):
		return nil
	}
	all, err := optionsOf(line)
	if err != nil && strings.HasPrefix(err.Error(), "environment variable") { // one that the run did not need
		return nil
	} else if err != nil {
		return err
	}
	c, run := all[0], runs[0]
	if i := slices.IndexFunc(runs, func(r *app.Common) bool { return r.Storage == c.Storage }); i >= 0 {
		run = runs[i]
	}
	if run.Storage != "" && len(all) > len(runs) {
		return errors.New("it is for all databases")
	}
	return cmp.Or(p.checkPlaceholders(run), p.checkDatabase(c, run))
}

// checkPlaceholders allows only those that are explained, and whose value the run does not have.
func (p printedCommand) checkPlaceholders(run *app.Common) error {
	has := map[string]bool{"data": run.Data != "", "blobs": run.Blobs != "",
		"repository": run.Repository != "" && !p.Use.Has(site.Ships|site.Promotes),
		"from":       run.From != "" && run.Use.Has(site.Follows), p.OptionOf("targets"): len(run.DB.Targets) > 0}
	for _, o := range slices.Concat(p.parsed.Given, []app.GivenOption{{Values: p.parsed.Arguments}}) {
		for _, value := range o.Values {
			switch {
			case !placeholder.MatchString(value):
			case !strings.Contains(p.all, "for "+value+", give"):
				return fmt.Errorf("nothing says what to give for %s", value)
			case (value == "OTHER" || value == "TARGET") && len(run.DB.Targets) == 0:
			case has[o.Name] && value != "EMPTY-DIR":
				return fmt.Errorf("the run knows what %s stands for", value)
			}
		}
	}
	return nil
}

// checkDatabase compares the options of the command with those of the run.
func (p printedCommand) checkDatabase(c, run *app.Common) error {
	switch {
	case p.Is.Has(app.NeedsTarget) && len(c.DB.Targets) == 0:
		return errors.New("it has no target")
	case p.Use.Has(site.Ships) && c.DB.Repository.Local() == "":
		return errors.New("its repository is not a plain directory")
	case p.Use.Has(site.Repairs) && c.Data == "" && c.DB.Fallbacks(context.Background(), reviewLimit) == nil:
		return errors.New("it knows no other copy")
	case c.Storage != run.Storage && strings.Contains(p.line, "the database "+c.Storage+":"): // the step says so
		return nil
	case c.Storage != "" && run.Storage != "" && c.Storage != run.Storage,
		c.Data != "" && run.Data != "" && p.value("data") == "" && !site.IsSamePath(c.Data, run.Data):
		return errors.New("it is for another database")
	}
	for _, a := range c.DB.Addresses() {
		own := a.Among(run.DB.Addresses()...)
		switch isSource := a == c.DB.Repository || a == c.DB.From; {
		case own.Key != "" && a.Key == "":
			return fmt.Errorf("%s has lost its key", a)
		case a.IsBucket && !strings.Contains(a.String(), "?") && strings.Contains(own.String(), "?"):
			return fmt.Errorf("%s has lost its options", a)
		case isSource && p.Use.Has(site.Decrypts) && p.value("quick") == "" && a.IsSealed():
			return fmt.Errorf("the key of %s cannot decrypt", a)
		}
	}
	return nil
}
