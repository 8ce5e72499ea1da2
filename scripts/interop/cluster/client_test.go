//go:build interop

package cluster

import (
	"bufio"
	"context"
	"fmt"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/stretchr/testify/require"
)

// client commits all the time.
type client struct {
	cmd  *exec.Cmd
	mu   sync.Mutex
	acks []ack
	// orphaned is set when the client waits for a reply on a connection whose server is gone. It has nothing to
	// retransmit, so only its next heartbeat ends that.
	orphaned atomic.Bool
}

// ack is a commit that the client knows to be durable.
type ack struct {
	tid string
	at  time.Time
}

// python returns the interpreter of the clients.
func (s *site) python() string {
	path, err := filepath.Abs(filepath.Join(root, ".venv/bin/python"))
	require.NoError(s.t, err)
	return path
}

// write starts the client.
func (s *site) write() {
	s.t.Helper()
	c := &client{cmd: s.lan.Command(s.python(), "client.py", address, "8100")}
	c.cmd.Stderr = s.logs.client
	out, err := c.cmd.StdoutPipe()
	require.NoError(s.t, err)
	require.NoError(s.t, c.cmd.Start())
	s.t.Cleanup(func() {
		_ = c.cmd.Process.Kill()
		_ = c.cmd.Wait()
	})
	go func() {
		for lines := bufio.NewScanner(out); lines.Scan(); {
			c.mu.Lock()
			c.acks = append(c.acks, ack{lines.Text(), time.Now()})
			c.mu.Unlock()
		}
	}()
	s.client = c
	var watching sync.WaitGroup
	watching.Go(func() { s.watchClient(s.t.Context()) })
	s.t.Cleanup(watching.Wait)
}

// acked returns all commits so far.
func (c *client) acked() []ack {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.Clone(c.acks)
}

// committed waits for a commit that begins now, and returns its tid.
func (s *site) committed() string {
	s.t.Helper()
	begin := time.Now().Add(100 * time.Millisecond)
	var last ack
	s.until("the client commits", func() bool {
		if acks := s.client.acked(); len(acks) > 0 {
			last = acks[len(acks)-1]
		}
		return last.at.After(begin)
	})
	return last.tid
}

// gap returns the longest time without a commit since a moment.
func (c *client) gap(since time.Time) (longest time.Duration) {
	before := since
	for _, a := range c.acked() {
		if a.at.After(since) {
			longest = max(longest, a.at.Sub(before))
		}
		before = a.at
	}
	return longest
}

// watchClient logs the client's connection and the ARP caches every few seconds while the client does not commit, and
// notices when the client is orphaned.
func (s *site) watchClient(ctx context.Context) {
	const look = "ss -tnoi '( sport 8100 or dport 8100 )'; ip neigh; ip -br link"
	alone := false
	for seen := 0; ctx.Err() == nil; time.Sleep(3 * time.Second) {
		before, wasAlone := seen, alone
		if seen, alone = len(s.client.acked()), false; seen > before {
			continue
		}
		out, _ := s.lan.Command("sh", "-c", look).CombinedOutput()
		fmt.Fprintf(s.logs.client, "%s no commit; the client's host:\n%s", now(), out)
		server := ""
		if m := s.master(); m != nil {
			server, _ = m.sh(look)
			fmt.Fprintf(s.logs.client, "%s:\n%s\n", m.Name, server)
		}
		// Twice, because the client may connect between the looks at the two ends.
		if alone = s.acknowledged() && !strings.Contains(server, "ESTAB"); alone && wasAlone {
			s.client.orphaned.Store(true)
		}
	}
}

// socket returns the number of bytes that the server's host has not acknowledged, and the client's address and port.
// Both are empty if the client has no connection.
func (s *site) socket() (unacknowledged, local string) {
	out, _ := s.lan.Command("ss", "-Htn", "state", "established", "dport", "8100").Output()
	if fields := strings.Fields(string(out)); len(fields) > 2 {
		return fields[1], fields[2]
	}
	return "", ""
}

// connection identifies the client's connection.
func (s *site) connection() string {
	_, local := s.socket()
	return local
}

// acknowledged reports whether the client has a connection on which the server's host has acknowledged everything.
func (s *site) acknowledged() bool {
	unacknowledged, _ := s.socket()
	return unacknowledged == "0"
}
