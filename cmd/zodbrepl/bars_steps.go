package main

import (
	"fmt"

	"zodbrepl/internal/fault"
	"zodbrepl/internal/look"
	"zodbrepl/internal/plain"
	"zodbrepl/internal/timeline"
)

// stepProgress shows a bar for each long step of a command, and lines between the bars.
type stepProgress struct {
	out     *console
	command string
	bars    *bars
	bar     *bar // nil: none is shown
	counts  bool // it is of objects, not of bytes
}

func (c *common) newProgress(out *console) *stepProgress {
	return &stepProgress{out: out, command: c.command}
}

// request returns a request that reports here.
func (p *stepProgress) request() look.Request {
	return look.Request{Source: timeline.Source{Log: p.out.logger(), Progress: p.set, Tell: p.tell},
		Count: func(n, total int64) { p.show(true, n, total) }}
}

func (p *stepProgress) set(n, total int64) { p.show(false, n, total) }

func (p *stepProgress) show(counts bool, n, total int64) {
	if counts != p.counts || n >= total {
		p.end()
	}
	if p.counts = counts; p.bar == nil && n < total {
		if p.bars = p.out.newBars(); p.bars != nil {
			if p.bar = p.bars.add(p.command); counts {
				p.bar.rate.text = func(n int64) string { return fault.Count(n, "object") }
			}
		}
	}
	if p.bar != nil {
		p.bar.set(n, total, nil)
	}
}

func (p *stepProgress) end() {
	if p.bar != nil {
		p.bars.end(p.bar)
		p.bar = nil
	}
}

func (p *stepProgress) tell(line string) {
	switch p.end(); {
	case p.out.logFormat != "json":
		fmt.Fprintln(p.out.stderr, plain.Line(line))
	case p.command == "export":
		p.out.serviceLogger().Info("exporting", "reason", line)
	default:
		p.out.serviceLogger().Info("searching", "reason", line)
	}
}
