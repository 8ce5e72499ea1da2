package main

import (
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
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/cmd/zodbrepl/internal/site"
)

// Every run of the program in these tests, in a process of its own or not, is reviewed: each command in a next step
// that it prints must work as it is printed. A fault fails the package, so a next step needs no test of its own.

// reviewVariable names the file that collects the faults from all processes.
const reviewVariable = "STEP_REVIEW"

var reviewFile = os.Getenv(reviewVariable)

// reviewing runs the tests, and fails if one of them has provoked a next step with a fault.
type reviewing struct{ *testing.M }

func (m reviewing) Run() int {
	f, err := os.CreateTemp("", "review")
	if err != nil {
		panic(err)
	}
	defer os.Remove(f.Name())
	reviewFile = f.Name()
	os.Setenv(reviewVariable, reviewFile)
	code := m.M.Run()
	if faults, err := io.ReadAll(f); err != nil || len(faults) > 0 {
		fmt.Printf("--- FAIL: next steps that do not work as printed (%v)\n%s", err, faults)
		return 1
	}
	return code
}

// reviewed is runUntil with the review.
func reviewed(ctx context.Context, args []string, stdout, stderr io.Writer) int {
	var printed excerpt
	code := runUntil(ctx, args, printed.tee(stdout), printed.tee(stderr))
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

// excerpt keeps what a run prints, except for a Data.fs.
type excerpt struct{ output }

// tee copies what is written to w. A terminal or the journal must stay one, and is not reviewed.
func (e *excerpt) tee(w io.Writer) io.Writer {
	if isTerminal(w) || os.Getenv("JOURNAL_STREAM") != "" {
		return w
	}
	return io.MultiWriter(w, writerFunc(func(b []byte) (int, error) {
		if slices.Contains(b, 0) {
			return len(b), nil
		}
		return e.Write(b)
	}))
}

type writerFunc func([]byte) (int, error)

func (f writerFunc) Write(b []byte) (int, error) { return f(b) }

var (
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
func wordsOf(c *command, text string) (words []string) {
	flags := c.acceptedFlags()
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
			f, ok := findFlag(flags, strings.TrimLeft(word, "-")).(interface{ TakesValue() bool })
			isValue = ok && f.TakesValue()
		case !c.takes(arguments), arguments < len(c.arguments) && strings.ContainsAny(word, "/."):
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
	run := sync.OnceValues(func() ([]*common, error) { return optionsOf(args) })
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
			c := findCommand(line[at[2]:at[3]])
			if c == nil || c.ownShortHelp != "" {
				continue
			}
			words := wordsOf(c, line[at[1]:])
			if slices.Contains(words, "--help") || mention.MatchString(line[at[1]:]) {
				continue
			}
			p := printedCommand{command: c, words: words, line: line, all: strings.Join(lines, "\n")}
			if err := p.check(run()); err != nil {
				faults = append(faults, fmt.Sprintf("%v: [%s %s] in: %s", err, c.name, strings.Join(words, " "), line))
			}
		}
	}
	return faults
}

// optionsOf resolves a command line as the program does, and returns the options for each database.
func optionsOf(args []string) (all []*common, err error) {
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	if args = commandFirst(args); commandOf(args).ownShortHelp != "" {
		o, err := parseRepozo(args[2:])
		return []*common{o.paths()}, err
	}
	r, err := newRequest(ctx, args, io.Discard, io.Discard)
	for _, j := range r.jobs {
		all, err = append(all, j.options.shared()), cmp.Or(err, j.unresolved, j.invalid)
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
	*command
	words     []string
	line, all string // its alternative, and all that were printed
}

// check returns why the command does not work. runs are the options of the command line that has printed it.
func (p printedCommand) check(runs []*common, invalid error) error {
	line := slices.Concat([]string{"zodbrepl", p.name}, p.words)
	if _, err := parse(line, io.Discard, io.Discard); err != nil || invalid != nil { // it corrects one mistake
		return err
	}
	d := newDraft(p.command, p.words)
	switch {
	case onAnotherHost.MatchString(p.line) && d.has("config"):
		return errors.New("another host gets the --config of this one")
	case cmp.Or(d.path("data"), d.path("repository"), d.path("from")) != "":
	case onAnotherHost.MatchString(p.line), onTheMaster.MatchString(p.line),
		strings.Contains(p.all, "run "+p.name+" on the master,"):
		return nil
	}
	all, err := optionsOf(line)
	if err != nil && strings.HasPrefix(err.Error(), "environment variable") { // one that the run did not need
		return nil
	} else if err != nil {
		return err
	}
	c, run := all[0], runs[0]
	if i := slices.IndexFunc(runs, func(r *common) bool { return r.storage == c.storage }); i >= 0 {
		run = runs[i]
	}
	if run.storage != "" && len(all) > len(runs) {
		return errors.New("it is for all databases")
	}
	return cmp.Or(p.checkPlaceholders(d, run), p.checkDatabase(d, c, run))
}

// checkPlaceholders allows only those that are explained, and whose value the run does not have.
func (p printedCommand) checkPlaceholders(d *draft, run *common) error {
	has := map[string]bool{"data": run.data != "", "blobs": run.blobs != "",
		"repository": run.repository != "" && !p.use.Has(site.Ships|site.Promotes),
		"from":       run.from != "" && run.use.Has(site.Follows), p.optionOf("targets"): len(run.db.Targets) > 0}
	for _, o := range d.options {
		switch value := cmp.Or(o.value, o.spelled); {
		case !placeholder.MatchString(value):
		case !strings.Contains(p.all, "for "+value+", give"):
			return fmt.Errorf("nothing says what to give for %s", value)
		case has[o.name] && value != "EMPTY-DIR" && (value != "OTHER" || len(run.db.Targets) > 0):
			return fmt.Errorf("the run knows what %s stands for", value)
		}
	}
	return nil
}

// checkDatabase compares the options of the command with those of the run.
func (p printedCommand) checkDatabase(d *draft, c, run *common) error {
	switch {
	case p.optionOf("targets") == "to" && len(c.db.Targets) == 0:
		return errors.New("it has no target")
	case p.use.Has(site.Ships) && c.db.Repository.Local() == "":
		return errors.New("its repository is not a plain directory")
	case p.use.Has(site.Repairs) && c.data == "" && c.db.OtherCopies(patience) == nil:
		return errors.New("it knows no other copy")
	case c.storage != "" && run.storage != "" && c.storage != run.storage,
		c.data != "" && run.data != "" && !d.has("data") && !site.IsSamePath(c.data, run.data):
		return errors.New("it is for another database")
	}
	for _, a := range c.db.Addresses() {
		own := a.Among(run.db.Addresses()...)
		switch isSource := a == c.db.Repository || a == c.db.From; {
		case own.Key != "" && a.Key == "":
			return fmt.Errorf("%s has lost its key", a)
		case a.IsBucket && !strings.Contains(a.String(), "?") && strings.Contains(own.String(), "?"):
			return fmt.Errorf("%s has lost its options", a)
		case isSource && p.use.Has(site.Decrypts) && !d.has("quick") && a.IsSealed():
			return fmt.Errorf("the key of %s cannot decrypt", a)
		}
	}
	return nil
}

func TestTheReviewFindsEachKindOfFault(t *testing.T) {
	t.Chdir(t.TempDir())
	said(t, 0, "keygen -o keys")
	run := strings.Fields("zodbrepl backup -f /Data.fs -r /own --ship s3://b/p?region=x --key keys/writer.key")
	for step, want := range map[string]string{
		"run zodbrepl backup --full -f /Data.fs -r /own, then wait": "",
		"zodbrepl verify reads everything":                          "",
		`one\x0aanother`:                                            "an escaped line break",
		"zodbrepl list -r /own --unknown":                           "unknown option",
		"zodbrepl repair -r /own":                                   "no other copy",
		"zodbrepl rejoin":                                           "--data is required",
		"zodbrepl ship --anew -r /own":                              "it has no target",
		"zodbrepl ship -r sftp://h/x --to /own":                     "not a plain directory",
		"zodbrepl recover -r /own -o FILE":                          "nothing says what to give",
		"zodbrepl list -r REPOSITORY\n    for REPOSITORY, give one": "the run knows",
		"zodbrepl list -r s3://b/p?region=x":                        "has lost its key",
		"zodbrepl drill -r s3://b/p?region=x --key keys/writer.key": "cannot decrypt",
		"on the standby: zodbrepl status --config /z":               "another host gets",
	} {
		for _, printed := range []string{"  next: " + step, fmt.Sprintf("level=WARN next=%q", step)} {
			faults := strings.Join(review(run, printed), "\n")
			require.Contains(t, faults, want, printed)
			require.Equal(t, want == "", faults == "", faults)
		}
	}
	require.NotEmpty(t, review(strings.Fields("zodbrepl recover --if-missing -r /own -o /x"), "next: give --at 03f6"))
}
