package round

import (
	"context"
	"errors"
	"slices"

	"zodbrepl/cmd/zodbrepl/internal/olderchains"
	"zodbrepl/cmd/zodbrepl/internal/rollback"
	"zodbrepl/cmd/zodbrepl/internal/site"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/hints"
	"zodbrepl/internal/fault"
	"zodbrepl/transport"
)

// Ship sends the increments that follow a backup to the targets.
func (m *Master) Ship(ctx context.Context) (results []transport.TargetResult, err error) {
	pending := rollback.ReadPending(ctx, m.DB.Data)
	shipment := m.shipmentAfterBackup(pending)
	shipment.IsRepeated = m.IsStartedByTimer

	if m.isBesideLive {
		results, err = m.sendInTurnWithLive(ctx, shipment)
	} else {
		err = m.retryWhileLocked(ctx, func() (err error) {
			results, err = m.send(ctx, shipment)
			return err
		})
	}

	switch {
	case err == nil:
		m.noteShipped(ctx, pending)
	case errors.Is(err, fault.Absent), errors.Is(err, fault.Unreachable), errors.Is(err, fault.Usage):
		err = m.keepingBackup(fault.New(nil, "").Because(err))
	}
	return results, err
}

func (m *Master) keepingBackup(err *fault.Error) error {
	return err.Keeping("the backup is in %s; a later run ships it", m.Repository)
}

// shipment returns the options that every shipment has.
func (m *Master) shipment() transport.ShipOptions {
	return transport.ShipOptions{Repository: m.Repository, Targets: m.targets, Connect: m.Connect, Patches: m.Patches,
		RefusePlain: m.RefusePlain}
}

// shipmentAfterBackup returns the options of a shipment by the host that has Data.fs. pending may be nil.
func (m *Master) shipmentAfterBackup(pending *rollback.Pending) transport.ShipOptions {
	s := m.shipment()
	s.AfterBackup = true
	s.Blobs = m.Backup.Blobs.Directory
	s.Replaced = m.Backup.Replaced || pending.CoversJournals()
	return s
}

// send makes one shipment with progress bars, and reports its outcome to the audit.
func (m *Master) send(ctx context.Context, s transport.ShipOptions) ([]transport.TargetResult, error) {
	var done func()
	s.Progress, s.Log, done = m.Console.ShipProgress(s.Targets)
	defer done()
	s.Statuses = m.Console.IsShown()

	results, err := transport.Ship(ctx, s)
	m.audit.Shipped(results, err)
	return results, err
}

// ShipOptions are the options of RunShip that a shipment after a backup does not have.
type ShipOptions struct {
	All        bool // also send the older chains that a target is missing and retains
	GivenUpToo bool // with All: also those that a prune has removed from it
	Anew       bool // see transport.ShipOptions
}

// shipper is the Master of a command that only ships. Any host may run it.
type shipper struct {
	*Master
	options transport.ShipOptions
	older   olderchains.Sender
}

func newShipper(ctx context.Context, o Options, s ShipOptions) (shipper, error) {
	m, err := newMaster(o)
	if err != nil {
		return shipper{}, err
	}
	m.audit.Retries = true
	m.audit.BackedUp(ctx, nil)

	older := olderchains.Sender{DB: m.DB, Repository: m.Repository, Connect: m.Connect, Patches: m.Patches,
		GivenUpToo: s.GivenUpToo, Progress: m.progress}
	if s.All {
		m.fill = func(ctx context.Context) { older.FillGaps(ctx, m.audit) }
	}

	shipment := m.shipment()
	shipment.All = s.All
	shipment.Anew = s.Anew
	shipment.Findings = true
	shipment.Configured = slices.ContainsFunc(m.DB.Targets, m.isConfigured)
	shipment.SkipsOlder = older.AreSkipped
	return shipper{m, shipment, older}, nil
}

// ship makes one shipment. The results are nil if none has begun.
func (s shipper) ship(ctx context.Context) ([]transport.TargetResult, error) {
	results, err := s.send(ctx, s.options)
	if results != nil { // else the repository may be unresponsive
		s.audit.Blobs = hints.LastBlobLook(ctx, s.Repository).Directory
	}
	return results, err
}

// progress begins one progress bar.
func (m *Master) progress(what string) (backend.Progress, func()) {
	report, _, done := m.Console.SiteProgress(what)
	return report, done
}

// isConfigured reports whether a target is one of the configuration, and not a copy for one occasion.
func (m *Master) isConfigured(target site.Address) bool {
	return site.Settings{Targets: m.DB.Configured.Targets}.Has(target)
}
