package main

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"reflect"
	"slices"
	"sync"

	"github.com/urfave/cli/v2"

	"zodbrepl/internal/fault"
	"zodbrepl/internal/streams"
)

// forAll are the commands that work on all databases if none is named: forSeveral on each by itself.
const (
	forAll     = forSeveral + " serve"
	forSeveral = "backup ship verify drill prune status check"
)

var parallelFlag = &cli.IntFlag{Name: "parallel", Value: 1,
	Usage: "work on `N` databases of the configuration at the same time",
	Action: func(_ *cli.Context, n int) error {
		if n < 1 {
			return fault.New(fault.Usage, "--parallel %d: give 1 or more", n)
		}
		return nil
	}}

// gravity orders exit codes: of several results, the last one here counts.
var gravity = []int{0, 75, 2, 1, 6, 4, 3, 5}

// onEach runs the command line for each database, and returns the gravest error. The results are in the order of the
// databases, each as a whole. Those in JSON become one object, with the names of the databases.
func onEach(c *cli.Context, names []string) error {
	args := c.App.Metadata["args"].([]string)
	ctx, turn := withFullTurn(c.Context)
	inJSON, atOnce, log := c.Bool("json"), c.Int("parallel"), c.App.ErrWriter
	if atOnce > 1 {
		log = &lines{w: log}
	}
	run := func(name string) (r result) {
		r.headed = &headed{Writer: c.App.Writer, name: name, waits: inJSON || atOnce > 1}
		if ctx.Err() == nil {
			line := slices.Concat(args[:2], []string{"--storage", name}, args[2:])
			r.err = execute(ctx, line, r.headed, log, name)
		}
		return r
	}
	var worst error
	results := map[string]json.RawMessage{}
	add := func(r result) {
		if slices.Index(gravity, fault.ExitCode(r.err)) > slices.Index(gravity, fault.ExitCode(worst)) {
			worst = r.err
		}
		switch {
		case !inJSON:
			r.flush()
		case r.later.Len() > 0:
			results[r.name] = r.later.Bytes()
		case results[r.name] == nil:
			results[r.name] = json.RawMessage("null")
		}
	}
	one := func(_ context.Context, name string) result { return run(name) } // serve keeps the context
	for _, r := range streams.Ahead(ctx, slices.Values(names), max(1, atOnce), one) {
		add(r)
	}
	if turn.come = turn.storage != "" && ctx.Err() == nil; turn.come {
		add(run(turn.storage))
	}
	if inJSON {
		if err := report(c, results, nil); err != nil {
			return err
		}
	}
	if worst != nil {
		return &shownError{worst}
	}
	return c.Context.Err()
}

// result is that of the command line for one database.
type result struct {
	*headed
	err error
}

// headed writes the name of a database before its result.
type headed struct {
	io.Writer
	name  string
	told  bool         // the name is written
	waits bool         // the result is written by flush
	later bytes.Buffer // until then
}

func (h *headed) Write(b []byte) (int, error) {
	if h.waits {
		return h.later.Write(b)
	}
	if !h.told {
		if _, err := fmt.Fprintf(h.Writer, "%s:\n", h.name); err != nil {
			return 0, err
		}
		h.told = true
	}
	return h.Writer.Write(b)
}

func (h *headed) flush() {
	if h.waits = false; h.later.Len() > 0 {
		_, _ = h.Write(h.later.Bytes()) // as elsewhere, nobody reads it then
	}
}

// lines lets several commands log at the same time: each writes whole lines.
type lines struct {
	mu sync.Mutex
	w  io.Writer
}

func (l *lines) Write(b []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.w.Write(b)
}

// ownFlag returns a copy of a flag for one command line: cli writes into it.
func ownFlag(f cli.Flag) cli.Flag {
	if n, ok := f.(needed); ok {
		return needed{ownFlag(n.StringFlag).(*cli.StringFlag)}
	}
	own := reflect.New(reflect.TypeOf(f).Elem())
	own.Elem().Set(reflect.ValueOf(f).Elem())
	return own.Interface().(cli.Flag)
}

// parsing is held while cli reads a command line: all apps share its --help, and it writes into that, too.
var parsing sync.Mutex

// parsedKey is the key of the metadata with the function that releases parsing.
const parsedKey = "parsed"

// runApp runs a command line.
func runApp(ctx context.Context, app *cli.App, args []string) error {
	prepareHelp(app, args)
	parsing.Lock()
	parsed := sync.OnceFunc(parsing.Unlock)
	defer parsed()
	app.Metadata[parsedKey] = parsed
	return app.RunContext(ctx, args)
}
