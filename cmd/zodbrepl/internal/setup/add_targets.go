package setup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"

	"zodbrepl/cmd/zodbrepl/internal/app"
	"zodbrepl/cmd/zodbrepl/internal/config"
	"zodbrepl/cmd/zodbrepl/internal/service"
	"zodbrepl/cmd/zodbrepl/internal/site"
)

// configuredRepository returns the value of -r that an existing configuration stands for, or "".
func (s *setup) configuredRepository() string {
	file, err := app.ReadConfig(s.Config) // planConfig reports an error
	if err != nil || len(file.Storages) == 0 {
		return ""
	}
	dir := app.First(file.Storages[0], "repository")
	if dir != "" && len(file.Storages) > 1 {
		return filepath.Dir(dir)
	}
	return dir
}

// addToTargets returns a configuration of the site's databases that has the given targets after its own. text is nil
// if it has them all.
func (s *setup) addToTargets(ctx context.Context, old []byte, file config.File) (text []byte, _ config.File,
	err error) {
	if err := s.compareWith(file, "targets", "from", "key"); err != nil {
		return nil, file, err
	}
	for _, db := range s.Databases {
		i := slices.IndexFunc(file.Storages, func(st config.Storage) bool { return st.Name == db.Name })
		for _, target := range db.targets {
			added, err := s.newTarget(ctx, db, target, file.Storages[i])
			if added != "" {
				old, err = config.Append(old, app.SettingNames(), db.Name, "targets", added)
				text = old
			}
			if err == nil {
				file, err = config.Parse(s.Config, old, app.SettingNames())
				err = cmp.Or(err, app.ExpandFile(file), app.CheckValues(file))
			}
			if err != nil {
				return nil, file, fmt.Errorf("cannot add %s to the targets of %s: %w", target.Name, db.Name, err)
			}
		}
		db.Key = "" // it is in the URLs
		if db == s.Databases[0] {
			configured := site.Of(file.Storages[i])
			s.added = s.standbyKeys(followedTarget(configured.From, configured.Targets))
		}
	}
	return text, file, nil
}

// newTarget returns a target as it is to be written into the settings of a database, "" if they have it.
func (s *setup) newTarget(ctx context.Context, db *initDatabase, target site.Address, st config.Storage) (string,
	error) {
	key, typed := app.First(st, "key"), target
	if db.Key != key { // as a setting, it would be for the other targets too
		target = target.WithOwnKey(db.Key)
	}
	for _, has := range site.Of(st).Targets {
		if isSameTarget(has, target) || s.isKeyInherited && isSameTarget(has, typed) {
			return "", nil
		} else if has.LeadsTo(target) {
			return "", errors.New("it is there with other options, or under another name")
		}
	}
	keyed := target.WithKey(key)
	if db.isMaster && app.IsOn(st, "prune-targets") {
		if target.Dir != "" && !isUnused(target.Dir, db.owner) {
			return "", errors.New("it may have earlier backups, which prune-targets would remove")
		} else if target.Dir == "" {
			if found := s.copies.survey(ctx, db, keyed); found.err != nil {
				return "", fmt.Errorf("prune-targets is on, and it may have earlier backups: %w", found.err)
			} else if found.HasBackups {
				return "", errors.New("it has earlier backups, which prune-targets would remove")
			}
		}
	}
	if app.First(st, "patches") == "" {
		target = s.withPatches(ctx, db, target, keyed)
	}
	return target.String(), nil
}

// addTargetSteps adds the next steps for a site that runs already.
func (s *setup) addTargetSteps() {
	instruction := "The next backup fills a new target. See the result."
	if !service.Runs(s.Databases[0].Data) {
		instruction = "Restart the services of zodbrepl. " + instruction
	}
	s.Here = []initStep{{instruction, []string{s.commandOf(s.Databases[0], "status")}}}
	if s.Databases[0].isMaster {
		same := s.initLine(s.added.key, s.added.targets...)
		s.OnStandby = []initStep{{"Add the same, for after a failover.", []string{same}}}
	}
}
