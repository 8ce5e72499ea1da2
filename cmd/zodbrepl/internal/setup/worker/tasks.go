package worker

import (
	"context"
	"errors"
	"io"
	"io/fs"
	"log/slog"
	"time"

	"zodbrepl/cmd/zodbrepl/internal/app"
	"zodbrepl/cmd/zodbrepl/internal/site"
	"zodbrepl/cmd/zodbrepl/internal/ui"
	"zodbrepl/filestorage"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/catalog"
	"zodbrepl/incremental/copies/siterecord"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/sys/durable"
	"zodbrepl/restore"
	"zodbrepl/restore/clientcache"
	"zodbrepl/transport"
	"zodbrepl/transport/s3/accesskey"
)

// Target is a target with all that a child needs to open it.
type Target struct {
	Address   string
	Key       []byte        `json:"-"` // the content of a key file, in place of the key in Address; nil: none
	Config    string        // the path of the configuration, beside which an access key may be stored
	AccessKey accesskey.Key // to use in place of any other; without an ID: none
	SSH       struct {
		Command   string
		AcceptNew bool
	}
}

// handed returns the target as a child gets it.
func (t Target) handed() Target {
	if t.Key != nil {
		t.Address = site.Parse(t.Address).WithoutKey().WithKey(KeyPath).String()
	}
	return t
}

func (t Target) open(o transport.Options) (backend.Place, error) {
	accesskey.Use(t.Config)
	if t.AccessKey.ID != "" {
		accesskey.Try(t.Address, t.AccessKey) // until the child ends
	}
	o.SSH = transport.SSHOptions{Command: t.SSH.Command, AcceptNew: t.SSH.AcceptNew}
	return transport.Open(t.Address, o)
}

// SurveyTask asks what a target has.
type SurveyTask struct{ Target Target }

// Contents is what a target has.
type Contents struct {
	HasBackups, HasPatches bool
	Head                   history.Ref // the last entry of the log
	Site                   siterecord.Report
	Standbys               []string // the node ids of those that report there
}

// Survey reads a target, and changes nothing there. A missing directory is empty.
func Survey(ctx context.Context, a Account, t SurveyTask) (Contents, error) {
	t.Target = t.Target.handed()
	return call[Contents](ctx, a, t.Target.Key, request{Survey: &t}, nil)
}

func (t *SurveyTask) do(ctx context.Context) (c Contents, err error) {
	if dir := site.Parse(t.Target.Address).Dir; dir != "" && isMissing(dir) {
		return c, nil
	}
	place, err := t.Target.open(transport.Options{Timeout: app.ShortPatience, MayBegin: true})
	if err != nil {
		return c, err
	}
	defer place.Close()

	found, err := catalog.Open(ctx, place)
	if errors.Is(err, fault.Usage) {
		return c, fault.New(ErrKey, "").Because(err)
	}
	if err != nil {
		return c, err
	}
	c.Head = found.Past.Head
	c.HasBackups = len(found.Stored) > 0 || c.Head != history.Ref{}
	c.HasPatches = len(catalog.BasesOf(found.Past)) > 0
	if !c.HasBackups {
		return c, nil
	}

	statuses, _, _ := repository.ReadStandbyStatuses(ctx, place) // status reports those that are left out here
	for _, s := range statuses {
		if s.IsStandby() {
			c.Standbys = append(c.Standbys, s.Node)
		}
	}
	c.Site, err = siterecord.Ask(ctx, place)
	for _, chain := range found.Stored { // repozo writes no log
		if n := len(chain.Increments); n > 0 && c.Head == (history.Ref{}) {
			c.Site.LastWritten = chain.Increments[n-1].Stamp.Time()
		}
	}
	return c, err
}

func isMissing(dir string) bool {
	_, err := backend.Dir(dir).List(context.Background(), "")
	return errors.Is(err, fs.ErrNotExist)
}

type newestTask struct{ Copies []Target }

// Newest returns the index of the copy whose newest recovery point continues those of all others. The copies that are
// handed a key have the same one.
func Newest(ctx context.Context, a Account, copies []Target) (int, error) {
	var task newestTask
	var key []byte
	for _, c := range copies {
		task.Copies = append(task.Copies, c.handed())
		if c.Key != nil {
			key = c.Key
		}
	}
	return call[int](ctx, a, key, request{Newest: &task}, nil)
}

func (t *newestTask) do(ctx context.Context) (int, error) {
	var used []*catalog.Copy
	index := map[*catalog.Copy]int{}
	for i, target := range t.Copies {
		place, err := target.open(transport.Options{MayBegin: true})
		if err != nil {
			return 0, err
		}
		defer place.Close()

		c, err := catalog.Examine(ctx, place)
		if err != nil {
			return 0, err
		}
		if c != nil {
			used, index[c] = append(used, c), i
		}
	}
	best, err := catalog.Newest(ctx, used, slog.New(slog.DiscardHandler))
	return index[best], err
}

// TrialTask asks for a trial recovery.
type TrialTask struct {
	Target  Target
	Scratch string
	NoBlobs bool
}

// Trial recovers the newest Data.fs and some of its blobs from a target, and removes them.
func Trial(ctx context.Context, a Account, t TrialTask, tell func(Event)) (repository.DrilledMoment, error) {
	t.Target = t.Target.handed()
	return call[repository.DrilledMoment](ctx, a, t.Target.Key, request{Trial: &t}, tell)
}

func (t *TrialTask) do(ctx context.Context, tell func(Event)) (m repository.DrilledMoment, err error) {
	place, err := t.Target.open(transport.Options{})
	if err != nil {
		return m, err
	}
	defer place.Close()

	o := restore.DrillOptions{Place: place, Scratch: t.Scratch, Brief: true}
	o.Blobs.None = t.NoBlobs
	o.Progress = func(done, total int64) { tell(Event{Done: done, Total: total}) }
	result, err := restore.Drill(ctx, o)
	if err != nil {
		return m, err
	}
	return result.Moments[0], nil
}

// CachesTask asks for a step of a clientcache.Pending.
type CachesTask struct {
	Step  CachesStep
	Data  string
	Count int // of the empty transactions
}

// CachesStep names a method of clientcache.Pending.
type CachesStep int

// The steps, in their order.
const (
	BeginCaches CachesStep = iota
	ExpireCaches
	EndCaches
)

// Caches takes the step. The error is fault.Busy if a server runs on the Data.fs.
func Caches(ctx context.Context, a Account, t CachesTask) error {
	_, err := call[any](ctx, a, nil, request{Caches: &t}, nil)
	return err
}

func (t *CachesTask) do(ctx context.Context) (err error) {
	switch pending := clientcache.Pending(t.Data); t.Step {
	case BeginCaches:
		if err = durable.MustBeMounted(t.Data); err == nil {
			err = pending.Begin(ctx)
		}
	case ExpireCaches:
		err = pending.Expire(ctx, t.Count)
	case EndCaches:
		err = pending.End()
	}
	if _, isLocked := errors.AsType[*filestorage.LockedError](err); isLocked {
		return fault.New(fault.Busy, "a server is running on %s", t.Data).Because(err).Remedy("stop that server")
	}
	return err
}

// AlertsTask asks for a test of a command for notifications, and of a dead man's switch. Either may be "".
type AlertsTask struct {
	Storage, Data string
	Notify, Ping  string
}

// TestAlerts sends a test each way, and returns the first failure.
func TestAlerts(ctx context.Context, a Account, t AlertsTask) error {
	_, err := call[any](ctx, a, nil, request{Alerts: &t}, nil)
	return err
}

// alertOptions are those of a command that only notifies.
type alertOptions struct{ app.Common }

func (t *AlertsTask) do(ctx context.Context) error {
	o := &alertOptions{app.Common{Command: "init", Storage: t.Storage, Data: t.Data}}
	o.Notify, o.Ping, o.HookTimeout = t.Notify, t.Ping, time.Minute
	out := app.Notifying(ctx, ui.Console{Stdout: io.Discard, Stderr: io.Discard}, o, false)
	for _, trial := range out.Notifier.Try(ctx) {
		if trial.Err == nil {
			continue
		}
		test := "the test mail"
		if trial.Way == "ping" {
			test = "the test ping"
		}
		return fault.New(nil, "%s has failed", test).Because(trial.Err)
	}
	return nil
}
