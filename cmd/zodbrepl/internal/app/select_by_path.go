package app

import (
	"cmp"
	"errors"
	"io/fs"
	"slices"

	"zodbrepl/cmd/zodbrepl/internal/config"
	"zodbrepl/cmd/zodbrepl/internal/site"
	"zodbrepl/internal/fault"
)

// paths returns the paths that the command line and the environment give. The Data.fs of a recovery is its output.
func (v *Values) paths() site.Settings {
	given := site.Settings{Data: v.Text("data"), Repository: site.Parse(v.Text("repository")),
		Targets: site.ParseAll(v.targets())}
	if v.command.OptionOf("from") != "" {
		given.From = site.Parse(v.Text("from"))
	}
	if v.command.Is.Has(Recovers) {
		given.Data = v.Text("output")
	}
	return given
}

// selectByPath takes the settings of the configured database that has the given paths, if there is one.
func (v *Values) selectByPath() error {
	o, given := v.options.Shared(), v.paths()
	if v.command.Is.Has(Recovers) && given.Data == "" && !v.writesConfigured() { // its hooks would stop the site
		return v.setWithoutFile()
	}

	all, unread := configuredOn(o.Host)
	owners, unknown := ownersOf(all, given)
	switch {
	case len(owners) == 0 && unread != nil:
		const remedy = "correct the file, or run the command as a user who can read it"
		return cmp.Or(v.withoutConfiguration(unread, remedy), v.setWithoutFile())
	case len(owners) == 0 && unknown != nil:
		const remedy = "run the command again, or select the database with --storage"
		return cmp.Or(v.withoutConfiguration(unknown, remedy), v.setWithoutFile())
	case len(owners) > 1 && v.command.Is.Has(ChangesRole):
		return ambiguousAmong(v.command.Name, owners)
	case len(owners) != 1 || v.readsIdleRepository(site.Of(owners[0].Storage), given):
		return v.setWithoutFile()
	}
	if isApart, unknown := v.isApartFrom(site.Of(owners[0].Storage), given); isApart {
		v.noteUnknownTargets(unknown)
		return cmp.Or(v.borrowFrom(owners[0].File, owners[0].Storage, given), v.setWithoutFile())
	}
	// A command for a repository does not become one for Data.fs, unless it needs that or reports on it.
	isReport := v.command.Use.Has(site.Observes) && !v.command.Is.Has(Serves)
	v.isWithoutData = !isReport && !slices.Contains(v.missingSettings(), "data")
	v.isByPath = true
	return v.setStorage(owners[0].File, owners[0].Storage)
}

// configuredOn returns the databases of all sites of this user, and the first error of a configuration.
func configuredOn(host *Host) (all []Selected, err error) {
	files, err := host.Sites()
	for _, file := range files {
		read, unread := file.Read()
		all = append(all, selectedIn(file, read.Storages)...)
		err = cmp.Or(err, unread)
	}
	return all, err
}

// ownersOf returns the configured databases that have the given paths. If several have the given Data.fs, and exactly
// one of them also has the given repository, it returns that one. It also returns an error if a disk did not answer in
// time: the list may then be missing a database.
func ownersOf(all []Selected, given site.Settings) (owners []Selected, unknown error) {
	for _, s := range all {
		isOwner, err := site.Of(s.Storage).IsSelectedBy(given)
		if isOwner {
			owners = append(owners, s)
		}
		unknown = cmp.Or(unknown, err)
	}
	if len(owners) > 1 && given.Data != "" {
		given.Data = ""
		if closer, _ := ownersOf(owners, given); len(closer) == 1 {
			return closer, unknown
		}
	}
	return owners, unknown
}

// readsIdleRepository reports whether the command is about the repository that a standby has for its time as the
// master. The database is then in another one.
func (v *Values) readsIdleRepository(db, given site.Settings) bool {
	if given.Data != "" || given.Repository.Name == "" || v.command.Use.Has(site.Ships) {
		return false
	}
	current, _ := v.options.Shared().readSite().Examined(db) // the command reports an unreadable state
	return !current.Is(db.Repository)
}

// isApartFrom reports whether the command works on copies, or by a policy, that are not those of the database. The
// settings for its own copies could then prune a snapshot, or report it to the dead man's switch. So it also counts as
// apart if that is unknown.
func (v *Values) isApartFrom(db, given site.Settings) (isApart bool, unknown error) {
	switch {
	case len(v.options.Shared().TypedKeeps) > 0:
		return true, nil
	case !v.command.Use.Has(site.Ships | site.Observes):
		return false, nil
	}
	has, unknown := db.HasCopies(given)
	return !has, unknown
}

// borrowFrom takes only the settings that are about the Data.fs: its hooks and its blobs. Its keys apply in any case.
// The log of its own repository also needs its node name.
func (v *Values) borrowFrom(file *ConfigFile, db config.Storage, given site.Settings) error {
	names := []string{"blobs", "no-blobs"}
	for _, s := range hookSettings() {
		names = append(names, s.Name)
	}
	if isOwn, _ := site.Of(db).HasCopies(site.Settings{Repository: given.Repository}); isOwn {
		names = append(names, "repository", "node-name")
		if slices.Contains(v.missingSettings(), "data") {
			names = append(names, "data")
		}
	}
	return v.setSome(file, db, names...)
}

// withoutConfiguration decides about a command with paths whose database is not known: the file cannot be read, or a
// disk does not answer. A change of role is refused, because a hook may have to fence the old master. A backup is
// stored, and then fails: it may have targets. A user who may not read the file has no configuration.
func (v *Values) withoutConfiguration(why error, remedy string) error {
	switch {
	case errors.Is(why, fs.ErrNotExist):
	case v.command.Is.Has(ChangesRole) && !v.isSet("before"):
		return fault.New(fault.Usage, "%s: it is not known whether the configuration has a hook for this Data.fs",
			v.command.Name).Because(why).Remedy(remedy + "\n" +
			"to go on without the configuration, give the hook with --before COMMAND, or --before true for none")
	case !errors.Is(why, fs.ErrPermission):
		v.noteUnknownTargets(why)
	}
	return nil
}

// noteUnknownTargets keeps a backup from passing as complete while it may have left out configured targets.
func (v *Values) noteUnknownTargets(why error) {
	if v.command.Use.Has(site.Ships) && !v.isSet("target") {
		v.options.Shared().UnknownTargets = why
	}
}
