package retirement

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"zodbrepl/cmd/zodbrepl/internal/site"
	"zodbrepl/incremental/copies/retire"
	"zodbrepl/incremental/finding"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/sys/clock"
)

// Options describe the retirement of one name from one database.
type Options struct {
	DB   site.Database
	Data string // the Data.fs of this node; "": it is not known
	// Name is the host name or node id of a standby, the address of a target, or the kind of a finding.
	Name string
	// Storage is the name of the database, by which a target may have a subdirectory for it.
	Storage    string
	ConfigPath string // for messages; "": the default

	Discard bool // give up the recovery points that only the copy has
	DryRun  bool

	Open site.Opener // opens a copy, with a short timeout; required
}

// Database is a database in which Survey has looked for a name.
type Database struct {
	survey  retire.Survey
	options Options
	name    string
	targets []*retire.Copy // those that the name fits
	finding *retire.Plan   // nil: the name is not the kind of a recorded finding
}

// Survey opens and reads all copies that this host knows. The caller closes the Database.
func Survey(ctx context.Context, o Options) (Database, error) {
	d := Database{options: o, name: strings.TrimSpace(o.Name)}
	s := retire.Site{Data: o.Data, IsConfigured: o.DB.Configured.Targets != nil}
	s.Now = clock.Now(ctx)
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
		c := o.openCopy(ctx, aliases)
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
	d.survey = s.Survey(ctx)
	if p, ok := s.Finding(ctx, finding.Kind(d.name)); ok && !d.KnowsName() {
		d.finding = &p
	}
	if err := ctx.Err(); err != nil {
		d.Close()
		return Database{}, err
	}
	return d, nil
}

// Close closes the copies.
func (d Database) Close() {
	for _, c := range d.survey.Copies {
		if c.Place != nil {
			c.Place.Close()
		}
	}
}

// KnowsName reports whether the name is that of a target, a standby or a finding of the database.
func (d Database) KnowsName() bool {
	return len(d.targets) > 0 || d.survey.HasStandby(d.name) || d.finding != nil
}

// Unreadable returns the copies whose standbys are not known, because they could not be read.
func (d Database) Unreadable() []*retire.Copy { return d.survey.Unreadable() }

// UnknownName returns the error for a name that no database has. It is no usage error if a copy was not read.
func UnknownName(name string, all []Database) error {
	var standbys, targets []string
	var unread []fault.Step
	kind := fault.Usage
	for _, d := range all {
		standbys = append(standbys, d.survey.Standbys()...)
		for _, c := range d.survey.Copies[1:] {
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
