package main

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"io"
	"slices"
	"sync"

	"zodbrepl/internal/fault"
	"zodbrepl/internal/journald"
	"zodbrepl/internal/plain"
	"zodbrepl/internal/streams"
)

// gravity orders exit codes: of several results, the last one here counts.
var gravity = []int{0, 75, 2, 1, 6, 4, 3, 5}

// batch runs jobs for several databases. The results are printed in the order of the jobs, each as a whole. Those in
// JSON become one object, with the names of the databases.
type batch struct {
	out     *console
	atOnce  int
	worst   error
	results map[string]json.RawMessage
}

func newBatch(r *request) *batch {
	b := &batch{out: r.console(), atOnce: max(1, r.options.shared().parallel), results: map[string]json.RawMessage{}}
	if b.atOnce > 1 {
		b.out.stderr = journald.Wrap(r.stderr, func(w io.Writer) io.Writer { return &lines{w: w} })
	}
	return b
}

// result is that of a job.
type result struct {
	*headed
	err error
}

func (b *batch) run(ctx context.Context, jobs []job, do action) {
	one := func(_ context.Context, j job) (r result) {
		r.headed = &headed{Writer: b.out.stdout, name: j.storage, waits: b.out.json || b.atOnce > 1}
		if ctx.Err() == nil {
			r.err = j.run(ctx, r.headed, b.out.stderr, do)
		}
		return r
	}
	for _, r := range streams.Ahead(ctx, slices.Values(jobs), b.atOnce, one) {
		if slices.Index(gravity, fault.ExitCode(r.err)) > slices.Index(gravity, fault.ExitCode(b.worst)) {
			b.worst = r.err
		}
		switch {
		case !b.out.json:
			r.flush()
		case r.later.Len() > 0:
			b.results[r.name] = r.later.Bytes()
		case b.results[r.name] == nil:
			b.results[r.name] = json.RawMessage("null")
		}
	}
}

// end prints the results in JSON, and returns the gravest error.
func (b *batch) end(ctx context.Context) error {
	if b.out.json {
		if err := b.out.report(b.results, nil); err != nil {
			return err
		}
	}
	return cmp.Or(b.worst, ctx.Err())
}

// headed writes the name of a database before its result.
type headed struct {
	io.Writer
	name  string
	told  bool         // the name is written
	waits bool         // the result is written by flush
	later bytes.Buffer // until then
}

// Unwrap is for fileOf.
func (h *headed) Unwrap() io.Writer { return h.Writer }

func (h *headed) Write(b []byte) (int, error) {
	if h.waits {
		return h.later.Write(b)
	}
	if !h.told {
		if _, err := plain.Fprintf(h.Writer, "%s:\n", h.name); err != nil {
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
