package main

import (
	"context"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"github.com/rogpeppe/go-internal/testscript"
	"github.com/stretchr/testify/require"
)

// run is the program without its process, which no signal ends.
func run(args []string, stdout, stderr io.Writer) int {
	return reviewed(context.Background(), args, stdout, stderr)
}

// The start of a process costs several times as much as a typical command of a script. So under -short, a script that
// needs no real processes runs these programs as functions of the test process. It runs the same lines with the same
// assertions.
var inProcess = map[string]func(args []string, stdout, stderr io.Writer) (code int){
	"zodbrepl": run, "repozo": run, "grow": runGrow,
}

var (
	// needsProcesses matches a script with a background process, a terminal, standard input, or a variable that only a
	// new process reads.
	needsProcesses = regexp.MustCompile(`(?m)[^&>]&[^&]|^(ttyin|stdin) |^env (GO|TZ|REAL_TIME_LIMITS)`)
	// startsProgram matches the lines that start a program of inProcess.
	startsProgram = regexp.MustCompile(`(?m)^(! )?(?:exec|(code \d+)) (zodbrepl|repozo|grow)\b`)
	variableName  = regexp.MustCompile(`\b([A-Z][A-Z_]*)=`)
)

// runInProcess runs the scripts that need no real processes, and returns the others. The scripts run one after the
// other, because a command takes the directory and the environment of the test process.
func runInProcess(t *testing.T, p testscript.Params) (others []string) {
	scripts, dir := p.Files, t.TempDir()
	p.Files = nil
	variables := map[string]bool{"PATH": true, "HOME": true, "TMPDIR": true, "TZ": true, "GORACE": true}
	for _, path := range scripts {
		text, err := os.ReadFile(path)
		require.NoError(t, err)
		if needsProcesses.Match(text) {
			others = append(others, path)
			continue
		}
		for _, m := range variableName.FindAllSubmatch(text, -1) {
			variables[string(m[1])] = true
		}
		changed := filepath.Join(dir, filepath.Base(path))
		require.NoError(t, os.WriteFile(changed, startsProgram.ReplaceAll(text, []byte("${1}call $2 $3")), 0o644))
		p.Files = append(p.Files, changed)
	}
	p.Cmds["call"] = func(ts *testscript.TestScript, neg bool, args []string) { cmdCall(ts, neg, args, variables) }
	testscript.RunT(sequential{t}, p)
	return others
}

// cmdCall replaces exec and code for the programs of inProcess:
//
//	call [code N] PROGRAM ARGUMENT...
func cmdCall(ts *testscript.TestScript, neg bool, args []string, variables map[string]bool) {
	wanted := "0"
	if args[0] == "code" {
		wanted, args = args[1], args[2:]
	}
	dir, err := os.Getwd()
	ts.Check(err)
	defer func(env []string) {
		setEnvironment(env)
		ts.Check(os.Chdir(dir))
	}(os.Environ())
	env := []string{"PWD=" + ts.MkAbs(".")}
	for name := range variables {
		if value := ts.Getenv(name); value != "" {
			env = append(env, name+"="+value)
		}
	}
	setEnvironment(withoutAWS(env))
	ts.Check(os.Chdir(ts.MkAbs(".")))
	var stdout, stderr output
	code := strconv.Itoa(inProcess[args[0]](args, &stdout, &stderr))
	_, _ = io.WriteString(ts.Stdout(), stdout.String()) // they write to memory
	_, _ = io.WriteString(ts.Stderr(), stderr.String())
	if (code == wanted) == neg {
		ts.Fatalf("unexpected exit code %s", code)
	}
}

func setEnvironment(env []string) {
	os.Clearenv()
	for _, variable := range env {
		name, value, _ := strings.Cut(variable, "=")
		os.Setenv(name, value)
	}
}

// sequential is a test whose scripts do not run in parallel.
type sequential struct{ *testing.T }

func (sequential) Parallel() {}

func (sequential) Verbose() bool { return testing.Verbose() }

func (s sequential) Run(name string, f func(testscript.T)) {
	s.T.Run(name, func(t *testing.T) { f(sequential{t}) })
}
