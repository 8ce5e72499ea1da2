package main

import (
	"cmp"
	"context"
	"log/slog"
	"slices"
	"strings"
	"time"

	"zodbrepl/cmd/zodbrepl/internal/app"
	"zodbrepl/cmd/zodbrepl/internal/site"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/copies/auditstate"
	"zodbrepl/incremental/copies/placement"
	"zodbrepl/incremental/copies/retire"
	"zodbrepl/incremental/finding"
	"zodbrepl/incremental/hints"
	"zodbrepl/incremental/retention"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/sys/clock"
	"zodbrepl/internal/sys/timeout"
	"zodbrepl/transport"
)

// retiring is a database in which retire looks for its argument.
type retiring struct {
	retire.Survey
	options *retireOptions
	name    string
	targets []*retire.Copy // those that the name fits
	finding *retire.Plan   // nil: the name is not the kind of a recorded finding
}

// survey opens and reads all copies that this host knows.
func (o *retireOptions) survey(ctx context.Context, log *slog.Logger) (d retiring, err error) {
	d = retiring{options: o, name: strings.TrimSpace(o.Arguments[0])}
	s := retire.Site{Data: o.Advisor().Known().Data, IsConfigured: o.DB.Configured.Targets != nil}
	s.Now = clock.Now(ctx)
	if _, err := o.Connect(log); err != nil {
		return d, err
	}
	if err := app.CheckTargets(o.DB.Targets); err != nil {
		return d, err
	}

	if o.DB.Repository.Name == "" {
		if o.DB.Repository, err = o.DB.Current(); err != nil {
			return d, err
		}
	}
	if o.DB.Repository.Name == "" {
		return d, fault.New(fault.Usage, "retire: --repository is required").
			Remedy("give the master's repository with -r, or its configuration with --config")
	}

	typed := site.Parse(d.name)
	var abbreviated []*retire.Copy
	for _, aliases := range o.copies(ctx, typed, s.Now) {
		isNamed := slices.ContainsFunc(aliases, func(a site.Address) bool { return isKnownAlias(typed, a) })
		if isNamed && typed.DecidesKey() { // the key may have moved since the last shipment
			aliases[0] = aliases[0].WithoutKey().WithKey(typed.Key)
		}
		c := o.openCopy(ctx, aliases, log)
		c.Retains = o.policyOf(ctx, aliases[0], s.Copies, c)
		s.Copies = append(s.Copies, c)
		if isNamed {
			d.targets = append(d.targets, c)
		} else if o.isShortFor(typed, aliases[0]) {
			abbreviated = append(abbreviated, c)
		}
	}
	if d.targets == nil {
		d.targets = abbreviated
	}
	d.Survey = s.Survey(ctx)
	if p, ok := s.Finding(ctx, finding.Kind(d.name)); ok && !d.knowsName() {
		d.finding = &p
	}
	return d, ctx.Err()
}

// isKnownAlias reports whether two addresses are known to be one copy. A directory that does not answer is known only
// by its own spelling: it must be possible to retire a dead mount.
func isKnownAlias(a, b site.Address) bool {
	isAlias, _ := a.IsAlias(b)
	return isAlias
}

// isShortFor reports whether an address leaves out parts of a URL, or the subdirectory of this database.
func (o *retireOptions) isShortFor(typed, full site.Address) bool {
	if typed.Abbreviates(full) {
		return true
	}
	below := typed.Below(o.Storage)
	return typed.Name != "" && o.Storage != "" && (isKnownAlias(below, full) || below.Abbreviates(full))
}

// copies returns the addresses of each copy, the repository first. A copy must not stand in for itself under another
// address.
func (o *retireOptions) copies(ctx context.Context, typed site.Address, now time.Time) (copies [][]site.Address) {
	configured, _ := o.DB.Owner().Copies(ctx, site.Target) // backup and check report the error
	named := append(o.DB.Written(), configured...).Addresses()
	fallbacks := o.DB.Fallbacks(ctx, app.ShortPatience).Addresses()
	others := slices.Concat(fallbacks, o.remembered(ctx, now), o.noted(ctx, typed))
	for _, a := range slices.Concat(named, others) {
		i := slices.IndexFunc(copies, func(aliases []site.Address) bool {
			isFormerURL := !slices.ContainsFunc(named, a.Is) && auditstate.IsSameCopy(a.Name, aliases[0].Name)
			return isFormerURL || slices.ContainsFunc(aliases, a.Is) || isKnownAlias(aliases[0], a)
		})
		if i < 0 {
			copies = append(copies, []site.Address{a})
		} else if !slices.ContainsFunc(copies[i], a.Is) {
			copies[i] = append(copies[i], a)
		}
	}
	return copies
}

// remembered returns the targets of which the repository has records.
func (o *retireOptions) remembered(ctx context.Context, now time.Time) []site.Address {
	repo := backend.Dir(o.DB.Repository.Local())
	return askDirectory(ctx, repo, func() []site.Address {
		shipped, _ := o.DB.Copies(ctx, site.Remembered)
		return append(shipped.Addresses(), site.ParseAll(retire.Awaited(ctx, repo, now))...)
	})
}

// noted returns a directory and its source, if a shipment has noted the repository there.
func (o *retireOptions) noted(ctx context.Context, typed site.Address) []site.Address {
	dir := backend.Dir(typed.Local())
	return askDirectory(ctx, dir, func() []site.Address {
		note, _ := hints.ReadSource(ctx, dir)
		if source := site.Parse(note.Repository); isKnownAlias(source, o.DB.Repository) {
			return []site.Address{typed, source}
		}
		return nil
	})
}

// askDirectory returns nothing for a directory that is "" or unresponsive. The survey reports the latter.
func askDirectory(ctx context.Context, dir backend.Dir, read func() []site.Address) []site.Address {
	if dir == "" {
		return nil
	}
	limit := timeout.Limit{Where: dir, After: app.ShortPatience}
	found, _ := timeout.Get(ctx, limit, func() ([]site.Address, error) { return read(), nil }, nil)
	return found
}

// policyOf returns the policy of a copy that follows others, of which the repository is the first. A target that is no
// longer configured has the policy of the URL of its last shipment. If that is not known, it retains all chains.
func (o *retireOptions) policyOf(ctx context.Context, where site.Address, others []*retire.Copy,
	c *retire.Copy) placement.Policy {
	kind := site.Target
	if len(others) == 0 {
		kind = site.Own
	}
	policy := o.DB.CopyAt(kind, where).Policies().OfShip
	typed, _ := transport.KeepOf(where.String())
	if len(others) == 0 || c.ConfiguredIn != "" || typed != (retention.Keep{}) {
		return policy
	}
	if others[0].Err != nil || others[0].Dir == "" {
		return nil
	}

	options := hints.OfTarget(ctx, backend.Dir(others[0].Dir), where.Name).Keep
	if options.IsKnown && options.Query == "" {
		return policy
	}
	keep, err := transport.KeepOf("file:///target?" + options.Query)
	if !options.IsKnown || err != nil {
		return nil
	}
	return keep.Retains
}

func (o *retireOptions) openCopy(ctx context.Context, aliases []site.Address, log *slog.Logger) *retire.Copy {
	where := aliases[0]
	c := &retire.Copy{Address: site.Absolute(where.String()), Dir: where.Local()}
	c.Place, c.Err = o.OpenBriefly(ctx, where, nil, log)

	owner := o.DB.Owner()
	configured, _ := owner.Copies(ctx, site.Target) // backup and check report the error
	for _, a := range aliases {
		c.Names = append(c.Names, a.Name)
		if slices.ContainsFunc(o.DB.Site.Environment.Targets, a.Is) {
			c.ConfiguredIn = "ZODBREPL_TARGETS"
		} else if slices.ContainsFunc(configured.Addresses(), a.Is) {
			c.ConfiguredIn = "the targets of " + owner.Configured.Name + " in " +
				cmp.Or(o.ConfigPath, app.DefaultConfig)
		}
	}
	return c
}

func (d retiring) close() {
	for _, c := range d.Copies {
		if c.Place != nil {
			c.Place.Close()
		}
	}
}

func (d retiring) knowsName() bool {
	return len(d.targets) > 0 || d.HasStandby(d.name) || d.finding != nil
}

// fullName returns the argument in a form that is valid in any directory.
func (d retiring) fullName() string {
	if len(d.targets) > 0 {
		return d.targets[0].Name()
	}
	return d.name
}

func (d retiring) plan(ctx context.Context) (retire.Plan, error) {
	if d.finding != nil {
		return *d.finding, nil
	}
	if len(d.targets) == 0 {
		return d.Standby(ctx, d.name)
	}

	var names []string
	for _, c := range d.targets {
		names = append(names, c.Name())
	}
	if d.HasStandby(d.name) {
		standby, err := d.Standby(ctx, d.name)
		if err != nil {
			return standby, err
		}
		names = append(names, standby.Copy)
	}
	if len(names) > 1 {
		return retire.Plan{}, retire.Ambiguous(d.name, names)
	}
	return d.Target(ctx, d.targets[0])
}

// unknownCopy returns the error for a name that no database has. It is no usage error if a copy was not read.
func unknownCopy(name string, all []retiring) error {
	var standbys, targets []string
	var unread []fault.Step
	kind := fault.Usage
	for _, d := range all {
		standbys = append(standbys, d.Standbys()...)
		for _, c := range d.Copies[1:] {
			targets = append(targets, c.Name())
		}
		for _, c := range d.Unreadable() {
			kind = nil
			unread = append(unread, fault.Stepf("a standby that follows %s is known only there: make that copy "+
				"readable (%s), or retire the copy itself", c.Name(), fault.Text(fault.Line(c.Err))))
		}
	}

	list := func(names []string) string {
		slices.Sort(names)
		return cmp.Or(strings.Join(slices.Compact(names), ", "), "none")
	}
	next := retire.Lines(fault.Text("give one of these names; a copy that was retired is no longer known"),
		retire.Lines(unread...))
	return fault.New(kind, "%q is not a known standby or target; standbys: %s; targets: %s", name, list(standbys),
		list(targets)).Keeping("nothing was retired").Remedy("%s", next)
}
