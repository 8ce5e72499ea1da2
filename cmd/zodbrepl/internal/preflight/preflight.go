package preflight

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"sync/atomic"

	"zodbrepl/cmd/zodbrepl/internal/nodecheck"
	"zodbrepl/cmd/zodbrepl/internal/round"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/catalog"
	"zodbrepl/incremental/continuity"
	"zodbrepl/incremental/finding/triage"
	"zodbrepl/restore/monitor"
	"zodbrepl/restore/node"
	"zodbrepl/transport"
	"zodbrepl/transport/ssh"
)

// Options are the settings that a preflight needs besides those of the node.
type Options struct {
	Connect transport.Options // its timeouts are replaced by that of the node

	Warnings  []string // about the configuration
	Receivers []Receivers

	Exec            string // the command that starts the ZEO server after a promotion
	AcceptsHandover bool   // watch runs Exec, and not only promote
}

// Run tests a node that has the path of a Data.fs. The file need not exist.
func Run(ctx context.Context, n nodecheck.Node, o Options) (nodecheck.Result, error) {
	result := nodecheck.Result{Storage: n.DB.Name}
	data, err := filepath.Abs(n.DB.Data)
	if err != nil {
		return result, err
	}
	p := monitor.PreflightOptions{Data: data, Blobs: n.DB.Blobs, Repository: n.DB.Repository.Name,
		From: n.DB.From.Name, Free: n.Limits.Free, Limit: 2 * n.Timeout, Name: transport.TargetName}
	for _, target := range n.DB.Targets {
		p.Targets = append(p.Targets, target.Name)
	}

	connect := o.Connect
	connect.Timeout = n.Timeout
	connect.WriteTimeout = n.Timeout
	connect.SSH.Timing = ssh.Timing{Handshake: n.Timeout, Stall: n.Timeout}
	copies := &opener{node: n, connect: connect, given: append(slices.Clone(n.DB.Targets), n.DB.From, n.DB.Repository)}
	defer copies.close()
	from, st, _ := n.DB.Followed() // monitor.Preflight reports the error
	if _, err := os.Lstat(data); err == nil && st.Role != node.Standby && p.Repository != "" {
		copies.shipsTo = p.Targets
	} else { // a standby reads with its own key, also a copy that is a target
		copies.given = slices.Insert(copies.given, 0, from)
	}
	p.Open = func(where string) (backend.Place, string, error) { return copies.open(ctx, where) }

	master := round.AsPromoted(ctx, st,
		transport.ContinueOptions{Data: data, Connect: connect, Repository: backend.Dir(p.Repository)})
	var takeOver atomic.Bool
	p.Shares = func(ctx context.Context, where string) (bool, error) {
		shares, err := transport.Shares(ctx, master, where)
		takeOver.CompareAndSwap(false, errors.Is(err, continuity.ErrOtherMaster))
		return shares, err
	}

	for _, text := range o.Warnings {
		p.Known = append(p.Known, monitor.Finding{Level: triage.Warning, Text: text})
	}
	p.Known = slices.Concat(p.Known, tryNotifications(ctx, o.Receivers), execFindings(ctx, o, p.Limit),
		n.ClientCacheFindings(ctx), n.ZEOConfFindings(ctx))

	for range 1 + catalog.MaxRestarts { // a job may change a log between two reads of it
		takeOver.Store(false)
		result.Verdict = monitor.Preflight(ctx, p)
		if result.Level == triage.OK || !copies.hasOverlap(ctx) {
			break
		}
	}
	result.TakeOver = takeOver.Load()
	result.MapCommands(n.Complete)
	return result, nil
}
