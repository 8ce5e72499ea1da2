package app

import (
	"cmp"
	"context"
	"log/slog"
	"maps"
	"os"
	"slices"
	"strings"
	"sync"
	"time"

	"zodbrepl/cmd/zodbrepl/internal/site"
	"zodbrepl/incremental/backend"
	"zodbrepl/internal/fault"
)

// Advisor completes the commands of next steps, which may be typed as they are printed. Most errors do not know the
// options that select the database. The run that has failed does.
type Advisor struct {
	db       site.Database
	Known    func() site.Known // it may read files, so only a command that is suggested calls it
	Implied  func() site.Settings
	storage  string // with a configuration, the name of the database is enough
	Config   string // its file, unless a command finds that by itself
	nodeName string // "": a command finds it by itself
	key, ssh string // of the command line
	// ships: the run ships with that key, so it is not a recovery.key that was fetched for the occasion.
	ships, areTargetsTyped bool
	MayBeNew               bool // the run can work with an empty repository
	// Recovery has the options of a recovery that has failed. A suggested recovery repeats them: without one of them
	// it would write another recovery point, or to another place. nil: the run is no recovery.
	Recovery *RecoveryAdvice

	open func(context.Context, site.Address) (backend.Place, error) // for the prune that frees space
}

// RecoveryAdvice has the options that say what a recovery writes.
type RecoveryAdvice struct {
	Output, Blobs, At string
	Switches          map[string]bool
}

// AdviceLimit is how long a file system may delay a next step. Tests change it.
var AdviceLimit = time.Second

func (c *Common) Advisor() Advisor { return c.AdvisorFor(c.Data) }

// AdvisorFor returns the advisor of a run on a Data.fs, which may be "".
func (c *Common) AdvisorFor(data string) Advisor {
	db := c.DB
	db.Data = data
	a := Advisor{db: db, storage: c.Storage, nodeName: c.advisedName, ships: c.Use.Has(site.Ships),
		areTargetsTyped: c.areTargetsTyped,
		MayBeNew:        c.Use.Has(site.Ships | site.Follows | site.Observes | site.Configures),
		Known:           sync.OnceValue(func() site.Known { return db.Known(AdviceLimit) }),
		Implied:         sync.OnceValue(db.Implied)}
	a.open = func(ctx context.Context, where site.Address) (backend.Place, error) {
		return c.OpenBriefly(ctx, where, nil, slog.New(slog.DiscardHandler))
	}
	if c.ConfigPath != DefaultConfig && c.ConfigPath != os.Getenv("ZODBREPL_CONFIG") {
		a.Config = site.Absolute(c.ConfigPath)
	}
	if c.IsKeyTyped {
		if a.key = c.Key; site.IsKey(c.Key) {
			a.key = site.Absolute(c.Key)
		}
	}
	if os.Getenv("ZODBREPL_SSH_COMMAND") != c.SSHCommand.Text {
		a.ssh = c.ShownSSHCommand()
	}
	return a
}

// ShownSSHCommand returns --ssh-command for a suggested command. Any of its arguments may be a password.
func (c *Common) ShownSSHCommand() string {
	if len(strings.Fields(c.SSHCommand.Text)) > 1 {
		return "SSH-COMMAND"
	}
	return c.SSHCommand.Text
}

// Explain adds the complete next step to an error, which may be nil.
func (a Advisor) Explain(err error) error {
	if err == nil {
		return nil
	}
	return fault.New(nil, "").Because(err).Remedy("%s", a.withPrunes(fault.Advice(err), err).Map(a.Complete))
}

// Complete gives a command the options that it needs. Only a value that this host cannot know remains a placeholder.
func (a Advisor) Complete(suggested fault.Command) fault.Command {
	if suggested.Creates != "" {
		return a.ifNew(suggested)
	}
	if suggested.IsScript() {
		return a.completeScript(suggested)
	}
	if where := suggested.Frees(); where != "" {
		if suggested.Freed == "" {
			suggested = a.freeing(where)
			suggested.Freed = where
		}
		return suggested
	}
	c := FindCommand(suggested.Name)
	if c == nil || c.OwnShortHelp != "" {
		return suggested
	}
	args := suggested.Args()
	if a.areTargetsTyped && slices.Contains(args, "--adopt") && !slices.Contains(args, "--target") {
		suggested = suggested.With("--target", "TARGET") // they may have later backups than a copied repository
	}
	d, k := newDraft(c, suggested.Args()), a.Known()
	if len(c.Arguments) > 0 && !d.takes("path") && c.SelectedBy == "" { // they say what it works on
		for i, o := range d.options {
			if o.spelled == "DATA.FS" && k.Data != "" {
				d.options[i].spelled = k.Data
			} else if o.spelled == o.address.String() {
				d.options[i].spelled = spelledIn(k, o.address).String()
			}
		}
		return d.line()
	}
	if c.Use.Has(site.Repairs) && d.has("storage") && !d.has("repository") && !d.has("from") && !d.has("data") {
		d.add("config", a.Config) // it may be another database, so no other option of this one fits
		return d.line()
	}
	s := k.For(c.Use)
	data := d.path("data")
	hasPath := cmp.Or(data, d.path("repository"), d.path("from")) != "" || d.repairsRepository()
	if data != "" && !site.IsSamePath(data, k.Data) { // of another database
		s = site.Settings{}
	}
	replacesData := c.Is.Has(Recovers) && site.IsSamePath(d.path("output"), k.Data) && a.Recovery == nil
	if c.Name == "rejoin" && s.From.Name == "" && len(s.Targets) == 1 && s.Targets[0].Local() != "" {
		s.From = s.Targets[0] // the only directory that the hosts share
	}
	// A backup into another repository gets no --storage: it must not ship to the configured targets.
	isOwn := s.Data != "" && (data != "" || replacesData || c.Use.Has(site.Follows)) && !c.Use.Has(site.Ships)
	isSelected := a.storage != "" && d.takes("storage") && (!hasPath || isOwn)
	if d.has("in-place") && !isSelected { // it works only on a configured database
		return fault.Command{}
	}
	isMaster := !k.IsStandby && s.Repository.Name != "" && (s.Data != "" || !d.takes("data"))
	if a.Recovery != nil && a.storage == "" && !IsRegularFile(s.Data) { // an output that was never written
		isMaster = false
	}
	if c.Use.Has(site.Ships) && !hasPath && !isMaster {
		d.add("storage", a.storage) // the paths of the master may differ, also that of its configuration
		suggested = d.line()
		suggested.IsForMaster = true
		return suggested
	}
	if !isSelected {
		d.fill(k, s, site.Settings{})
	} else if c.IsConfigurable() { // any other finds its paths by --storage alone
		d.fill(k, s, a.Implied())
	}
	a.addAccess(d, s, isSelected)
	if isSelected {
		d.add("config", a.Config)
		d.add("storage", a.storage)
	}
	if name := cmp.Or(a.nodeName, k.NodeName); !isSelected || name != a.db.Configured.NodeName {
		d.add("node-name", name)
	}
	if c.Is.Has(Recovers) {
		if replacesData {
			d.add("blobs", k.Blobs) // what went back with Data.fs comes back with it
		}
		a.addOutput(d)
	}
	return d.line()
}

// ifNew keeps the advice to create a missing repository only where a new one can help. In place of one that is not
// mounted, it would put the backups on another disk.
func (a Advisor) ifNew(create fault.Command) fault.Command {
	switch {
	case !a.MayBeNew:
		return fault.Command{}
	case slices.ContainsFunc(a.Known().ShippedTo, site.Parse(create.Creates).Is):
		return fault.IfNew(create.Creates,
			"this host has shipped there before; only if that target is lost for good, replace it with an empty one")
	}
	return create
}

// addAccess adds the key and the SSH command with which a command opens its repositories.
func (a Advisor) addAccess(d *draft, s site.Settings, isSelected bool) {
	source := s.Repository
	if d.Use.Has(site.Follows) {
		source = s.From
	}
	opened := d.addresses()
	if d.path("repository") == "" && d.path("from") == "" {
		opened = append(opened, source)
	}
	switch refilled, _ := a.db.AsTargets(s.Repository); {
	case d.Is.Has(NeedsTarget) && d.address("target").Is(s.Repository) && (refilled == nil || refilled[0].Key != ""):
		d.add("key", site.NoKey) // the own repository is never encrypted
	case d.Use.Has(site.Decrypts) && !d.has("quick") && slices.ContainsFunc(opened, site.Address.IsSealed):
		d.add("key", "RECOVERY.KEY")
	case d.Use.Has(site.Ships) && (!a.ships || a.areTargetsTyped && !d.has(d.OptionOf("targets"))):
		// The key was not meant for the configured targets: none would send them plain text.
	case isSelected || a.key == site.NoKey: // else the URLs have it
		d.add("key", a.key)
	}
	if slices.ContainsFunc(opened, func(o site.Address) bool { return o.IsURL && o.Dir == "" && !o.IsBucket }) {
		d.add("ssh-command", a.ssh)
	}
}

// addOutput adds the options that say what a suggested recovery writes. Only a recovery passes on its output. After
// any other command the output is a placeholder, so that no step names the live Data.fs by accident.
func (a Advisor) addOutput(d *draft) {
	if d.has("output") || d.has("blobs") || d.has("in-place") {
		return
	}
	r := cmp.Or(a.Recovery, &RecoveryAdvice{Output: "FILE"})
	d.add("output", r.Output)
	d.add("blobs", r.Blobs)
	d.add("at", r.At)
	for _, name := range slices.Sorted(maps.Keys(r.Switches)) {
		if r.Switches[name] && !d.has(name) {
			d.options = append(d.options, draftOption{name: name, spelled: "--" + name})
		}
	}
}

// advising completes the commands in the next step of a record: a fault.Step, or the step of its error.
type advising struct {
	slog.Handler
	of Options
}

// Handle implements slog.Handler.
func (h advising) Handle(ctx context.Context, r slog.Record) error {
	var step fault.Step
	var failure error
	completed := slog.NewRecord(r.Time, r.Level, r.Message, r.PC)
	for a := range r.Attrs {
		switch v := a.Value.Any().(type) {
		case error:
			step, failure = fault.NextStep(v), v
		case fault.Step:
			step = v
		}
		if a.Key == "next" && a.Value.String() == step.String() {
			advisor := h.of.Advisor()
			a.Value = slog.StringValue(advisor.withPrunes(step, failure).Map(advisor.Complete).String())
		}
		completed.AddAttrs(a)
	}
	return h.Handler.Handle(ctx, completed)
}

// WithAttrs implements slog.Handler.
func (h advising) WithAttrs(attrs []slog.Attr) slog.Handler {
	return advising{h.Handler.WithAttrs(attrs), h.of}
}
