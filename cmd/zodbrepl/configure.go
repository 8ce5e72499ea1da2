package main

import (
	"cmp"
	"io/fs"
	"maps"
	"os"
	"slices"
	"strings"
	"sync"

	"github.com/urfave/cli/v2"

	"zodbrepl/cmd/zodbrepl/internal/site"
	"zodbrepl/internal/config"
	"zodbrepl/internal/fault"
)

const defaultConfig = "/etc/zodbrepl/zodbrepl.yaml"

func (c *common) configFlag() cli.Flag {
	f := textFlag(&c.config, "config", defaultConfig, "the configuration `FILE`")
	f.EnvVars = []string{"ZODBREPL_CONFIG"}
	return f
}

func (c *common) storageFlag() cli.Flag {
	f := textFlag(&c.storage, "storage", "",
		"use the settings of the database `NAME` in the configuration file")
	f.EnvVars = []string{"ZODBREPL_STORAGE"}
	return f
}

func (c *common) nodeNameFlag() cli.Flag {
	return textFlag(&c.nodeName, "node-name", "",
		"this node's `NAME` in the history, in place of the host name: for containers, whose host names change")
}

// configFile is the configuration of a process. It is parsed once for all databases, and again only after a change.
type configFile struct {
	path string

	mu     sync.Mutex
	parsed fs.FileInfo // of the file before it was parsed; nil: it was not
	file   config.File
	index  map[string]int  // of the databases in file, by name
	all    []site.Settings // nil until databases is called
	odd    []oddity        // nil until oddities is called
}

// read returns the configuration as it is now. A service must not prune by a retention that the operator has since
// raised.
func (c *configFile) read() (config.File, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	err := c.refresh()
	return c.file, err
}

func (c *configFile) refresh() error {
	now, _ := os.Stat(c.path) // readConfig reports the error
	if was := c.parsed; was != nil && now != nil && os.SameFile(was, now) && was.ModTime().Equal(now.ModTime()) &&
		was.Size() == now.Size() && was.Mode() == now.Mode() {
		return nil
	}
	file, err := readConfig(c.path)
	if err != nil {
		return err
	}
	c.parsed, c.file, c.index, c.all, c.odd = now, file, map[string]int{}, nil, nil
	for i, s := range file.Storages {
		c.index[s.Name] = i
	}
	return nil
}

// databases returns where each database is. Their addresses are parsed once for all jobs.
func (c *configFile) databases() ([]site.Settings, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	err := c.refresh()
	for _, s := range c.file.Storages[len(c.all):] {
		c.all = append(c.all, site.Of(s))
	}
	return c.all, err
}

// storage returns the settings of a database as they are now.
func (c *configFile) storage(name string) (config.Storage, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if err := c.refresh(); err != nil {
		return config.Storage{}, err
	}
	i, ok := c.index[name]
	if !ok {
		names := slices.Sorted(maps.Keys(c.index))
		next := "give --storage the name of a database in that file, such as " +
			strings.Join(names[:min(len(names), 5)], ", ")
		if len(c.index) == 0 {
			next = noDatabase(c.file)
		}
		return config.Storage{}, fault.New(fault.Usage, "%s has no database %q", c.path, name).
			Remedy("%s", fault.Text(next))
	}
	return c.file.Storages[i], nil
}

// configure sets the options that are not on the command line, from the environment, then from the configuration. That
// is read if a database is named, or if the command line does not say where to work. If it has several databases, and
// the command is for all of them, configure returns them instead.
func (v *values) configure() (several []config.Storage, err error) {
	if !v.command.isConfigurable() {
		return nil, nil
	}
	if err := v.setFromEnvironment(); err != nil {
		return nil, err
	}
	o := v.options.shared()
	if o.storage == "" && v.saysWhere() {
		return nil, v.setWithoutFile()
	}
	file := &configFile{path: cmp.Or(o.config, defaultConfig)}
	selected, err := v.selectFrom(file)
	switch is := v.command.is; {
	case err != nil:
		return nil, err
	case len(selected) == 0:
		return nil, v.setWithoutFile()
	case len(selected) == 1:
		return nil, v.setStorage(file, selected[0])
	case is.has(forEach | forAll), is.has(recovers) && (isDirectory(v.text("output")) || v.isOn("if-missing")):
		return selected, v.setFrom(file, selected[0], "parallel", "node-name")
	case is.has(recovers):
		return nil, ambiguous(file.path, selected, "\nto recover all of them, create a directory, and give it with -o")
	}
	return nil, ambiguous(file.path, selected, "")
}

// saysWhere reports whether the options name the place to work on. The --from of a repair is only a further source.
func (v *values) saysWhere() bool {
	_, isInEnvironment := environmentDatabase()
	return v.isSet("data") || v.isSet("repository") ||
		v.isSet("from") && (isInEnvironment || !v.command.use.Has(site.Repairs))
}

// ambiguous returns the refusal of a command for one database that has found several.
func ambiguous(path string, selected []config.Storage, otherwise string) error {
	var names []string
	for _, s := range selected {
		names = append(names, s.Name)
	}
	return fault.New(fault.Usage, "%s has several databases: %s", path, strings.Join(names, ", ")).
		Remedy("select one of them: --storage %s%s", names[0], fault.Text(otherwise))
}

// setWithoutFile sets the options that follow from the database of the environment.
func (v *values) setWithoutFile() error {
	env, _ := environmentDatabase()
	if data := v.text("data"); !slices.Contains(v.missingSettings(), "repository") ||
		data != "" && !site.IsSamePath(data, first(env, "data")) {
		env = config.Storage{}
	}
	return cmp.Or(v.setRepository(env), v.setBlobsOfOutput(config.Storage{}))
}

// repositoryOf returns the repository of a database for a command that is given none, "" if there is none.
func (v *values) repositoryOf(s config.Storage) (string, error) {
	if !v.command.use.Has(site.Examines) || v.isOn("if-missing") { // which starts a master
		return first(s, "repository"), nil
	}
	repository, err := site.Of(s).Examined()
	if v.command.is.has(recovers) { // the disk with the state may be the one that was lost
		err = nil
	}
	return repository.String(), err
}

// setRepository sets the repository from a database, unless it is set.
func (v *values) setRepository(s config.Storage) error {
	repository, err := v.repositoryOf(s)
	if err != nil || v.isSet("repository") || repository == first(s, "repository") { // setFrom sets that one
		return err
	}
	return v.assign("repository", repository)
}

func (v *values) setStorage(file *configFile, s config.Storage) error {
	return cmp.Or(v.assign("storage", s.Name), v.setRepository(s), v.setBlobsOfOutput(s), v.setFrom(file, s))
}

// selectFrom returns the database that --storage names, or else those that the command can work on.
func (v *values) selectFrom(file *configFile) (selected []config.Storage, err error) {
	o := v.options.shared()
	if o.storage != "" {
		s, err := file.storage(o.storage)
		if only, ok := environmentDatabase(); ok && o.storage == only.Name && o.hasNoFile(err) {
			return nil, nil
		}
		return []config.Storage{s}, err
	}
	all, err := file.read()
	if o.hasNoFile(err) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	if _, isInEnvironment := environmentDatabase(); len(all.Storages) == 0 && !isInEnvironment {
		o.unconfigured = noDatabase(all)
	}
	missing := v.missingSettings()
	for _, s := range all.Storages {
		i := slices.IndexFunc(missing, func(name string) bool {
			if name == "repository" {
				repository, err := v.repositoryOf(s) // the job reports the error
				return repository == "" && err == nil
			}
			return s.Settings[name].Values == nil
		})
		if i < 0 {
			selected = append(selected, s)
		} else if len(all.Storages) == 1 {
			o.unset = fault.New(fault.Usage, "%s: --%s is required: the database %s in %s has no setting %s",
				v.command.name, v.command.optionOf(missing[i]), s.Name, file.path, missing[i]).
				Remedy("add that setting to the file")
		}
	}
	return selected, nil
}

// missingSettings returns the settings for the options that the command needs and does not have yet.
func (v *values) missingSettings() (names []string) {
	for _, s := range settings {
		option := v.command.optionOf(s.name)
		if option != "" && v.command.needs(findFlag(v.flags, option)) && !v.isSet(option) {
			names = append(names, s.name)
		}
	}
	return names
}

// resolve returns the options that another command has for the database of c: its defaults, the environment and the
// configuration. The options of the connection and of the log are those of c.
func resolve[O options](other *command, c *common) (o O, err error) {
	v, err := other.newValues()
	if err == nil && c.isKeyTyped {
		v.options.shared().isKeyTyped, err = true, v.assign("key", c.key)
	}
	if err == nil {
		err = v.setFromEnvironment()
	}
	if err == nil && c.file != nil {
		var s config.Storage
		if s, err = c.file.storage(c.storage); err == nil {
			err = v.setStorage(c.file, s)
		}
	}
	if err == nil {
		err = v.finish()
	}
	shared := v.options.shared()
	shared.placeOptions, shared.outputOptions = c.placeOptions, c.outputOptions
	shared.nodeName = cmp.Or(c.nodeName, shared.nodeName)
	return v.options.(O), cmp.Or(err, shared.checkShared())
}
