package app

import (
	"cmp"
	"errors"
	"io/fs"
	"maps"
	"slices"
	"strings"

	"github.com/urfave/cli/v2"

	"zodbrepl/cmd/zodbrepl/internal/config"
	"zodbrepl/cmd/zodbrepl/internal/site"
	"zodbrepl/internal/fault"
)

const DefaultConfig = "/etc/zodbrepl/zodbrepl.yaml"

func (c *Common) ConfigFlag() cli.Flag {
	f := TextFlag(&c.ConfigPath, "config", DefaultConfig, "the configuration `FILE`")
	f.EnvVars = []string{"ZODBREPL_CONFIG"}
	return f
}

func (c *Common) StorageFlag() cli.Flag {
	f := TextFlag(&c.Storage, "storage", "",
		"work on the site or the database `NAME` of the configuration")
	f.EnvVars = []string{"ZODBREPL_STORAGE"}
	return f
}

func nodeNameFlag(name *string) cli.Flag {
	return TextFlag(name, "node-name", "",
		"this node's `NAME` in the history, in place of the host name: for containers, whose host names change")
}

// Configure sets the options that are not on the command line, from the environment, then from the configuration. A
// database is selected by its name or by a path. If that leaves several databases, and the command is for all of them,
// Configure returns them instead.
func (v *Values) Configure() (several []Selected, err error) {
	if !v.command.IsConfigurable() {
		return nil, nil
	}
	if err := v.setFromEnvironment(); err != nil {
		return nil, err
	}
	o := v.options.Shared()
	o.Host = NewHost(cmp.Or(o.ConfigPath, DefaultConfig))
	if o.Storage == "" && v.saysWhere() {
		return nil, v.selectByPath()
	}

	name := o.Storage
	files, err := o.Host.Select(name)
	switch {
	case err != nil:
		return nil, err
	case len(files) > 1:
		return v.selectSites(files)
	case files[0].isWholeSite(name):
		o.Storage = ""
	}
	several, err = v.selectInSite(files[0])
	return several, o.Host.ExplainName(name, err)
}

// selectInSite is Configure when the site is known.
func (v *Values) selectInSite(file *ConfigFile) (several []Selected, err error) {
	selected, err := v.selectFrom(file)
	switch is := v.command.Is; {
	case err != nil:
		return nil, err
	case len(selected) == 0:
		return nil, v.setWithoutFile()
	case len(selected) == 1:
		return nil, v.setStorage(file, selected[0])
	case v.saysWhere(): // a path cannot be that of all databases
	case is.Has(ForEach | ForAll), is.Has(Recovers) && (IsDirectory(v.Text("output")) || v.writesConfigured()):
		return selectedIn(file, selected), v.setFrom(file, selected[0], "parallel", "node-name", "time-zone")
	case is.Has(Recovers):
		return nil, ambiguous(file.Path, selected, "\nto recover all of them, create a directory, and give it with -o")
	case is.Has(ChangesRole):
		return nil, ambiguous(file.Path, selected, "; then repeat the command for each of the others")
	}
	return nil, ambiguous(file.Path, selected, "")
}

// saysWhere reports whether the options name the place to work on. The --from of a repair is only a further source.
func (v *Values) saysWhere() bool {
	_, isInEnvironment := EnvironmentDatabase()
	return v.isSet("data") || v.isSet("repository") ||
		v.isSet("from") && (isInEnvironment || !v.command.Use.Has(site.Repairs))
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
func (v *Values) setWithoutFile() error {
	env, _ := EnvironmentDatabase()
	if data := v.Text("data"); !slices.Contains(v.missingSettings(), "repository") ||
		data != "" && !site.IsSamePath(data, First(env, "data")) {
		env = config.Storage{}
	}
	return cmp.Or(v.setRepository(env), v.setBlobsOfOutput(config.Storage{}))
}

// repositoryOf returns the repository of a database for a command that is given none, "" if there is none.
func (v *Values) repositoryOf(s config.Storage) (string, error) {
	if !v.command.Use.Has(site.Examines) || v.IsOn("if-missing") { // which starts a master
		return First(s, "repository"), nil
	}
	repository, err := v.options.Shared().readSite().Examined(site.Of(s))
	if v.command.Is.Has(Recovers) { // the disk with the state may be the one that was lost
		err = nil
	}
	return repository.String(), err
}

// setRepository sets the repository from a database, unless it is set.
func (v *Values) setRepository(s config.Storage) error {
	repository, err := v.repositoryOf(s)
	if err != nil || v.isSet("repository") || repository == First(s, "repository") { // setFrom sets that one
		return err
	}
	return v.assign("repository", repository)
}

func (v *Values) setStorage(file *ConfigFile, s config.Storage) error {
	return cmp.Or(v.assign("storage", s.Name), v.setRepository(s), v.setBlobsOfOutput(s), v.setFrom(file, s))
}

// selectFrom returns the database that --storage names, or else those that the command can work on.
func (v *Values) selectFrom(file *ConfigFile) (selected []config.Storage, err error) {
	o := v.options.Shared()
	if o.Storage != "" {
		s, err := file.storage(o.Storage)
		if only, ok := EnvironmentDatabase(); ok && o.Storage == only.Name && o.HasNoFile(err) {
			return nil, nil
		}
		return []config.Storage{s}, err
	}
	all, err := file.Read()
	if o.HasNoFile(err) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	if _, isInEnvironment := EnvironmentDatabase(); len(all.Storages) == 0 && !isInEnvironment {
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
				v.command.Name, v.command.OptionOf(missing[i]), s.Name, file.Path, missing[i]).
				Remedy("add that setting to the file")
		}
	}
	return selected, nil
}

// missingSettings returns the settings for the options that the command needs and does not have yet.
func (v *Values) missingSettings() (names []string) {
	for _, s := range Settings {
		option := v.command.OptionOf(s.Name)
		if option != "" && v.command.needs(FindFlag(v.flags, option)) && !v.isSet(option) {
			names = append(names, s.Name)
		}
	}
	return names
}

// HasNoFile reports whether an error says that the configuration file is missing, and nobody has named one.
func (c *Common) HasNoFile(err error) bool {
	return errors.Is(err, fs.ErrNotExist) && (c.ConfigPath == "" || !c.Given["config"])
}

// GivenKeeps returns the sorted names of the retention rules that are set so far.
func (c *Common) GivenKeeps() []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(c.Given)), func(name string) bool {
		return !strings.HasPrefix(name, "keep-")
	})
}

// writesConfigured reports whether the output of a recovery is the configured Data.fs.
func (v *Values) writesConfigured() bool { return v.IsOn("if-missing") || v.IsOn("in-place") }

// setBlobsOfOutput gives recover the blob directory of a database if the output is its Data.fs. A recovery to another
// path must not get it, so "blobs" is no ordinary setting of recover. That Data.fs is the default output only with
// --in-place, and with --if-missing, which replaces nothing.
func (v *Values) setBlobsOfOutput(s config.Storage) error {
	if !v.command.Is.Has(Recovers) {
		return nil
	}
	value := func(name string) string {
		if _, values := (Setting{Name: name}).InEnvironment(); values != nil {
			return values[0]
		}
		return First(s, name)
	}
	if data := value("data"); v.writesConfigured() && !v.isSet("output") && data != "" {
		if err := v.assign("output", data); err != nil {
			return err
		}
	}
	if v.isSet("blobs") || v.IsOn("no-blobs") {
		return nil
	}
	if blobs := value("blobs"); blobs != "" && site.IsSamePath(value("data"), v.Text("output")) {
		return v.assign("blobs", blobs)
	}
	return nil
}
