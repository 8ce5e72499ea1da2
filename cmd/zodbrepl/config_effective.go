package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"strings"

	"zodbrepl/internal/config"
	"zodbrepl/internal/plain"
	"zodbrepl/internal/units"
)

// effective is the configuration in which the environment overrides the file. Its Path is "" if the environment alone
// describes the database.
type effective struct {
	config.File
	written   config.File
	variables map[string]variable
}

func (o *configOptions) readEffective() (e effective, err error) {
	if e.variables, err = readEnvironment(); err != nil {
		return e, err
	}
	e.written, err = readConfig(cmp.Or(o.config, defaultConfig))
	e.Path = e.written.Path
	storages := e.written.Storages
	if only, ok := environmentDatabase(); ok && (err == nil && len(storages) == 0 || o.hasNoFile(err)) {
		e.Path, storages, err = "", []config.Storage{only}, nil
	}
	for _, s := range storages {
		s.Settings = maps.Clone(s.Settings)
		for name, v := range e.variables {
			s.Settings[name] = config.Setting{Values: v.values, Line: s.Settings[name].Line}
		}
		e.Storages = append(e.Storages, s)
	}
	return e, err
}

// hasNoFile reports whether an error says that the configuration file is missing, and nobody has named one.
func (c *common) hasNoFile(err error) bool {
	return errors.Is(err, fs.ErrNotExist) && (c.config == "" || !c.given["config"])
}

// shown returns the settings of each database, without secrets.
func (e effective) shown() (all []storageSetting) {
	for _, storage := range e.Storages {
		for _, s := range settings {
			value, v := storage.Settings[s.name], e.variables[s.name]
			shown := storageSetting{Storage: storage.Name, Setting: s.name, Line: value.Line, Variable: v.name}
			for _, text := range value.Values {
				if v.file != "" {
					text = hiddenValue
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
func (e effective) oddities(ctx context.Context) []oddity {
	file := e.File
	if e.Path != "" { // data, repository and from in the environment turn the file off
		file = e.written
		file.Storages = nil
		for _, s := range e.written.Storages {
			if v, ok := e.variables["targets"]; ok {
				s.Settings = maps.Clone(s.Settings)
				s.Settings["targets"] = config.Setting{Values: v.values}
			}
			file.Storages = append(file.Storages, s)
		}
	}
	all := oddities(ctx, file)
	for i, odd := range all {
		if v := e.variables[odd.setting]; v.file != "" {
			all[i].text = fmt.Sprintf("%s: the value is probably a mistake; to see it and the reason, give it in %s",
				v.name, strings.TrimSuffix(v.name, fileSuffix))
		}
	}
	if e.written.Path != e.Path {
		all = append(all, oddity{text: e.written.Path + " has no database, so none of its settings is used"})
	}
	return all
}

// spelledOut says for each time with the unit m whether that is minutes or months.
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
			case hasWord(ageSettings, s.Setting):
				note(s.Setting, value, units.SpellAge(value))
			case hasWord(durationSettings, s.Setting):
				note(s.Setting, value, units.SpellDuration(value))
			case hasWord("repository from targets", s.Setting) && strings.Contains(value, "://"):
				_, query, _ := strings.Cut(value, "?")
				for option := range strings.SplitSeq(query, "&") {
					if name, text, _ := strings.Cut(option, "="); name == "keep-within" {
						note(name, text, units.SpellAge(text))
					} else if name == "patience" {
						note(name, text, units.SpellDuration(text))
					}
				}
			}
		}
	}
	return notes
}
