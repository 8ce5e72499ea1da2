package s3test

import (
	"context"
	"net"
	"net/http"
	"runtime/metrics"
	"sync"
	"time"
)

// idleConns closes unused connections once the whole process waits: simulated time stands still while one is open. A
// timeout of the server would cut off requests on a busy machine, and a client cannot pause for its retry in simulated
// time while another goroutine waits for a mutex.
type idleConns struct {
	mu    sync.Mutex
	conns map[net.Conn]bool
	quiet int // ticks without a request or other work

	sweeping sync.Mutex // two sweeps that wake together would take each other for work, for ever
}

// idle has the connections of all buckets of the process.
var idle = &idleConns{conns: map[net.Conn]bool{}}

// track is http.Server.ConnState.
func (i *idleConns) track(c net.Conn, state http.ConnState) {
	i.mu.Lock()
	defer i.mu.Unlock()
	if i.quiet = 0; state == http.StateNew || state == http.StateIdle {
		i.conns[c] = true
	} else {
		delete(i.conns, c)
	}
}

func (i *idleConns) sweep(ctx context.Context) {
	i.sweeping.Lock()
	defer i.sweeping.Unlock()
	load := []metrics.Sample{{Name: "/sched/goroutines/runnable:goroutines"},
		{Name: "/sched/goroutines/running:goroutines"}}
	for ; ctx.Err() == nil; time.Sleep(20 * time.Millisecond) {
		metrics.Read(load)
		i.mu.Lock()
		if i.quiet++; load[0].Value.Uint64()+load[1].Value.Uint64() > 1 {
			i.quiet = 0
		} else if i.quiet > 10 {
			for c := range i.conns {
				c.Close()
			}
		}
		i.mu.Unlock()
	}
}
