package main

import (
	"fmt"
	"io"
	"sync/atomic"
	"time"

	"github.com/vbauerster/mpb/v8"
	"github.com/vbauerster/mpb/v8/decor"

	"zodbrepl/incremental/backend"
	"zodbrepl/internal/plain"
	"zodbrepl/internal/units"
)

// bars are the progress bars on a terminal, one below the other.
type bars struct{ *mpb.Progress }

// newBars returns nil, for no bars, unless standard error is a terminal.
func (c *console) newBars() *bars {
	if !isTerminal(c.stderr) || c.json {
		return nil
	}
	return &bars{mpb.New(mpb.WithOutput(fileOf(c.stderr)), mpb.WithRefreshRate(barTick))}
}

// logWriter writes log lines above the bars while bars are shown.
func (b *bars) logWriter(c *console) io.Writer {
	if b == nil {
		return c.stderr
	}
	return b.Progress
}

const barTick = 200 * time.Millisecond

// bar shows the progress of one piece of work, its rate and the remaining time.
type bar struct {
	b      *mpb.Bar
	before atomic.Value // the text before the bar, and the text after it
	behind atomic.Value
	rate   rate
}

func (b *bars) add(name string) *bar {
	r := &bar{}
	r.before.Store("")
	r.behind.Store("")
	text := func(v *atomic.Value) decor.Decorator {
		return decor.Any(func(decor.Statistics) string { return v.Load().(string) }, decor.WCSyncSpaceR)
	}
	r.b = b.AddBar(0, mpb.PrependDecorators(decor.Name(plain.Line(name), decor.WCSyncSpaceR), text(&r.before)),
		mpb.AppendDecorators(decor.Percentage(decor.WCSyncSpace), text(&r.behind)))
	return r
}

// set updates the bar, at most once in barTick. One goroutine at a time may call it.
func (r *bar) set(done, total int64, before func() string) {
	now := time.Now()
	if now.Sub(r.rate.last()) < barTick && done < total {
		return
	}
	if before != nil {
		r.before.Store(before())
	}
	r.behind.Store(r.rate.add(now, done, total))
	r.b.SetTotal(total, false)
	r.b.SetCurrent(done)
}

// end removes the bars.
func (b *bars) end(all ...*bar) {
	for _, r := range all {
		r.b.Abort(true)
	}
	b.Wait()
}

// rate measures the progress of the last seconds.
type rate struct {
	marks []mark
	text  func(n int64) string // nil: of bytes
}

type mark struct {
	at   time.Time
	done int64
}

const rateMarks = 25 // a mark at every barTick: five seconds

func (r *rate) last() time.Time {
	if len(r.marks) == 0 {
		return time.Time{}
	}
	return r.marks[len(r.marks)-1].at
}

// add records progress and returns the rate and the remaining time as a text, or "" before they are known. Bytes that
// were done before the first call do not count.
func (r *rate) add(now time.Time, done, total int64) string {
	if r.marks = append(r.marks, mark{now, done}); len(r.marks) > rateMarks {
		r.marks = r.marks[1:]
	}
	first := r.marks[0]
	moved, took := float64(done-first.done), now.Sub(first.at).Seconds()
	if moved <= 0 || took <= 0 {
		return ""
	}
	left := time.Duration(float64(total-done) / (moved / took) * float64(time.Second))
	text := r.text
	if text == nil {
		text = units.Bytes
	}
	return " " + text(int64(moved/took)) + "/s, " + left.Round(time.Second).String() + " left"
}

// progress shows a bar on a terminal, and nothing elsewhere. Call done at the end.
func (c *console) progress(what string) (tell backend.Progress, done func()) {
	b := c.newBars()
	if b == nil {
		return nil, func() {}
	}
	r := b.add(what)
	return func(n, total int64) { r.set(n, total, nil) }, func() { b.end(r) }
}

// siteProgress is progress for a Data.fs and its blobs. Their bar is there when the first of them is.
func (c *console) siteProgress(what string) (data backend.Progress, blobs func(done, total, bytes int64),
	done func()) {
	b := c.newBars()
	if b == nil {
		return nil, nil, func() {}
	}
	all := []*bar{b.add(what)}
	data = func(n, total int64) { all[0].set(n, total, nil) }
	blobs = func(n, total, bytes int64) {
		if len(all) == 1 {
			all = append(all, b.add("blobs"))
			all[1].rate.text = func(n int64) string { return fmt.Sprint(n) }
		}
		all[1].set(n, total, func() string { return fmt.Sprintf("%d of %d, %s", n, total, units.Bytes(bytes)) })
	}
	return data, blobs, func() { b.end(all...) }
}
