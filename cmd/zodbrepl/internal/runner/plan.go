package runner

import (
	"context"
	"os"
	"slices"
	"time"

	"zodbrepl/cmd/zodbrepl/internal/service"
	"zodbrepl/incremental/backend"
	"zodbrepl/internal/notify"
	"zodbrepl/restore/monitor"
	"zodbrepl/restore/node"
)

// The commands of the two roles.
const (
	Backup = "backup"
	Watch  = "watch"
)

// Plan is a valid configuration of the database.
type Plan struct {
	NodeName   string // it may change with the file, so it replaces the one in the context of the service
	Data       string
	Repository backend.Dir // the master's own; "": there is none
	HasFrom    bool        // without the setting from, a standby follows the repository in its state
	Selection  []string    // the options that give a command this database and its settings

	// Inputs are the files whose change calls for a new Plan.
	Inputs []string
	// Settings has a text for Backup and for Watch that changes whenever that job must start again.
	Settings map[string]string

	// Check does the work of check. It takes the record of the service from its argument: the file may be unwritable.
	Check  func(context.Context, service.Record) monitor.Verdict
	MaxLag time.Duration // for so long, a check may have no result before people are notified

	Notifier *notify.Notifier
	// PingOf has the dead man's switch that the configuration names for the command of one role.
	PingOf map[string]string
	// Before and After are the other databases of the host with the same dead man's switch, in the order of the file.
	Before, After []Peer
}

// hasAlert reports whether anybody hears from the service while it has a job.
func (p *Plan) hasAlert(job string) bool { return p.Notifier.Enabled() || p.PingOf[job] != "" }

// Peer is another database of the host.
type Peer struct{ Name, Data string }

// command returns the command line of a job.
func (p *Plan) command(name string, st node.State) []string {
	args := []string{name}
	if name == Backup {
		args = append(args, "--live")
	}
	if name == Watch && !p.HasFrom && st.Source != "" {
		args = append(args, "--from", st.Source)
	}
	return slices.Concat(args, p.Selection)
}

// versions identifies the content of files without reading them. It has nil for a file that cannot be examined.
type versions []os.FileInfo

func versionsOf(paths ...string) versions {
	v := make(versions, len(paths))
	for i, path := range paths {
		v[i], _ = os.Stat(path)
	}
	return v
}

func (v versions) areSameFiles(other versions) bool {
	return slices.EqualFunc(v, other, func(a, b os.FileInfo) bool { return a == nil && b == nil || os.SameFile(a, b) })
}

func (v versions) equal(other versions) bool {
	return v.areSameFiles(other) && slices.EqualFunc(v, other, func(a, b os.FileInfo) bool {
		return a == nil || a.ModTime().Equal(b.ModTime()) && a.Size() == b.Size() && a.Mode() == b.Mode()
	})
}

// planner keeps the last valid Plan.
type planner struct {
	load func(context.Context) (*Plan, error)

	plan    *Plan
	invalid error // why the configuration on the disk is not in use

	seen, loaded versions // of the inputs, at the last call of refresh and at the last load
	loadedAt     time.Time
}

// refresh reads a changed configuration once it has stayed the same since the last call, as an editor may still be
// writing. An invalid one is read again after retry: the cause may be outside the file, such as its owner.
func (p *planner) refresh(ctx context.Context, retry time.Duration) (isRead bool) {
	now, before := versionsOf(p.plan.Inputs...), p.seen
	p.seen = now
	isDue := !now.equal(p.loaded) || p.invalid != nil && time.Since(p.loadedAt) >= retry
	if !isDue || !now.equal(before) {
		return false
	}

	p.loaded, p.loadedAt = now, time.Now()
	plan, err := p.load(ctx)
	p.invalid = err
	if err == nil {
		p.plan = plan
	}
	return true
}
