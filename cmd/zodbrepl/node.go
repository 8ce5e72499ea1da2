package main

import (
	"context"
	"log/slog"
	"time"

	"github.com/urfave/cli/v2"

	"zodbrepl/cmd/zodbrepl/internal/site"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/retention"
	"zodbrepl/internal/clock"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/timeout"
	"zodbrepl/restore/monitor"
	"zodbrepl/restore/node"
	"zodbrepl/transport"
)

// nodeOptions name a node and its limits, for status, check and serve.
type nodeOptions struct {
	common
	targets                                        []string
	maxAge, maxLag                                 time.Duration
	maxDrillAge, maxVerifyAge, minFree, minFreeFor string
	maxAuditAge, maxCopyVerifyAge                  string
	offline                                        bool // only status has its flag
}

func (o *nodeOptions) nodeFlags() []cli.Flag {
	return []cli.Flag{
		o.dataFlag("the node's `DATA.FS`").StringFlag, // not needed: a host may see a repository only
		textFlag(&o.from, "from", "",
			"the `REPOSITORY` that a standby follows; by default the one that watch followed"),
		textFlag(&o.blobs, "blobs", "", "the blob directory `DIR` of the Data.fs"),
		timeFlag(&o.maxAge, "max-age", 15*time.Minute,
			"CRITICAL when a transaction older than `TIME` is missing from a repository"),
		timeFlag(&o.maxLag, "max-lag", monitor.DefaultMaxLag,
			"CRITICAL when the lag of a standby exceeds `TIME`"),
		textFlag(&o.maxDrillAge, "max-drill-age", "",
			"CRITICAL when no zodbrepl drill has succeeded within `AGE`: 30d"+inMonths+
				". By default there is no limit"),
		textFlag(&o.maxVerifyAge, "max-verify-age", "", "CRITICAL when zodbrepl verify --max-time has not read the "+
			"whole repository within `AGE`"+inMonths+". By default there is no limit"),
		textFlag(&o.maxAuditAge, "max-audit-age", "", "WARNING when no backup or shipment has audited the repository "+
			"or a target within `AGE`"+inMonths+". By default there is no limit"),
		textFlag(&o.maxCopyVerifyAge, "max-copy-verify-age", "", "WARNING when zodbrepl verify has made no progress "+
			"in the repository or a target within `AGE`"+inMonths+". By default there is no limit"),
		textFlag(&o.minFree, "min-free", "1G",
			"CRITICAL when a disk with a repository has less than `SIZE` free: 500M, 20G"),
		textFlag(&o.minFreeFor, "min-free-for", "7d",
			"WARNING when a disk with a repository will be full within `AGE`, at the growth rate of the last days"+
				inMonths),
		textFlag(&o.repository, "repository r", "", "the `REPOSITORY` that a master backs up into"),
		listFlag(&o.targets, "target", "a `TARGET` that a master ships to"),
	}
}

var nameNodeStep = fault.Text("give --data with the path of Data.fs, or write a configuration with zodbrepl init\n" +
	"for the status of a repository, give only --repository")

// mustNameNode returns an error unless the options name a node, or else a repository alone.
func (o *nodeOptions) mustNameNode() error {
	if o.data != "" || o.repository != "" && o.from == "" {
		return nil
	}
	return fault.New(fault.Usage, "%s: --data is required", o.command).
		Remedy("%s", nameNodeStep)
}

func (o *nodeOptions) limits(at time.Time) (monitor.Limits, error) {
	limits := monitor.Limits{Age: o.maxAge, Lag: o.maxLag}
	var err error
	if limits.Free, err = transport.ParseRate(o.minFree); err != nil {
		return limits, fault.New(fault.Usage, "%s: --min-free %q", o.command, o.minFree).Because(err)
	}
	for limit, age := range map[*time.Duration]string{&limits.Drill: o.maxDrillAge, &limits.Verified: o.maxVerifyAge,
		&limits.Audited: o.maxAuditAge, &limits.CopyVerified: o.maxCopyVerifyAge, &limits.Full: o.minFreeFor} {
		if age != "" {
			oldest, err := retention.ParseAge(age)
			if err != nil {
				return limits, err
			}
			*limit = at.Sub(oldest.Before(at))
		}
	}
	return limits, nil
}

// checked is the result of check for one database.
type checked struct {
	Storage string `json:"storage,omitempty"`
	monitor.Verdict
	// TakeOver: one CRITICAL finding of the preflight is that the first backup needs --take-over.
	TakeOver bool `json:"needs_take_over,omitempty"`

	status *monitor.Status // nil: it could not be read
	err    error           // why
	label  string          // the database in the metrics
}

// observed is a node whose status a command reads.
type observed struct {
	*nodeOptions
	probes *timeout.Probes // nil unless the command reads it repeatedly
	log    *slog.Logger
}

// read reads the status and judges it. The error is one of the options: a status that cannot be read is a result.
func (o observed) read(ctx context.Context) (checked, error) {
	result := checked{Storage: o.storage, label: o.label()}
	at, err := clock.Now()
	if err != nil {
		return result, err
	}
	limits, err := o.limits(at)
	if err != nil {
		return result, err
	}
	if s, err := o.readStatus(ctx); err != nil {
		result.err, result.Verdict = err, monitor.UnreadableVerdict(err)
	} else {
		result.status, result.Verdict = &s, s.Check(limits, at)
		if dir := o.db.Repository.Local(); dir != "" && !o.is.has(serves) {
			s.KeepFindings(ctx, o.log, backend.Dir(dir))
		}
	}
	complete := o.advisor().complete
	if result.MapCommands(complete); result.status != nil {
		result.status.MapCommands(complete)
	}
	return result, nil
}

// readStatus asks each place for a short time only.
func (o observed) readStatus(ctx context.Context) (s monitor.Status, err error) {
	if _, err := o.connect(o.log); err != nil {
		return s, err
	}
	status := monitor.StatusOptions{Data: o.data, Blobs: o.blobs}
	for i, where := range append([]site.Address{o.db.Repository}, o.db.Targets...) {
		if i == 0 && where.Name == "" {
			continue
		}
		place, err := o.openBriefly(ctx, where, o.probes, o.log)
		if err != nil {
			return s, err
		}
		defer place.Close()
		status.Places = append(status.Places, monitor.Place{Source: place, Local: where.Local()})
	}
	from, st, err := o.db.Followed()
	if err != nil && !o.offline {
		return s, err
	}
	if from.Name != "" && !o.offline {
		if st.Role != node.Standby {
			from = from.Among(o.db.Targets...) // a master may no longer have the key with which it followed
		}
		place, err := o.openBriefly(ctx, from, o.probes, o.log)
		if err != nil {
			return s, err
		}
		defer place.Close()
		status.Source, status.Local = place, from.Local()
	}
	return monitor.ReadStatus(ctx, status)
}
