package timeout

import (
	"context"
	"os"
	"sync"
	"time"
)

// Probes checks directories for a command that reads them repeatedly. Each call into a hung file system leaves a
// thread in the kernel. So at most one probe of a directory is pending, however often the command asks. The zero
// value is ready for use.
type Probes struct {
	mu      sync.Mutex
	pending map[string]chan struct{} // closed when the directory has responded
}

// Responds reports whether a directory responds within the limit, also if it responds with an error.
func (p *Probes) Responds(ctx context.Context, dir string, limit time.Duration) bool {
	responded := p.probe(dir)
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	select {
	case <-responded:
		return true
	case <-ctx.Done():
		return false
	}
}

// probe returns the pending probe of a directory, and starts one if there is none.
func (p *Probes) probe(dir string) <-chan struct{} {
	p.mu.Lock()
	defer p.mu.Unlock()
	if responded, ok := p.pending[dir]; ok {
		return responded
	}
	if p.pending == nil {
		p.pending = map[string]chan struct{}{}
	}
	responded := make(chan struct{})
	p.pending[dir] = responded
	go func() {
		if f, err := os.Open(dir); err == nil {
			_, _ = f.Readdirnames(1)
			f.Close()
		}
		p.mu.Lock()
		defer p.mu.Unlock()
		delete(p.pending, dir)
		close(responded)
	}()
	return responded
}
