package round

import (
	"cmp"
	"context"
	"log/slog"
	"time"

	"zodbrepl/cmd/zodbrepl/internal/app"
	"zodbrepl/cmd/zodbrepl/internal/auditor"
	"zodbrepl/cmd/zodbrepl/internal/site"
	"zodbrepl/incremental"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/backend/lockfile"
	"zodbrepl/incremental/repository"
	"zodbrepl/restore/node"
	"zodbrepl/transport"
)

// Options describe the master of one database.
type Options struct {
	DB      site.Database // with the Data.fs, the repository and the targets
	State   node.State    // of the Data.fs; the zero value is a master that never was a standby
	Connect transport.Options
	Console Console // nil: nothing is logged or shown

	// Backup has the options of each increment. New sets Data, Repository, Log and the access to other copies.
	Backup  incremental.BackupOptions
	Patches bool  // a target takes patches unless its URL says otherwise
	Name    *Name // for the recovery point; nil: none
	// Timeout limits the wait for a lock or for a live backup. Only a run that cron does not repeat waits.
	Timeout time.Duration
	// IsInPlace: the backups are part of a recovery in place, which waits for locks, and removes its intent itself.
	IsInPlace bool

	RefusePlain    func(target string) error // see transport.ShipOptions
	UnknownTargets error                     // why the configuration may have targets that DB does not have

	Prunes Prunes
	Group  *Group // nil: the command has only this database
	// IsStartedByTimer: a packaged systemd timer has started the command, and starts no other until it has ended.
	IsStartedByTimer bool
}

// Console shows the work to a person.
type Console interface {
	Logger() *slog.Logger
	// IsShown reports whether a person reads the results.
	IsShown() bool
	// SiteProgress begins the progress bars of a Data.fs and its blobs.
	SiteProgress(what string) (data backend.Progress, blobs func(done, total, bytes int64), done func())
	// ShipProgress begins a progress bar for each target, and returns a logger that does not disturb them.
	ShipProgress(targets []string) (_ func(transport.ShipProgress), _ *slog.Logger, done func())
}

// LogOnly returns a Console that shows no progress.
func LogOnly(log *slog.Logger) Console { return logOnly{log} }

type logOnly struct{ log *slog.Logger }

func (c logOnly) Logger() *slog.Logger { return c.log }
func (logOnly) IsShown() bool          { return false }

func (logOnly) SiteProgress(string) (backend.Progress, func(done, total, bytes int64), func()) {
	return nil, nil, func() {}
}

func (c logOnly) ShipProgress([]string) (func(transport.ShipProgress), *slog.Logger, func()) {
	return nil, c.log, func() {}
}

// Master backs up one database, ships the backups, and keeps up the copies.
type Master struct {
	Options
	Repository backend.Dir
	// ExpectsFull: a full backup that no option has asked for is no reason to warn, as after a rollback.
	ExpectsFull bool

	targets []string // DB.Targets, as package transport takes them
	audit   *auditor.Runner
	fill    func(context.Context) // sends the chains that the audit has found to be missing
	timer   *timer

	isLive       bool
	isBesideLive bool // a live backup runs in another process
	waitsForLock bool // see Options.Timeout
}

// New returns the Master of a command that backs up. On a promoted node, it frees the locks that the former master has
// left in the repository.
func New(ctx context.Context, o Options) (*Master, error) {
	m, err := newMaster(o)
	if err != nil {
		return nil, err
	}
	m.Connect.MayBegin = true
	m.waitsForLock = o.Name != nil || o.IsInPlace

	m.audit.Data = o.DB.Data
	m.audit.Blobs = o.Backup.Blobs.Directory
	m.audit.BlobLink = new(o.Backup.Blobs.Link)
	m.audit.Retries = m.Console.IsShown()

	m.Backup.Data = o.DB.Data
	m.Backup.Repository = m.Repository
	m.Backup.OtherCopies = func() []backend.Place { return m.openOtherCopies(ctx) }
	if len(m.targets) > 0 {
		m.Backup.Heal = m.audit.Heal
	}

	if o.State.Role == node.Promoted {
		err = m.freeLocksOfFormerMaster(ctx)
	}
	return m, err
}

// newMaster returns what a backup and a shipment have in common.
func newMaster(o Options) (*Master, error) {
	repo, err := app.LocalRepository(o.DB.Repository)
	if err != nil {
		return nil, err
	}

	m := &Master{Options: o, Repository: repo, targets: site.Texts(o.DB.Targets), timer: new(timer)}
	if o.Group != nil {
		m.timer = &o.Group.timer
	}
	if o.Console == nil {
		o.Console = LogOnly(slog.New(slog.DiscardHandler))
	}
	m.SetConsole(o.Console)
	m.Connect.Log = cmp.Or(o.Connect.Log, m.Backup.Log)
	m.audit = &auditor.Runner{DB: o.DB, Repo: repo, Targets: o.DB.Targets, To: m.Connect, Patches: o.Patches}
	m.fill = m.audit.Fill
	return m, nil
}

// SetConsole changes where the backups and shipments are logged and shown.
func (m *Master) SetConsole(c Console) {
	m.Console = c
	m.Backup.Log = c.Logger()
}

func (m *Master) log() *slog.Logger { return m.Backup.Log }

func (m *Master) isStandby() bool { return m.State.Role == node.Standby }

// ContinueOptions returns the options with which package transport compares the repository with the targets.
func (m *Master) ContinueOptions(ctx context.Context) transport.ContinueOptions {
	return AsPromoted(ctx, m.State, transport.ContinueOptions{Repository: m.Repository, Data: m.DB.Data,
		Targets: m.targets, Connect: m.Connect, Blobs: m.Backup.Blobs.Directory, Patches: m.Patches, Log: m.log()})
}

// AsPromoted adds what the state of a promoted node knows.
func AsPromoted(ctx context.Context, st node.State, c transport.ContinueOptions) transport.ContinueOptions {
	if st.Role == node.Promoted {
		c.Promoted = st.Epoch()
		c.Node = st.View(ctx, "")
	}
	return c
}

func (m *Master) freeLocksOfFormerMaster(ctx context.Context) error {
	s := lockfile.Succession{Repository: string(m.Repository), History: repository.ReadLog(m.Repository),
		Epoch: m.State.Epoch(), Log: m.log()}
	if m.State.Promotion != nil {
		s.Former = m.State.Promotion.Replaced
	}
	return s.FreeLocks(ctx)
}

// openOtherCopies is incremental.BackupOptions.OtherCopies.
func (m *Master) openOtherCopies(ctx context.Context) []backend.Place {
	to := m.Connect
	to.Timeout = app.ShortPatience
	to.MayBegin = false
	others := m.DB.Fallbacks(ctx, app.ShortPatience).Besides(m.DB.Targets...)
	return others.Open(site.With(to)).Places() // check reports those that cannot be opened
}
