package main

import (
	"cmp"
	"maps"
	"os"
	"slices"
	"strings"
	"sync"
	"time"

	"zodbrepl/cmd/zodbrepl/internal/site"
	"zodbrepl/internal/fault"
)

// advisor completes the commands of next steps, which may be typed as they are printed. Most errors do not know the
// options that select the database. The run that has failed does.
type advisor struct {
	db       site.Database
	known    func() site.Known // it may read files, so only a command that is suggested calls it
	implied  func() site.Settings
	storage  string // with a configuration, the name of the database is enough
	config   string // its file, unless a command finds that by itself
	nodeName string // "": a command finds it by itself
	key, ssh string // of the command line
	// ships: the run ships with that key, so it is not a recovery.key that was fetched for the occasion.
	ships, areTargetsTyped bool
	mayBeNew               bool // the run can work with an empty repository
	// recovery has the options of a recovery that has failed. A suggested recovery repeats them: without one of them
	// it would write another recovery point, or to another place. nil: the run is no recovery.
	recovery *recoveryAdvice
}

type recoveryAdvice struct {
	output, blobs, at string
	switches          map[string]bool
}

// adviceLimit is how long a file system may delay a next step. Tests change it.
var adviceLimit = time.Second

func (c *common) advisor() advisor { return c.advisorFor(c.data) }

// advisorFor returns the advisor of a run on a Data.fs, which may be "".
func (c *common) advisorFor(data string) advisor {
	db := c.db
	db.Data = data
	a := advisor{db: db, storage: c.storage, nodeName: c.advisedName, ships: c.use.Has(site.Ships),
		areTargetsTyped: c.areTargetsTyped,
		mayBeNew:        c.use.Has(site.Ships | site.Follows | site.Observes | site.Configures),
		known:           sync.OnceValue(func() site.Known { return db.Known(adviceLimit) }),
		implied:         sync.OnceValue(db.Implied)}
	if c.config != defaultConfig && c.config != os.Getenv("ZODBREPL_CONFIG") {
		a.config = site.Absolute(c.config)
	}
	if c.isKeyTyped {
		if a.key = c.key; site.IsKey(c.key) {
			a.key = site.Absolute(c.key)
		}
	}
	if os.Getenv("ZODBREPL_SSH_COMMAND") != c.sshCommand.text {
		a.ssh = c.shownSSHCommand()
	}
	return a
}

// shownSSHCommand returns --ssh-command for a suggested command. Any of its arguments may be a password.
func (c *common) shownSSHCommand() string {
	if len(strings.Fields(c.sshCommand.text)) > 1 {
		return "SSH-COMMAND"
	}
	return c.sshCommand.text
}

// explain adds the complete next step to an error, which may be nil.
func (a advisor) explain(err error) error {
	if err == nil {
		return nil
	}
	return fault.New(nil, "").Because(err).Remedy("%s", fault.Advice(err).Map(a.complete))
}

// complete gives a command the options that it needs. Only a value that this host cannot know remains a placeholder.
func (a advisor) complete(suggested fault.Command) fault.Command {
	if suggested.Creates != "" {
		return a.ifNew(suggested)
	}
	c := findCommand(suggested.Name)
	if c == nil || c.ownShortHelp != "" {
		return suggested
	}
	d, k := newDraft(c, suggested.Args()), a.known()
	if len(c.arguments) > 0 && !d.takes("path") { // they say what it works on
		for i, o := range d.options {
			if o.spelled == "DATA.FS" && k.Data != "" {
				d.options[i].spelled = k.Data
			} else if o.spelled == o.address.String() {
				d.options[i].spelled = spelledIn(k, o.address).String()
			}
		}
		return d.line()
	}
	s := k.For(c.use)
	data := d.path("data")
	hasPath := cmp.Or(data, d.path("repository"), d.path("from")) != "" || d.repairsRepository()
	if data != "" && !site.IsSamePath(data, k.Data) { // of another database
		s = site.Settings{}
	}
	replacesData := c.is.has(recovers) && site.IsSamePath(d.path("output"), k.Data) && a.recovery == nil
	if c.name == "rejoin" && s.From.Name == "" && len(s.Targets) == 1 && s.Targets[0].Local() != "" {
		s.From = s.Targets[0] // the only directory that the hosts share
	}
	// Without --storage, a path turns the configuration off, with its blobs and its fencing hook. A backup with
	// paths is meant to: it must not ship to the configured targets.
	isOwn := s.Data != "" && (data != "" || replacesData || c.use.Has(site.Follows)) && !c.use.Has(site.Ships)
	isSelected := a.storage != "" && d.takes("storage") && (!hasPath || isOwn)
	isMaster := !k.IsStandby && s.Repository.Name != "" && (s.Data != "" || !d.takes("data"))
	if a.recovery != nil && a.storage == "" && !isRegularFile(s.Data) { // an output that was never written
		isMaster = false
	}
	if c.use.Has(site.Ships) && !hasPath && !isMaster {
		d.add("storage", a.storage) // the paths of the master may differ, also that of its configuration
		suggested = d.line()
		suggested.IsForMaster = true
		return suggested
	}
	if !isSelected {
		d.fill(k, s, site.Settings{})
	} else if c.isConfigurable() { // any other finds its paths by --storage alone
		d.fill(k, s, a.implied())
	}
	a.addAccess(d, s, isSelected)
	if isSelected {
		d.add("config", a.config)
		d.add("storage", a.storage)
	}
	if name := cmp.Or(a.nodeName, k.NodeName); !isSelected || name != a.db.Configured.NodeName {
		d.add("node-name", name)
	}
	if c.is.has(recovers) {
		if replacesData {
			d.add("blobs", k.Blobs) // what went back with Data.fs comes back with it
		}
		a.addOutput(d)
	}
	return d.line()
}

// ifNew keeps the advice to create a missing repository only where a new one can help. In place of one that is not
// mounted, it would put the backups on another disk.
func (a advisor) ifNew(create fault.Command) fault.Command {
	switch {
	case !a.mayBeNew:
		return fault.Command{}
	case slices.ContainsFunc(a.known().ShippedTo, site.Parse(create.Creates).Is):
		return fault.IfNew(create.Creates,
			"this host has shipped there before; only if that target is lost for good, replace it with an empty one")
	}
	return create
}

// addAccess adds the key and the SSH command with which a command opens its repositories.
func (a advisor) addAccess(d *draft, s site.Settings, isSelected bool) {
	source := s.Repository
	if d.use.Has(site.Follows) {
		source = s.From
	}
	opened := d.addresses()
	if d.path("repository") == "" && d.path("from") == "" {
		opened = append(opened, source)
	}
	switch refilled, _ := a.db.AsTargets(s.Repository); {
	case d.is.has(needsTarget) && d.address("target").Is(s.Repository) && (refilled == nil || refilled[0].Key != ""):
		d.add("key", site.NoKey) // the own repository is never encrypted
	case d.use.Has(site.Decrypts) && !d.has("quick") && slices.ContainsFunc(opened, site.Address.IsSealed):
		d.add("key", "RECOVERY.KEY")
	case d.use.Has(site.Ships) && (!a.ships || a.areTargetsTyped && !d.has(d.optionOf("targets"))):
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
func (a advisor) addOutput(d *draft) {
	if d.has("output") || d.has("blobs") {
		return
	}
	r := cmp.Or(a.recovery, &recoveryAdvice{output: "FILE"})
	d.add("output", r.output)
	d.add("blobs", r.blobs)
	d.add("at", r.at)
	for _, name := range slices.Sorted(maps.Keys(r.switches)) {
		if r.switches[name] && !d.has(name) {
			d.options = append(d.options, draftOption{name: name, spelled: "--" + name})
		}
	}
}
