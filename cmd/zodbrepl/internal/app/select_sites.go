package app

import (
	"cmp"
	"slices"
	"strings"

	"zodbrepl/cmd/zodbrepl/internal/config"
)

// Selected is a database that a command processes, with the configuration of its site.
type Selected struct {
	config.Storage
	File *ConfigFile
	// Err is why the configuration cannot be read. The Storage then has only the name of the site.
	Err error
}

func selectedIn(file *ConfigFile, storages []config.Storage) (selected []Selected) {
	for _, s := range storages {
		selected = append(selected, Selected{Storage: s, File: file})
	}
	return selected
}

// ambiguousAmong returns the refusal of a command for one database that has found several, of one site or more.
func ambiguousAmong(command string, selected []Selected) error {
	var files []*ConfigFile
	var storages []config.Storage
	for _, s := range selected {
		files = append(files, s.File)
		storages = append(storages, s.Storage)
	}
	if files = slices.Compact(files); len(files) > 1 {
		return SeveralSites(command, files)
	}
	return ambiguous(files[0].Path, storages, "")
}

// forOneSite are the options that decide about one site: what to give up, where to send it, or who may read it.
const forOneSite = "replaced adopt anew prune prune-targets target key zeo"

// selectSites is Configure for a command without a name on a host with several sites. A site whose configuration
// cannot be read hinders no other one.
func (v *Values) selectSites(files []*ConfigFile) (selected []Selected, err error) {
	if what := v.needsOneSite(); what != "" {
		return nil, SeveralSites(what, files)
	}

	for _, file := range files {
		storages, err := v.selectFrom(file)
		selected = append(selected, selectedIn(file, storages)...)
		if err != nil {
			selected = append(selected, Selected{Storage: config.Storage{Name: file.Name()}, File: file, Err: err})
		}
	}
	switch len(selected) {
	case 0:
		return nil, v.setWithoutFile()
	case 1:
		return nil, cmp.Or(selected[0].Err, v.setStorage(selected[0].File, selected[0].Storage))
	}
	return selected, nil
}

// needsOneSite returns the command, with the option or variable for which it must not span sites, or "" if it may.
func (v *Values) needsOneSite() string {
	name := v.command.Name
	if !v.command.Is.Has(SpansSites) {
		return name
	}
	for option := range strings.FieldsSeq(forOneSite) {
		if v.isSet(option) && !v.isOff(option) {
			return name + " --" + option
		}
	}
	if v.command.OptionOf("prune-targets") == "" {
		return ""
	}
	for setting := range strings.FieldsSeq(RetentionSettings) { // the daily prunes would apply it to every site
		if variable, values := (Setting{Name: setting}).InEnvironment(); values != nil {
			return name + " with " + variable
		}
	}
	return ""
}

// SpansSites reports whether the jobs are for more than one site.
func (r *Request) SpansSites() bool {
	return slices.ContainsFunc(r.Jobs, func(j Job) bool { return j.Site != r.Jobs[0].Site })
}
