package main

import (
	"cmp"
	"maps"
	"os"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/urfave/cli/v2"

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
	ships    bool   // the run ships with that key; recovery.key is not suggested for a backup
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
		known: sync.OnceValue(func() site.Known { return db.Known(adviceLimit) }), implied: sync.OnceValue(db.Implied)}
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
	c := findCommand(suggested.Name)
	if c == nil || len(c.arguments) > 0 || c.ownShortHelp != "" {
		return suggested
	}
	d, k := newDraft(c, suggested.Args()), a.known()
	s := k.For(c.use)
	data := d.path("data")
	hasPath := cmp.Or(data, d.path("repository"), d.path("from")) != "" || d.repairsRepository()
	if data != "" && !site.IsSamePath(data, k.Data) { // of another database
		s = site.Settings{}
	}
	// Without --storage, a path turns the configuration off, with its blobs and its fencing hook. A backup with
	// paths is meant to: it must not ship to the configured targets.
	isOwn := s.Data != "" && (data != "" || c.use.Has(site.Follows)) && !c.use.Has(site.Ships)
	isSelected := a.storage != "" && d.takes("storage") && (!hasPath || isOwn)
	isMaster := !k.IsStandby && s.Repository.Name != "" && (s.Data != "" || !d.takes("data"))
	if c.use.Has(site.Ships) && !hasPath && !isMaster {
		d.add("storage", a.storage) // the paths of the master may differ, also that of its configuration
		suggested = d.line()
		suggested.IsForMaster = true
		return suggested
	}
	if !isSelected {
		d.fill(k, s, site.Settings{})
	} else if isConfigurable(c.name) { // any other finds its paths by --storage alone
		d.fill(k, s, a.implied())
	}
	a.addAccess(d, s, isSelected)
	if isSelected {
		d.add("config", a.config)
		d.add("storage", a.storage)
	}
	d.add("node-name", a.nodeName)
	if c.is.has(recovers) {
		a.addOutput(d)
	}
	return d.line()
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
	case site.Parse(d.path("to")).Is(s.Repository) && (refilled == nil || refilled[0].Key != ""):
		d.add("key", site.NoKey) // the own repository is never encrypted
	case d.use.Has(site.Decrypts) && !d.has("quick") && slices.ContainsFunc(opened, site.Address.IsSealed):
		d.add("key", "RECOVERY.KEY")
	case (isSelected || a.key == site.NoKey) && (a.ships || !d.use.Has(site.Ships)): // else the URLs have it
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

// draft is a suggested command while it is completed.
type draft struct {
	*command
	flags   []cli.Flag
	options []draftOption
}

type draftOption struct {
	name, spelled, value string // name is the long one
	isOptional           bool   // it is left out if its value is not known
}

func newDraft(c *command, args []string) *draft {
	d := &draft{command: c, flags: c.flagsOf(c.options())}
	for _, p := range phrasesOf(args, d.flags) {
		d.options = append(d.options, draftOption{name: p.name, spelled: p.words[0], value: cmp.Or(p.words[1:]...)})
	}
	return d
}

func (d *draft) takes(name string) bool { return findFlag(d.flags, name) != nil }

func (d *draft) has(name string) bool {
	return slices.ContainsFunc(d.options, func(o draftOption) bool { return o.name == name })
}

// repairsRepository reports whether the command is for a repository alone: --storage would add the Data.fs.
func (d *draft) repairsRepository() bool { return d.use.Has(site.Repairs) && !d.has("data") }

// path returns the value of an option, unless that is a placeholder for something that the database has.
func (d *draft) path(name string) string {
	for _, o := range d.options {
		if o.name == name && settingFor[o.value] == "" {
			return o.value
		}
	}
	return ""
}

// addresses returns the repositories and targets among the options.
func (d *draft) addresses() (all []site.Address) {
	for _, o := range d.options {
		if hasWord("repository from "+d.optionOf("targets"), o.name) && !fault.IsPlaceholder(o.value) {
			all = append(all, site.Parse(o.value))
		}
	}
	return all
}

// add adds an option with a value, if the command takes it and does not have it yet.
func (d *draft) add(name, value string) {
	if f := findFlag(d.flags, name); f != nil && value != "" && !d.has(name) {
		_, short := namesOf(f)
		d.options = append(d.options, draftOption{name: name, spelled: dashed(cmp.Or(short, name)), value: value})
	}
}

func (d *draft) line() fault.Command {
	line := fault.Run(d.name)
	for _, o := range d.options {
		if line = line.With(o.spelled); o.value != "" {
			line = line.With(o.value)
		}
	}
	return line
}

// settingFor has the placeholders that the database may know, and placeholderFor those of the options that select it.
var (
	settingFor = map[string]string{"DATA.FS": "data", "DIR": "blobs", "REPOSITORY": "repository", "TARGET": "targets",
		"OTHER": "copies"}
	placeholderFor = map[string]string{"data": "DATA.FS", "blobs": "DIR", "repository": "REPOSITORY",
		"from": "REPOSITORY", "to": "TARGET", "target": "TARGET"}
)

// fill adds the options that select the database, and replaces the placeholders by the values in s. It leaves out
// those that the command gets from its configuration anyway.
func (d *draft) fill(k site.Known, s, implied site.Settings) {
	for _, f := range d.flags {
		name, _ := namesOf(f)
		if isNeeded := d.needs(f); !d.has(name) && (isNeeded || hasWord(d.selectedBy, name)) {
			d.add(name, placeholderFor[name])
			d.options[len(d.options)-1].isOptional = !isNeeded
		}
	}
	if d.repairsRepository() && !cmp.Or(site.Parse(d.path("repository")), s.Repository).Is(k.Repository) {
		d.add("from", k.Repository.String()) // a target does not know the other copies
	}
	named, wanted := d.addresses(), d.options
	d.options = nil
	for _, o := range wanted {
		setting, values := settingFor[o.value], []string(nil)
		if setting == "repository" && o.name == "from" {
			setting = "from"
		}
		switch {
		case setting == "" && slices.Contains(named, site.Parse(o.value)):
			values = []string{spelledIn(k, o.value)}
		case setting == "copies" && !d.use.Has(site.Follows): // only the operator knows which one to follow
			values = site.Texts(k.Copies())
		case setting != "blobs" || o.name == "blobs":
			values = s.Values(setting)
		}
		values = slices.DeleteFunc(values, func(value string) bool {
			a := site.Parse(value)
			return setting != "" && (value == "" || slices.ContainsFunc(named, a.Is) ||
				o.name == "repository" && d.use.Has(site.Ships) && a.Local() == "")
		})
		if len(values) > 0 && d.optionOf(setting) == o.name && slices.Equal(values, implied.Values(setting)) {
			continue
		}
		if len(values) == 0 && !o.isOptional {
			values = []string{o.value}
		}
		for i, value := range values {
			// A service runs in another directory.
			if d.is.has(serves) && !fault.IsPlaceholder(value) && setting != "" {
				value = site.Absolute(value)
			}
			if o.value = value; i == 0 || setting == "targets" && o.name == d.optionOf("targets") {
				d.options = append(d.options, o)
			}
		}
	}
}

// spelledIn returns a repository with the options and the key of its URL, which a message may have left out.
func spelledIn(k site.Known, where string) string {
	if known := site.Parse(where).Among(k.Copies()...).String(); !strings.Contains(where, "?") &&
		strings.Contains(known, "?") {
		return known
	}
	return where
}
