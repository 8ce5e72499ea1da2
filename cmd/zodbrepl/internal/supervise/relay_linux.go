package supervise

import (
	"io"
	"os"
	"time"
)

// relay passes on what a child writes to a pipe. The child does not get the pipe itself: one that cannot end keeps its
// files open, and whoever reads the pipe, as cron does, would wait for it.
type relay struct {
	into *os.File // for the child
	from *os.File // nil: into is the file itself
	to   io.Writer
	done chan struct{}
}

// newRelay returns the relay to a file, which is written through to.
func newRelay(f *os.File, to io.Writer) *relay {
	fi, err := f.Stat()
	if err != nil || fi.Mode()&(os.ModeNamedPipe|os.ModeSocket) == 0 {
		return &relay{into: f}
	}
	r, w, err := os.Pipe()
	if err != nil {
		return &relay{into: f}
	}
	p := &relay{into: w, from: r, to: to, done: make(chan struct{})}
	go func() {
		defer close(p.done)
		_, _ = io.Copy(to, r)
	}()
	return p
}

// started leaves the pipe to the child.
func (p *relay) started() {
	if p.from != nil {
		p.into.Close()
	}
}

// end passes on what is still in the pipe. A program that the child has started may hold it open for longer.
func (p *relay) end() {
	if p.from == nil {
		return
	}
	_ = p.from.SetReadDeadline(time.Now())
	<-p.done
	for b := make([]byte, 64<<10); ; {
		_ = p.from.SetReadDeadline(time.Now().Add(50 * time.Millisecond))
		n, err := p.from.Read(b)
		if _, werr := p.to.Write(b[:n]); err != nil || werr != nil {
			return
		}
	}
}
