package app

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"io"
	"slices"
	"sync"
	"time"

	"zodbrepl/cmd/zodbrepl/internal/journald"
	"zodbrepl/cmd/zodbrepl/internal/ui"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/streams"
	"zodbrepl/internal/sys/timezone"
	"zodbrepl/internal/text/plain"
)

// gravity orders exit codes: of several results, the last one here counts.
var gravity = []int{0, 75, 2, 1, 6, 4, 3, 5}

// Batch runs jobs for several databases. The results are printed in the order of the jobs, each as a whole. Those in
// JSON become one object, with the names of the databases.
type Batch struct {
	out     *ui.Console
	atOnce  int
	worst   error
	results map[string]json.RawMessage

	hostZone func() (*time.Location, error) // of the request as a whole; nil: all jobs are for one site
}

func NewBatch(r *Request) *Batch {
	b := &Batch{out: r.Console(), atOnce: max(1, r.Options.Shared().parallel), results: map[string]json.RawMessage{}}
	if r.SpansSites() {
		b.hostZone = r.Options.Shared().siteZone
	}
	if b.atOnce > 1 {
		b.out.Stderr = journald.Wrap(r.stderr, func(w io.Writer) io.Writer { return &lines{w: w} })
	}
	return b
}

// result is that of a job.
type result struct {
	*headed
	err error
}

// Run runs the jobs site by site, because the time zone is a property of the process.
func (b *Batch) Run(ctx context.Context, jobs []Job, do Action) {
	if b.hostZone == nil {
		b.runSite(ctx, jobs, do)
		return
	}
	defer timezone.SetSite(b.hostZone)

	for len(jobs) > 0 {
		n := 1
		for n < len(jobs) && jobs[n].Site == jobs[0].Site {
			n++
		}
		first := jobs[0].Options.Shared()
		timezone.SetSite(first.siteZone)
		b.runSite(first.DB.Site.Context(ctx), jobs[:n], do)
		jobs = jobs[n:]
	}
}

func (b *Batch) runSite(ctx context.Context, jobs []Job, do Action) {
	one := func(_ context.Context, j Job) (r result) {
		r.headed = &headed{Writer: b.out.Stdout, name: j.Storage, waits: b.out.JSON || b.atOnce > 1}
		if ctx.Err() == nil {
			r.err = j.run(ctx, r.headed, b.out.Stderr, do)
		}
		return r
	}
	for _, r := range streams.Ahead(ctx, slices.Values(jobs), b.atOnce, one) {
		if slices.Index(gravity, fault.ExitCode(r.err)) > slices.Index(gravity, fault.ExitCode(b.worst)) {
			b.worst = r.err
		}
		switch {
		case !b.out.JSON:
			r.flush()
		case r.later.Len() > 0:
			b.results[r.name] = r.later.Bytes()
		case b.results[r.name] == nil:
			b.results[r.name] = json.RawMessage("null")
		}
	}
}

// End prints the results in JSON, and returns the gravest error.
func (b *Batch) End(ctx context.Context) error {
	if b.out.JSON {
		if err := b.out.Report(b.results, nil); err != nil {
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

// Unwrap lets package ui recognize a terminal.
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
