package nodecheck

import (
	"context"
	"log/slog"
	"time"

	"zodbrepl/cmd/zodbrepl/internal/config"
	"zodbrepl/cmd/zodbrepl/internal/service"
	"zodbrepl/cmd/zodbrepl/internal/site"
	"zodbrepl/incremental/backend"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/sys/clock"
	"zodbrepl/internal/sys/timeout"
	"zodbrepl/restore/monitor"
)

// Node is a database of this host with its settings at one moment. A process that checks repeatedly makes a new Node
// each time, so that it notices a change of the configuration.
type Node struct {
	DB        site.Database
	Label     string // the database in the metrics
	Limits    monitor.Limits
	QueueSize int // the setting invalidation-queue-size; 0: it is not set
	Config    Config

	// Connect returns the opener of the copies, or else why the connection options are not valid. It is required.
	Connect func(context.Context) (site.Opener, error)
	// Complete adds the options that select the database to a suggested command. It is required.
	Complete func(fault.Command) fault.Command
	// RefusePlainText returns why a new target without a key gets no backups, or nil. A Node with targets requires it.
	RefusePlainText func(target site.Address) error

	Timeout     time.Duration // for the local repository of a standby; 0: none
	DiskTimeout time.Duration // for any other file of this host; 0: none
	Log         *slog.Logger
}

// Config is what a check needs of the configuration and the environment. The zero value has no file.
type Config struct {
	File config.File // zero: there is none, or it cannot be read
	// PathOption is the path of the file for a suggested command; "": the command finds the file by itself.
	PathOption string
	// SiteOption is the name of the site for a suggested init; "": the host has only this one.
	SiteOption string
	// Digests returns a hash of each setting that File has, or could have, for a command. A File requires it.
	Digests func(command string) map[string]string

	UnclearAges []error // one for each age that could be minutes or months
	Shutout     error   // why the ZEO listener of watch would refuse the clients for which its address is meant
}

// Options say how much a check reads, and who asks.
type Options struct {
	Offline       bool // do not read the repository that a standby follows
	WithReach     bool // also read how far back each copy reaches, and the notes
	MayAskBuckets bool // see coverage.Versions
	// NoFindings records no finding in the repository. A service sets it: Data.fs may be replaced while it is read.
	NoFindings bool

	// Running is the record of the process that looks after the node; nil: it is read from the disk.
	Running *service.Record
	// StartedWith has the settings of the calling process, if that reads them only once.
	StartedWith service.Record
}

// Check reads the status of the node, and judges it.
func (n Node) Check(ctx context.Context, o Options) Result {
	running, denied := n.runningRecord(ctx, o)
	now := clock.Now(ctx)
	s, err := n.readStatus(ctx, o)
	if err == nil && n.noteNewCopies(ctx, s) {
		s, err = n.readStatus(ctx, o)
	}

	r := Result{Storage: n.DB.Name, Label: n.Label, Err: err}
	if err != nil {
		r.Verdict = monitor.UnreadableVerdict(err)
	} else {
		r.Status = &s
		r.Verdict = s.Check(n.Limits, now)
		r.add(n.ClientCacheFindings(ctx)...)
		r.add(warnings(n.Config.UnclearAges...)...)
		if !o.Offline {
			r.add(n.ownRepositoryFindings(ctx)...)
		}
		r.add(n.plainTextFindings(ctx, s)...)
		if denied == nil {
			n.assessUnattended(ctx, &r, running, now)
		}
		r.add(warnings(denied)...)
		r.add(warnings(n.Config.Shutout)...)
		if dir := n.DB.Repository.Local(); dir != "" && !o.NoFindings {
			s.KeepFindings(ctx, n.Log, backend.Dir(dir))
		}
	}
	r.add(n.ZEOConfFindings(ctx)...)
	r.add(n.recoveryKeyFindings(ctx, s)...)

	r.MapCommands(n.Complete)
	if r.Status != nil {
		r.Status.MapCommands(n.Complete)
	}

	// The service has completed the next step of its problem itself.
	if running.Command == service.Command {
		n.assessService(&r, running)
	}
	r.add(n.staleSettingsFindings(running)...)
	r.add(n.staleSettingsFindings(o.StartedWith)...)
	return r
}

// diskLimit returns the timeout for reading a file of this host.
func (n Node) diskLimit(where string) timeout.Limit {
	return timeout.Limit{Where: timeout.Path(where), After: n.DiskTimeout}
}

// initStep returns a command line of init for the configuration of the node.
func (n Node) initStep(args ...any) fault.Command {
	if name := n.Config.SiteOption; name != "" {
		args = append(args, "--storage", name)
	}
	if path := n.Config.PathOption; path != "" {
		args = append(args, "-o", path)
	}
	return fault.Run("init", args...)
}
