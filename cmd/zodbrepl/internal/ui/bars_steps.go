package ui

import (
	"fmt"

	"zodbrepl/internal/fault"
	"zodbrepl/internal/text/plain"
	"zodbrepl/restore/browse"
	"zodbrepl/restore/browse/timeline"
)

// StepProgress shows a bar for each long step of a command, and lines between the bars.
type StepProgress struct {
	Out     *Console
	Command string
	bars    *Bars
	bar     *Bar // nil: none is shown
	counts  bool // it is of objects, not of bytes
}

// Request returns a request that reports here.
func (p *StepProgress) Request() browse.Request {
	return browse.Request{Source: timeline.Source{Log: p.Out.Logger(), Progress: p.Set, Tell: p.Tell},
		Count: func(n, total int64) { p.show(true, n, total) }}
}

// Set shows the progress of a step in bytes.
func (p *StepProgress) Set(n, total int64) { p.show(false, n, total) }

func (p *StepProgress) show(counts bool, n, total int64) {
	if counts != p.counts || n >= total {
		p.End()
	}
	if p.counts = counts; p.bar == nil && n < total {
		if p.bars = p.Out.NewBars(); p.bars != nil {
			if p.bar = p.bars.Begin(p.Command); counts {
				p.bar.rate.text = func(n int64) string { return fault.Count(n, "object") }
			}
		}
	}
	if p.bar != nil {
		p.bar.Set(n, total, nil)
	}
}

// End removes the bar, if one is shown.
func (p *StepProgress) End() {
	if p.bar != nil {
		p.bars.End(p.bar)
		p.bar = nil
	}
}

// Tell ends the bar, and prints or logs a line.
func (p *StepProgress) Tell(line string) {
	switch p.End(); {
	case p.Out.LogFormat != "json":
		fmt.Fprintln(p.Out.Stderr, plain.Line(line))
	case p.Command == "export":
		p.Out.ServiceLogger().Info("exporting", "reason", line)
	default:
		p.Out.ServiceLogger().Info("searching", "reason", line)
	}
}
