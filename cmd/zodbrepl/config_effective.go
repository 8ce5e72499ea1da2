package main

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"strings"

	"zodbrepl/cmd/zodbrepl/internal/app"
	"zodbrepl/cmd/zodbrepl/internal/config"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/text/plain"
	"zodbrepl/internal/text/units"
)

// effective is the configuration in which the environment overrides the file. Its Path is "" if the environment alone
// describes the database.
type effective struct {
	config.File
	written   config.File
	variables map[string]app.Variable
}

func (o *configOptions) readEffective(file *app.ConfigFile) (e effective, err error) {
	if e.variables, err = app.ReadEnvironment(); err != nil {
		return e, err
	}
	e.written, err = file.Read()
	if err == nil && o.Storage != "" {
		err = file.CheckName(o.Storage)
	}
	e.Path = e.written.Path
	storages := e.written.Storages
	if only, ok := app.EnvironmentDatabase(); ok && (err == nil && len(storages) == 0 || o.HasNoFile(err)) {
		e.Path, storages, err = "", []config.Storage{only}, nil
	}
	for _, s := range storages {
		s.Settings = maps.Clone(s.Settings)
		for name, v := range e.variables {
			s.Settings[name] = config.Setting{Values: v.Values, Line: s.Settings[name].Line}
		}
		e.Storages = append(e.Storages, s)
	}
	return e, err
}

// shown returns the settings of each database, without secrets.
func (e effective) shown() (all []storageSetting) {
	for _, storage := range e.Storages {
		for _, s := range app.Settings {
			value, v := storage.Settings[s.Name], e.variables[s.Name]
			shown := storageSetting{Storage: storage.Name, Setting: s.Name, Line: value.Line, Variable: v.Name}
			for _, text := range value.Values {
				if v.File != "" {
					text = app.HiddenValue
				}
				shown.Values = append(shown.Values, plain.WithoutPassword(text))
			}
			if shown.Values != nil {
				all = append(all, shown)
			}
		}
	}
	return all
}

// oddities returns those of the file, or of the database of the environment.
func (e effective) oddities(ctx context.Context) []app.Oddity {
	file := e.File
	if e.Path != "" { // data, repository and from in the environment may be of another database
		file = e.written
		file.Storages = nil
		for _, s := range e.written.Storages {
			if v, ok := e.variables["targets"]; ok {
				s.Settings = maps.Clone(s.Settings)
				s.Settings["targets"] = config.Setting{Values: v.Values}
			}
			file.Storages = append(file.Storages, s)
		}
	}
	all := app.Oddities(ctx, file)
	for i, odd := range all {
		if v := e.variables[odd.Setting]; v.File != "" {
			all[i].Text = fmt.Sprintf("%s: the value is probably a mistake; to see it and the reason, give it in %s",
				v.Name, strings.TrimSuffix(v.Name, app.FileSuffix))
		}
	}
	if e.written.Path != e.Path {
		all = append(all, app.Oddity{Text: e.written.Path + " has no database, so none of its settings is used"})
	}
	return all
}

// spelledOut says for each duration with the unit m that this is minutes.
func spelledOut(shown []storageSetting) (notes []string) {
	seen := map[string]bool{}
	note := func(name, value, words string) {
		if text := fmt.Sprintf("%s %s means %s", name, value, words); words != "" && !seen[text] {
			notes, seen[text] = append(notes, text), true
		}
	}
	for _, s := range shown {
		for _, value := range s.Values {
			switch {
			case app.HasWord(app.DurationSettings, s.Setting):
				note(s.Setting, value, units.SpellDuration(value))
			case app.HasWord("repository from targets", s.Setting) && strings.Contains(value, "://"):
				_, query, _ := strings.Cut(value, "?")
				for option := range strings.SplitSeq(query, "&") {
					if name, text, _ := strings.Cut(option, "="); name == "patience" {
						note(name, text, units.SpellDuration(text))
					}
				}
			}
		}
	}
	return notes
}

// checkUsable returns an error if a command would refuse the settings of a database.
func (e effective) checkUsable() error {
	trials := map[*app.Command]*app.Values{}
	for _, s := range app.Settings {
		if v, ok := e.variables[s.Name]; ok {
			if err := cmp.Or(s.Validate(trials, v.Values), s.Usable(v.Values), s.UnclearAge(v.Values)); err != nil {
				return v.Invalid(err)
			}
		}
	}
	for _, storage := range e.Storages {
		for _, s := range app.Settings {
			values := storage.Settings[s.Name].Values
			if err := cmp.Or(s.Usable(values), s.UnclearAge(values)); err != nil {
				return app.WithExample(app.Misplaced(e.Path, s, storage.Settings[s.Name], err))
			}
		}
		if name, err := app.Conflict(storage); err != nil {
			err = fault.New(nil, "in the database %s", storage.Name).Because(err)
			if v, ok := e.variables[name]; ok {
				return v.Invalid(err)
			}
			return app.WithExample(app.Misplaced(e.Path, app.Setting{Name: name}, storage.Settings[name], err))
		}
	}
	return nil
}
