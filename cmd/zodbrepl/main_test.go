package main

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"flag"
	"fmt"
	"io"
	"io/fs"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"runtime/debug"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/rogpeppe/go-internal/testscript"
	"github.com/stretchr/testify/require"

	"zodbrepl/cmd/zodbrepl/internal/app"
	"zodbrepl/cmd/zodbrepl/internal/setup"
	"zodbrepl/filestorage"
	"zodbrepl/fixtures"
	"zodbrepl/fixtures/fixturetest"
	"zodbrepl/internal/notify"
	"zodbrepl/internal/sys/lowimpact"
	"zodbrepl/restore/restoretest"
)

// The test binary is also the programs that the scripts in testdata/script run: started as zodbrepl or repozo, it is
// the whole command; started as grow, it writes transactions to a Data.fs as a ZODB does; as zeo, it has the Data.fs
// of a promoted node open until that is removed, as a server has it; as fakessh, it is an ssh; as cron, it runs a
// command line and prints the mail.
func TestMain(m *testing.M) {
	if os.Getenv("REAL_TIME_LIMITS") == "" {
		liftTimeLimits()
	}
	// Scripts spend much of their time waiting for the polls of other processes. -parallel takes precedence.
	if err := flag.Set("test.parallel", strconv.Itoa(3*runtime.GOMAXPROCS(0))); err != nil {
		panic(err)
	}
	program = reviewed
	serviceTiming.Tick, serviceTiming.Confirm = 25*time.Millisecond, 100*time.Millisecond
	serviceTiming.Check = 400 * time.Millisecond
	setup.Quiet = 0
	programs := map[string]func(){"zodbrepl": main, "repozo": main, "zeo": zeoMain, "fakessh": fakeSSH,
		"peak": peakMain, "cron": cronMain, "grow": func() { os.Exit(runGrow(os.Args, os.Stdout, os.Stderr)) }}
	if programs[filepath.Base(os.Args[0])] == nil {
		if flag.Parse(); !wantsOneProcess() {
			os.Exit(runInBatches())
		}
		time.Local = time.UTC   // as in the scripts
		debug.SetGCPercent(400) // next to nothing outlives a command
		setEnvironment(slices.DeleteFunc(os.Environ(), func(v string) bool { return strings.HasPrefix(v, "AWS_") }))
	}
	setEnvironment(withoutAWS(os.Environ()))
	testscript.Main(reviewing{m}, programs)
}

// withoutAWS keeps a process away from AWS, instance metadata and the user's credentials: without credentials, no
// request is sent. The variables of s3test take precedence.
func withoutAWS(env []string) []string {
	return append([]string{"AWS_EC2_METADATA_DISABLED=true", "AWS_CONFIG_FILE=" + os.DevNull,
		"AWS_SHARED_CREDENTIALS_FILE=" + os.DevNull}, env...)
}

// liftTimeLimits turns the timeouts that have no option into watchdogs, here and in the commands that the tests start:
// on a busy machine a healthy step may take longer than any of them. A script that waits for one of them to expire
// sets REAL_TIME_LIMITS.
func liftTimeLimits() {
	for _, limit := range []*time.Duration{&app.AdviceLimit, &app.ReportedLimit, &app.ShortPatience} {
		*limit = patience
	}
	app.SignalGrace = 2 * patience // a command that does not end by itself fails its test
	app.AdjustLimits = func(c *notify.Config) {
		c.Hooks.Grace, c.Hooks.Farewell, c.PostLimit, c.PostPause = patience, patience, patience, time.Millisecond
	}
	// A backup with a tenth of its share of a busy machine would not beat even those.
	app.ApplyNice = func(lowimpact.Priority) error { return nil }
}

// cronMain runs a command line as cron does, and prints all output: cron sends a mail if there is any.
func cronMain() {
	cmd := exec.Command("/bin/sh", "-c", os.Args[1])
	cmd.Stdout, cmd.Stderr = os.Stdout, os.Stdout
	_ = cmd.Run()
}

// peakMain runs a command and prints its peak of memory in KiB. A process begins with the peak of the one that starts
// it, and that of the tests is large: so the tests start this program, which is small.
func peakMain() {
	cmd := exec.Command(os.Args[1], os.Args[2:]...)
	cmd.Stdout, cmd.Stderr = os.Stdout, os.Stderr
	err := cmd.Run()
	if cmd.ProcessState == nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
	fmt.Fprintln(os.Stderr, "\npeak", cmd.ProcessState.SysUsage().(*syscall.Rusage).Maxrss)
	os.Exit(cmd.ProcessState.ExitCode())
}

func zeoMain() {
	data := os.Getenv("ZODBREPL_DATA")
	lock, err := filestorage.AcquireLock(data)
	if err != nil {
		fmt.Fprintln(os.Stderr, "zeo:", err)
		os.Exit(1)
	}
	defer lock.Release()
	for begun := time.Now(); err == nil && time.Since(begun) < 10*time.Minute; time.Sleep(100 * time.Millisecond) {
		_, err = os.Stat(data) // a test that is killed does not remove it
	}
}

// The scripts read like the operator's terminal. Commands of their own:
//
//	fixture NAME PATH          a copy of fixtures/data/NAME
//	treesum OUT PATH...        lists everything below PATH, with times and inodes, into OUT: to prove that nothing
//	                           changed
//	contents OUT PATH...       the same with names and contents only, and without lock files and hints
//	cmpbytes A B               the same bytes
//	prefix A B                 the bytes of A are those that B begins with, and B has more
//	flip FILE OFFSET[+MORE]    turns one byte over; a negative OFFSET counts from the end
//	cut FILE SIZE              truncates; a negative SIZE cuts off so much
//	sub FILE REGEXP NEW        replaces in a text file; it must match
//	isjson FILE COMMAND        JSON results of the command by its schema, and nothing else
//	tids FILE                  sets TID1, TIME1, POS1, TID2, ... of the transactions, and END
//	lock FILE                  takes ZODB's lock on a Data.fs, as a running server has it, until the script ends
//	vote FILE                  leaves a transaction in flight
//	glob VAR PATTERN           sets VAR to the only match
//	waitfor DIR REGEXP         waits until a standby status in DIR, or a file of the pattern DIR, matches
//	code N COMMAND...          the command ends with the exit code N
//	runbook HEADING [OLD NEW]  runs the commands below a heading in docs/, with other names in them
//	advised [OLD NEW]          runs the first command that the last output names as a next step, with other names
func TestScripts(t *testing.T) {
	scripts, err := filepath.Glob("testdata/script/*.txtar")
	require.NoError(t, err)
	data := filepath.Dir(fixturetest.Path(t, "plain.fs"))
	p := testscript.Params{
		Files:               scripts,
		RequireExplicitExec: true,
		RequireUniqueNames:  true,
		Setup: func(e *testscript.Env) error {
			e.Setenv("TZ", "UTC")
			e.Setenv("GORACE", os.Getenv("GORACE")) // without it, each process takes a second longer to end
			e.Setenv("DATA", data)
			e.Setenv(reviewVariable, reviewFile)
			return nil
		},
		Condition: func(name string) (bool, error) { return name == "race" && underRace(), nil },
		Cmds: map[string]func(ts *testscript.TestScript, neg bool, args []string){
			"fixture":  cmdFixture,
			"treesum":  func(ts *testscript.TestScript, _ bool, args []string) { cmdSum(ts, args, true) },
			"contents": func(ts *testscript.TestScript, _ bool, args []string) { cmdSum(ts, args, false) },
			"cmpbytes": cmdCompare, "expired": cmdExpired, "prefix": cmdPrefix,
			"flip": cmdFlip, "cut": cmdCut, "sub": cmdSub,
			"isjson": cmdJSON, "tids": cmdTIDs, "lock": cmdLock, "vote": cmdVote, "glob": cmdGlob, "code": cmdCode,
			"waitfor": cmdWaitFor,
			"runbook": cmdRunbook, "advised": cmdAdvised,
		},
	}
	if testing.Short() {
		p.Files = runInProcess(t, p)
	}
	testscript.Run(t, p)
}

// underRace reports whether the race detector is at work. It takes four times the memory, and makes each process start
// ten times as slowly.
func underRace() bool {
	info, _ := debug.ReadBuildInfo()
	return slices.Contains(info.Settings, debug.BuildSetting{Key: "-race", Value: "true"})
}

func want(ts *testscript.TestScript, neg, ok bool, usage string) {
	if neg || !ok {
		ts.Fatalf("usage: %s", usage)
	}
}

func read(ts *testscript.TestScript, path string) []byte {
	return []byte(ts.ReadFile(path))
}

func cmdFixture(ts *testscript.TestScript, neg bool, args []string) {
	want(ts, neg, len(args) == 2, "fixture NAME PATH")
	from, to := filepath.Join(ts.Getenv("DATA"), args[0]), ts.MkAbs(args[1])
	fi, err := os.Stat(from)
	ts.Check(err)
	if fi.IsDir() {
		ts.Check(os.CopyFS(to, os.DirFS(from)))
		return
	}
	b, err := os.ReadFile(from)
	ts.Check(err)
	ts.Check(os.WriteFile(to, b, 0o644))
}

// cmdSum writes a line for each file and directory: whatever a command may change shows in one of them.
func cmdSum(ts *testscript.TestScript, args []string, times bool) {
	want(ts, false, len(args) >= 2, "treesum OUT PATH...")
	var out bytes.Buffer
	for _, root := range args[1:] {
		err := filepath.WalkDir(ts.MkAbs(root), func(path string, d fs.DirEntry, err error) error {
			if errors.Is(err, fs.ErrNotExist) {
				fmt.Fprintf(&out, "%s missing\n", root)
				return nil
			}
			if err != nil {
				return err
			}
			if ext := filepath.Ext(path); !times && (ext == ".lock" || ext == ".zodbrepl-promote") {
				return nil
			}
			if !times && (d.Name() == "hints" || d.Name() == "findings") {
				return fs.SkipDir
			}
			fi, err := d.Info()
			if err != nil {
				return err
			}
			fmt.Fprintf(&out, "%s %s", path, fi.Mode())
			if times {
				fmt.Fprintf(&out, " %d %d", fi.ModTime().UnixNano(), fi.Sys().(*syscall.Stat_t).Ino)
			}
			switch {
			case fi.Mode().IsRegular():
				b, err := os.ReadFile(path)
				if err != nil {
					return err
				}
				fmt.Fprintf(&out, " %d %x", len(b), sha256.Sum256(b))
			case fi.Mode()&fs.ModeSymlink != 0:
				to, _ := os.Readlink(path)
				fmt.Fprintf(&out, " -> %s", to)
			}
			fmt.Fprintln(&out)
			return nil
		})
		ts.Check(err)
	}
	ts.Check(os.WriteFile(ts.MkAbs(args[0]), out.Bytes(), 0o644))
}

func cmdCompare(ts *testscript.TestScript, neg bool, args []string) {
	if len(args) != 2 {
		ts.Fatalf("usage: cmpbytes A B")
	}
	a, b := read(ts, args[0]), read(ts, args[1])
	if bytes.Equal(a, b) == neg {
		ts.Fatalf("%s (%d bytes) and %s (%d bytes): equal is %v", args[0], len(a), args[1], len(b), neg)
	}
}

// cmdExpired requires that B is A, followed by the empty transactions of a promotion or a rollback.
func cmdExpired(ts *testscript.TestScript, neg bool, args []string) {
	want(ts, neg, len(args) == 2, "expired A B")
	ts.Check(restoretest.CheckExpired(read(ts, args[0]), read(ts, args[1])))
}

func cmdPrefix(ts *testscript.TestScript, neg bool, args []string) {
	want(ts, neg, len(args) == 2, "prefix A B")
	a, b := read(ts, args[0]), read(ts, args[1])
	if len(a) >= len(b) || !bytes.HasPrefix(b, a) {
		ts.Fatalf("%s (%d bytes) is not what %s (%d bytes) begins with", args[0], len(a), args[1], len(b))
	}
}

func cmdFlip(ts *testscript.TestScript, neg bool, args []string) {
	want(ts, neg, len(args) == 2, "flip FILE OFFSET[+MORE]")
	b := read(ts, args[0])
	base, more, _ := strings.Cut(args[1], "+")
	i, err := strconv.Atoi(base)
	ts.Check(err)
	if i < 0 {
		i += len(b)
	}
	if more != "" {
		n, err := strconv.Atoi(more)
		ts.Check(err)
		i += n
	}
	b[i] ^= 0xff
	ts.Check(os.WriteFile(ts.MkAbs(args[0]), b, 0o644))
}

func cmdCut(ts *testscript.TestScript, neg bool, args []string) {
	want(ts, neg, len(args) == 2, "cut FILE SIZE")
	n, err := strconv.Atoi(args[1])
	ts.Check(err)
	if n < 0 {
		n += len(read(ts, args[0]))
	}
	ts.Check(os.Truncate(ts.MkAbs(args[0]), int64(n)))
}

func cmdSub(ts *testscript.TestScript, neg bool, args []string) {
	want(ts, neg, len(args) == 3, "sub FILE REGEXP NEW")
	re, err := regexp.Compile(args[1])
	ts.Check(err)
	b := read(ts, args[0])
	if !re.Match(b) {
		ts.Fatalf("%s: %s matches nothing", args[0], args[1])
	}
	ts.Check(os.WriteFile(ts.MkAbs(args[0]), re.ReplaceAll(b, []byte(args[2])), 0o644))
}

func cmdJSON(ts *testscript.TestScript, neg bool, args []string) {
	want(ts, neg, len(args) == 2, "isjson FILE COMMAND")
	ts.Check(checkJSON(args[1], read(ts, args[0])))
}

func cmdTIDs(ts *testscript.TestScript, neg bool, args []string) {
	want(ts, neg, len(args) == 1, "tids FILE")
	f, closer, err := filestorage.Open(ts.MkAbs(args[0]))
	ts.Check(err)
	defer closer.Close()
	n := 0
	for t, err := range f.Transactions(filestorage.MagicSize) {
		ts.Check(err)
		n++
		ts.Setenv(fmt.Sprintf("TID%d", n), t.TID.String())
		ts.Setenv(fmt.Sprintf("TIME%d", n), t.TID.Time().Format(time.RFC3339Nano))
		ts.Setenv(fmt.Sprintf("POS%d", n), strconv.FormatInt(t.Pos, 10))
		ts.Setenv("END", strconv.FormatInt(t.End(), 10))
	}
}

func cmdLock(ts *testscript.TestScript, neg bool, args []string) {
	want(ts, neg, len(args) == 1, "lock FILE")
	l, err := filestorage.AcquireLock(ts.MkAbs(args[0]))
	ts.Check(err)
	ts.Defer(func() { _ = l.Release() })
}

func cmdVote(ts *testscript.TestScript, neg bool, args []string) {
	want(ts, neg, len(args) == 1, "vote FILE")
	syscall.ForkLock.RLock() // a child of another script would have the file open for writing until its exec
	defer syscall.ForkLock.RUnlock()
	g, err := fixtures.Open(ts.MkAbs(args[0]), fixtures.Options{})
	ts.Check(err)
	defer g.Close()
	t := g.Begin("", "not committed", nil)
	t.Store(1, []byte("data"))
	ts.Check(t.Vote())
}

func cmdGlob(ts *testscript.TestScript, neg bool, args []string) {
	want(ts, neg, len(args) == 2, "glob VAR PATTERN")
	found, err := filepath.Glob(ts.MkAbs(args[1]))
	ts.Check(err)
	if len(found) != 1 {
		ts.Fatalf("%s matches %d files: %q", args[1], len(found), found)
	}
	ts.Setenv(args[0], found[0])
}

func cmdCode(ts *testscript.TestScript, neg bool, args []string) {
	want(ts, neg, len(args) >= 2, "code N COMMAND...")
	code, err := strconv.Atoi(args[0])
	ts.Check(err)
	got := 0
	var exit interface{ ExitCode() int }
	switch err := ts.Exec(args[1], args[2:]...); {
	case errors.As(err, &exit):
		got = exit.ExitCode()
	default:
		ts.Check(err)
	}
	if got != code {
		ts.Fatalf("exit code %d, should be %d", got, code)
	}
}

// statuses matches the standby statuses of a repository: their names are UUIDs, and those of temporary files are
// longer.
var statuses = "standby/" + strings.Repeat("?", 36)

func cmdWaitFor(ts *testscript.TestScript, neg bool, args []string) {
	want(ts, neg, len(args) == 2, "waitfor DIR REGEXP")
	re, err := regexp.Compile(args[1])
	ts.Check(err)
	pattern := ts.MkAbs(args[0])
	if !strings.Contains(pattern, "*") {
		pattern = filepath.Join(pattern, statuses)
	}
	for deadline := time.Now().Add(time.Minute); time.Now().Before(deadline); time.Sleep(10 * time.Millisecond) {
		found, err := filepath.Glob(pattern)
		ts.Check(err)
		for _, path := range found {
			if b, err := os.ReadFile(path); err == nil && re.Match(b) {
				return
			}
		}
	}
	ts.Fatalf("no standby status in %s matches %s", args[0], args[1])
}

// runGrow writes transactions to a Data.fs:
//
//	grow [-create] [-n COUNT] [-at TIME] [-pack] FILE
//
// They come half a second after TIME and every second after that (a tid is rounded down: on the full second, its time
// would be a second before); -pack packs at the end, up to the last one but one.
func runGrow(args []string, _, stderr io.Writer) (code int) {
	var (
		f      = flag.NewFlagSet("grow", flag.ExitOnError)
		create = f.Bool("create", false, "make a new file")
		count  = f.Int("n", 1, "transactions")
		size   = f.Int("size", 300, "bytes of an object")
		at     = f.String("at", "", "time of the first")
		pack   = f.Bool("pack", false, "pack at the end")
	)
	_ = f.Parse(args[1:])
	if err := grow(f.Arg(0), *create, *count, *size, *at, *pack); err != nil {
		fmt.Fprintln(stderr, "grow:", err)
		return 1
	}
	return 0
}

func grow(path string, create bool, count, size int, at string, pack bool) error {
	now := time.Now
	if at != "" {
		t, err := time.Parse(time.RFC3339, at)
		if err != nil {
			return err
		}
		t = t.Add(-time.Second / 2)
		now = func() time.Time { t = t.Add(time.Second); return t }
	}
	open := fixtures.Open
	if create {
		open = fixtures.Create
	}
	g, err := open(path, fixtures.Options{Now: now, NoSync: true})
	if err != nil {
		return err
	}
	defer g.Close()
	rng := rand.New(rand.NewPCG(uint64(g.Size()), 0))
	before := g.LastTID()
	for range count {
		before = g.LastTID()
		if _, err := g.CommitRandom(rng, 4, size); err != nil {
			return err
		}
	}
	if pack {
		return g.Pack(before)
	}
	return nil
}
