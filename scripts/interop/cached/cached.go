// Package cached runs real ZEO clients that have seen a commit, for a test that then loses it.
package cached

import (
	"bufio"
	_ "embed"
	"fmt"
	"io"
	"os/exec"
	"testing"

	"github.com/stretchr/testify/require"
)

//go:embed cached.py
var script string

// Clients are one client with a cache file, and one without that keeps running.
type Clients struct {
	T       *testing.T
	Python  func(args ...string) *exec.Cmd // has ZEO, and reaches Address
	Address string                         // a socket, or HOST:PORT

	orders  io.Writer
	answers *bufio.Scanner
}

func (c *Clients) command(mode string) *exec.Cmd {
	cmd := c.Python("-c", script, c.Address, c.T.TempDir(), mode)
	cmd.Stderr = c.T.Output()
	return cmd
}

// Create commits the state that must survive.
func (c *Clients) Create() {
	c.T.Helper()
	require.NoError(c.T, c.command("create").Run())
}

// See makes the commit that is to be lost, and lets both clients read it.
func (c *Clients) See() {
	c.T.Helper()
	cmd := c.command("see")
	orders, err := cmd.StdinPipe()
	require.NoError(c.T, err)
	answers, err := cmd.StdoutPipe()
	require.NoError(c.T, err)
	require.NoError(c.T, cmd.Start())
	c.T.Cleanup(func() {
		_ = cmd.Process.Kill()
		_ = cmd.Wait()
	})

	c.orders = orders
	c.answers = bufio.NewScanner(answers)
	c.expect("seen lost")
}

// RequireForgotten requires that a new client and both old ones connect, and show the state of Create.
func (c *Clients) RequireForgotten() { c.order("show", "kept kept kept") }

// Pack packs the database up to now.
func (c *Clients) Pack() { c.order("pack", "packed") }

// Commit changes another object.
func (c *Clients) Commit() { c.order("commit", "committed") }

func (c *Clients) order(order, answer string) {
	c.T.Helper()
	fmt.Fprintln(c.orders, order)
	c.expect(answer)
}

func (c *Clients) expect(answer string) {
	c.T.Helper()
	require.True(c.T, c.answers.Scan(), "the clients have failed before they said %q", answer)
	require.Equal(c.T, answer, c.answers.Text())
}
