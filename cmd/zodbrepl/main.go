// Command zodbrepl replicates a ZODB Data.fs: incremental backups into a repository that repozo reads, a standby that
// can be promoted, and recovery of any moment.
package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"path/filepath"
	"runtime"
	"runtime/debug"
	"runtime/metrics"
	"slices"
	"strings"
	"syscall"
	"unicode"

	"github.com/urfave/cli/v2"

	"zodbrepl/internal/fault"
	"zodbrepl/internal/plain"
	"zodbrepl/transport"
)

// The kernel gives a signal for the process to its first thread. That one only waits: were it in a call that never
// returns, as one to a silent file system, nobody would see the signal.
func init() { runtime.LockOSThread() }

func main() {
	if os.Getenv("GOGC") == "" {
		collectLater()
	}
	ended := make(chan int)
	go func() {
		code, done, report := aside(os.Args)
		if !done {
			code = run(os.Args, os.Stdout, standardError())
			report(code)
		}
		ended <- code
	}()
	os.Exit(<-ended)
}

// gcPercent is the GOGC of a process that uses much memory: garbage is at most a quarter of that. Commands reuse large
// buffers, so this costs little time, and it keeps every command under 100 MiB with any number of cores.
const gcPercent = 25

// roomyHeap is the size up to which the heap grows, in bytes, however little of it is in use. A long history has many
// small values, which would be scanned with every few MiB that are allocated.
const roomyHeap = 48 << 20

// roomyPercent is the GOGC with which the heap grows to roomyHeap when next to nothing is in use: the runtime never
// collects below 4 MiB times GOGC/100.
const roomyPercent = roomyHeap / (4 << 20) * 100

// startPercent is the GOGC before the first collection, which thus happens at 32 MiB instead of 4 MiB. A small
// increment is made without any collection; otherwise its growing buffers would be scanned half a dozen times.
const startPercent = 800

// collectLater sets startPercent, and after each collection the GOGC that follows from what is in use.
func collectLater() {
	debug.SetGCPercent(startPercent)
	afterCollection(func() {
		live := []metrics.Sample{{Name: "/gc/heap/live:bytes"}}
		metrics.Read(live)
		debug.SetGCPercent(percentFor(int(live[0].Value.Uint64())))
	})
}

// percentFor returns the GOGC when so many bytes are in use: the heap may grow to roomyHeap, or by gcPercent.
func percentFor(used int) int {
	if used < roomyHeap/(100+roomyPercent)*100 {
		return roomyPercent
	}
	return max(gcPercent, (roomyHeap-used)*100/used)
}

// afterCollection calls do after each collection.
func afterCollection(do func()) {
	runtime.AddCleanup(new([64]byte), func(int) { // the next collection frees it
		do()
		afterCollection(do)
	}, 0)
}

// run returns the exit code. Only here an error becomes one.
func run(args []string, stdout, stderr io.Writer) int {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	// Through a link named repozo, the program is repozo.
	if filepath.Base(args[0]) == "repozo" {
		return runRepozo(ctx, args[1:], stdout, stderr)
	}
	if len(args) > 1 && args[1] == "repozo" {
		return runRepozo(ctx, args[2:], stdout, stderr)
	}
	if len(args) > 1 && args[1] == "--version" {
		args = append([]string{args[0], "version"}, args[2:]...)
	}
	if len(args) > 1 && args[1] == "check" {
		return runCheck(ctx, args, stdout)
	}
	if len(args) == 3 && args[1] == "syncfs" { // not for people: ship runs it on the other host
		err := transport.ServeSyncfs(args[2], os.Stdin, stdout)
		if err != nil {
			fmt.Fprintf(&plain.Writer{W: stderr}, "zodbrepl: %s\n", fault.Explain(err))
		}
		return fault.ExitCode(err)
	}
	return fault.ExitCode(execute(ctx, args, stdout, stderr, ""))
}

// execute runs a command line. If it is for one of several databases, storage is its name, which the log and the error
// have, too.
func execute(ctx context.Context, args []string, stdout, stderr io.Writer, storage string) error {
	m := &messages{Writer: stderr}
	if !isTerminal(stderr) {
		stderr = m
	}
	app := newApp(stdout, stderr)
	app.Metadata = map[string]any{"args": args, "storage": storage}
	err := runApp(ctx, app, args)
	var shown *shownError
	if !errors.As(err, &shown) {
		err = stopped(ctx, err)
		if worth := m.worth(err); worth != nil {
			worth = complete(worth, args[1])
			if c, ok := app.Metadata["context"].(*cli.Context); ok {
				worth = advisorOf(c).explain(worth)
			}
			showError(app, storage, fault.Explain(worth))
		}
	}
	m.end(err)
	return err
}

// stopped returns the error of an operation, in words if a signal has ended it.
func stopped(ctx context.Context, err error) error {
	if ctx.Err() == nil || !errors.Is(err, context.Canceled) {
		return err
	}
	return fault.New(nil, "stopped by a signal").Keeping("%s", fault.Kept(err))
}

// showError prints the error of a command, as a line of its log if that is in JSON.
func showError(app *cli.App, storage, text string) {
	if c, ok := app.Metadata["context"].(*cli.Context); ok && c.String("log-format") == "json" {
		logger(c).Error(text)
		return
	}
	if storage != "" {
		text = storage + ": " + text
	}
	fmt.Fprintf(&plain.Writer{W: app.ErrWriter}, "zodbrepl: %s\n", text)
}

// complete adds the sentence about unchanged data, and to an error of usage the next step, where err has none.
func complete(err error, command string) error {
	sentence, writes := unchanged[command]
	switch {
	case errors.Is(err, fault.Usage):
		sentence = "nothing was done"
		if fault.Next(err) == "" {
			err = fault.New(nil, "").Because(err).Remedy("zodbrepl %s --help shows the options", command)
		}
	case !writes:
		sentence = "nothing was changed; files were only read"
	}
	return keeping(err, sentence)
}

// shownError is an error that the user has seen already.
type shownError struct{ error }

func (e *shownError) Unwrap() error { return e.error }

func newApp(stdout, stderr io.Writer) *cli.App {
	return &cli.App{
		Name:  "zodbrepl",
		Usage: "a promotable copy of a ZODB Data.fs, and every moment of its past",
		UsageText: "zodbrepl COMMAND [options]\n\nzodbrepl COMMAND --help shows the options,\nan example and the " +
			"exit codes of a command.",
		Writer: stdout, ErrWriter: stderr,
		HideVersion:               true,
		DisableSliceFlagSeparator: true, // paths may hold commas
		ExitErrHandler:            func(*cli.Context, error) {},
		OnUsageError: func(_ *cli.Context, err error, _ bool) error {
			return fault.New(fault.Usage, "command line").Because(err).Remedy("zodbrepl --help lists the commands")
		},
		Commands: []*cli.Command{
			backupCommand(), shipCommand(), watchCommand(), promoteCommand(), handoverCommand(), rejoinCommand(),
			statusCommand(), checkCommand(), serveCommand(), recoverCommand(), drillCommand(), verifyCommand(),
			listCommand(), logCommand(), pruneCommand(), waitCommand(),
			inspectCommand(), diffCommand(), checkFSCommand(), indexCommand(), repozoCommand(),
			configCommand(), versionCommand(),
		},
		Action: func(c *cli.Context) error {
			if c.NArg() > 0 {
				return fault.New(fault.Usage, "unknown command %q", c.Args().First()).
					Remedy("zodbrepl --help lists the commands")
			}
			if err := cli.ShowAppHelp(c); err != nil {
				return err
			}
			return &shownError{fault.Usage}
		},
	}
}

// command completes a command: it takes exactly the named arguments, and its help shows an example and the exit codes.
func command(cmd *cli.Command, arguments []string, text, example string, codes ...int) *cli.Command {
	var b strings.Builder
	fmt.Fprintf(&b, "%s\n\nExample:\n   %s\n\nExit codes:", text, strings.ReplaceAll(example, "\n", "\n   "))
	for _, code := range append([]int{0, 1, 2}, codes...) {
		fmt.Fprintf(&b, "\n   %2d  %s", code, exitCodes[code])
	}
	cmd.Description = b.String()
	cmd.OnUsageError = func(_ *cli.Context, err error, _ bool) error {
		text := strings.TrimSuffix(err.Error(), ": parse error")
		option := text[strings.LastIndex(text, " -")+1:]
		return fault.New(fault.Usage, "command line").Because(explained(cmd.Flags, strings.Trim(option, "-"), err))
	}
	cmd.ArgsUsage = " "
	if len(arguments) > 0 {
		cmd.ArgsUsage = strings.Join(arguments, " ")
	}
	configurable(cmd)
	for i, f := range cmd.Flags {
		cmd.Flags[i] = ownFlag(f)
	}
	cmd.Before = func(c *cli.Context) error {
		c.App.Metadata["context"] = c
		if parsed, ok := c.App.Metadata[parsedKey].(func()); ok {
			parsed()
		}
		if err := worksOn(runtime.GOOS, c.Command.Name, os.Geteuid()); err != nil {
			return err
		}
		line := c.LocalFlagNames()
		storages, err := configure(c)
		if err = cmp.Or(err, cleanPaths(c)); err != nil {
			return err
		}
		if m, ok := c.App.ErrWriter.(*messages); ok && len(storages) < 2 {
			m.begin(c)
		}
		if len(storages) > 1 && c.NArg() == len(arguments) {
			c.App.Metadata["storages"] = storages
			return nil
		}
		return cmp.Or(checkArguments(c, arguments), checkUsed(c, line))
	}
	return cmd
}

// needed is an option that a command cannot do without. The check of cli would print the whole help.
type needed struct{ *cli.StringFlag }

// checkArguments returns an error unless the command has exactly the named arguments, and its needed options.
func checkArguments(c *cli.Context, arguments []string) error {
	if n := len(arguments); c.NArg() != n {
		want := "no argument"
		if n > 0 {
			want = strings.Join(arguments, " ")
		}
		got := c.Args().Slice()
		for i := range got {
			got[i] = transport.WithoutPassword(got[i])
		}
		e := fault.New(fault.Usage, "%s takes %s, got %q", c.Command.Name, want, got)
		if line := reordered(c, n); line != "" {
			return e.Remedy("options come before arguments: %s", line)
		}
		if c.NArg() > n {
			return e.Remedy("options come before arguments; zodbrepl %s --help shows them", c.Command.Name)
		}
		return e
	}
	for _, f := range c.Command.Flags {
		if f, ok := f.(needed); ok && c.String(f.Name) == "" {
			return fault.New(fault.Usage, "%s: --%s is required", c.Command.Name, f.Name)
		}
	}
	return nil
}

// reordered returns the command line with the options before its n arguments, and the only argument of a command that
// takes none as its --data or --repository; "" when that would not be right either.
func reordered(c *cli.Context, n int) string {
	line, rest := c.App.Metadata["args"].([]string), c.Args().Slice()
	i := slices.IndexFunc(rest, func(arg string) bool { return strings.HasPrefix(arg, "-") })
	if i < 0 {
		i = len(rest)
	}
	arguments, options := rest[:i], rest[i:]
	for _, name := range []string{"data", "repository"} {
		has := slices.ContainsFunc(c.Command.Flags, func(f cli.Flag) bool { return f.Names()[0] == name })
		if n == 0 && len(arguments) == 1 && has && !c.IsSet(name) {
			arguments, options = nil, append([]string{"--" + name, arguments[0]}, options...)
		}
	}
	if len(arguments) != n {
		return ""
	}
	words := slices.Concat([]string{"zodbrepl"}, line[1:len(line)-len(rest)], options, arguments)
	for i, word := range words {
		w := transport.WithoutPassword(word)
		if words[i] = w; w == "" || strings.ContainsFunc(w, func(r rune) bool {
			return !unicode.IsLetter(r) && !unicode.IsDigit(r) && !strings.ContainsRune("-_./:=@,+%", r)
		}) {
			words[i] = "'" + strings.ReplaceAll(w, "'", `'\''`) + "'"
		}
	}
	return strings.Join(words, " ")
}

// unchanged has, for each command that writes, a sentence that is true whenever the command fails. Errors that know
// more have their own.
var unchanged = map[string]string{
	"backup":   "Data.fs and the earlier backups are unchanged",
	"ship":     "the repository and every increment already on a target are unchanged",
	"watch":    "no transaction of Data.fs was lost",
	"promote":  "no transaction of Data.fs was lost",
	"handover": "no transaction of Data.fs was lost",
	"rejoin":   "no transaction of Data.fs was lost",
	"recover":  "the repository is unchanged, and no transaction of an existing output was lost",
	"drill":    "every backup is unchanged",
	"index":    "Data.fs is unchanged",
	"repozo":   "Data.fs and the newest backup are unchanged",
}

var exitCodes = map[int]string{
	0:  "done",
	1:  "failed",
	2:  "usage: the command line is wrong; nothing was done",
	3:  "refused: this node's role forbids it",
	4:  "verification failed: stored bytes are damaged",
	5:  "divergence: the two histories differ",
	6:  "gap: an increment is missing or incomplete",
	75: "busy: another run holds the lock; try again later",
}

// keeping adds the sentence about unchanged data to an error that has none.
func keeping(err error, sentence string) error {
	if err == nil || fault.Kept(err) != "" {
		return err
	}
	return fault.New(nil, "").Because(err).Keeping("%s", sentence)
}
