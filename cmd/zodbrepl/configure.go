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

	"zodbrepl/internal/config"
	"zodbrepl/internal/fault"
	"zodbrepl/restore/node"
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
	index  map[string]int // of the databases in file, by name
	odd    []oddity       // nil until oddities is called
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
	c.parsed, c.file, c.index, c.odd = now, file, map[string]int{}, nil
	for i, s := range file.Storages {
		c.index[s.Name] = i
	}
	return nil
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
		return config.Storage{}, fault.New(fault.Usage, "%s has no database %q", c.path, name).
			Remedy("zodbrepl config show lists the databases")
	}
	return c.file.Storages[i], nil
}

// configure sets the options that are not on the command line, from the environment, then from the configuration. That
// is read if a database is named, or if the command line does not say where to work. If it has several databases, and
// the command is for all of them, configure returns them instead.
func (v *values) configure() (several []config.Storage, err error) {
	if !isConfigurable(v.command.name) {
		return nil, nil
	}
	if err := v.setFromEnvironment(); err != nil {
		return nil, err
	}
	o := v.options.shared()
	if o.storage == "" && slices.ContainsFunc([]string{"data", "repository", "from"}, v.isSet) {
		return nil, v.setWithoutFile()
	}
	file := &configFile{path: cmp.Or(o.config, defaultConfig)}
	selected, err := v.selectFrom(file)
	switch {
	case err != nil:
		return nil, err
	case len(selected) == 0:
		return nil, v.setWithoutFile()
	case len(selected) == 1:
		return nil, v.setStorage(file, selected[0])
	case hasWord(forAll, v.command.name), v.command.name == "recover" && isDirectory(v.text("output")),
		v.isOn("if-missing"):
		return selected, v.setFrom(file, selected[0], "parallel", "node-name")
	}
	var names []string
	for _, s := range selected {
		names = append(names, s.Name)
	}
	all := ""
	if v.command.name == "recover" {
		all = "\nto recover all of them, create a directory, and give it with -o"
	}
	return nil, fault.New(fault.Usage, "%s has several databases: %s", file.path, strings.Join(names, ", ")).
		Remedy("select one of them: --storage %s%s", names[0], all)
}

// setWithoutFile sets the options that follow from the database of the environment.
func (v *values) setWithoutFile() error {
	if !v.isSet("repository") && slices.Contains(v.missingSettings(), "repository") {
		s, err := v.withFollowed(v.options.shared().database())
		if followed := first(s, "repository"); err == nil && followed != "" {
			err = v.assign("repository", followed)
		}
		if err != nil {
			return err
		}
	}
	return v.setBlobsOfOutput(config.Storage{})
}

func (v *values) setStorage(file *configFile, s config.Storage) error {
	return cmp.Or(v.assign("storage", s.Name), v.setBlobsOfOutput(s), v.setFrom(file, s))
}

// selectFrom returns the database that --storage names, or else those that the command can work on.
func (v *values) selectFrom(file *configFile) (selected []config.Storage, err error) {
	o := v.options.shared()
	if o.storage != "" {
		s, err := file.storage(o.storage)
		if only, ok := environmentDatabase(); ok && o.storage == only.Name && o.hasNoFile(err) {
			return nil, nil
		}
		if err == nil {
			s, err = v.withFollowed(s)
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
	missing := v.missingSettings()
	for _, s := range all.Storages {
		if s, err = v.withFollowed(s); err != nil {
			return nil, err
		}
		if !slices.ContainsFunc(missing, func(name string) bool { return s.Settings[name].Values == nil }) {
			selected = append(selected, s)
		}
	}
	return selected, nil
}

// withFollowed lets a command that verifies backups read the repository that a standby follows, from which a failover
// happens: the setting "repository" is for the time when that node is the master.
func (v *values) withFollowed(s config.Storage) (config.Storage, error) {
	from, follows := s.Settings["from"]
	data := first(s, "data")
	if !hasWord("verify drill repair check-fs export", v.command.name) || data == "" || !follows {
		return s, nil
	}
	st, _, err := node.ReadState(data)
	if err == nil && st.Role == node.Standby {
		s.Settings = maps.Clone(s.Settings)
		s.Settings["repository"] = from
	}
	return s, err
}

// configured returns a setting of the selected database, whatever the command line has; "" if there is none.
func (c *common) configured(name string) string { return first(c.database(), name) }

// database returns the selected database of the file. Without one it returns that of the environment, unless the
// command line names another Data.fs or repository.
func (c *common) database() config.Storage {
	if c.file != nil {
		s, _ := c.file.storage(c.storage) // it was read a moment ago
		return s
	}
	s, _ := environmentDatabase()
	if c.data != "" && !isSamePath(c.data, first(s, "data")) || c.repository != "" && !hasRepository(s, c.repository) {
		return config.Storage{}
	}
	return s
}

// missingSettings returns the settings for the options that the command needs and does not have yet.
func (v *values) missingSettings() (names []string) {
	for _, s := range settingsOf(v.command.name) {
		option := s.option(v.command.name)
		if _, isNeeded := findFlag(v.flags, option).(needed); (isNeeded || option == "to") && !v.isSet(option) {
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
