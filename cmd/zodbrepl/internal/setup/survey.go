package setup

import (
	"cmp"
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"zodbrepl/cmd/zodbrepl/internal/app"
	"zodbrepl/cmd/zodbrepl/internal/setup/worker"
	"zodbrepl/cmd/zodbrepl/internal/site"
	"zodbrepl/internal/fault"
)

// surveyor reads the targets as the user of each database.
type surveyor struct {
	*host
	keys       *keyring
	surveys    map[string]survey // by the name of the target
	accessKeys []newAccessKey

	// mayReadAsRoot is for a run that stores no access key. Root may then have the only credentials, which the
	// operator gives to the units afterwards.
	mayReadAsRoot bool
}

// survey is what init has found in a target.
type survey struct {
	worker.Contents
	err error // the target cannot be read: nothing is known
}

func (f survey) isEmpty() bool { return f.err == nil && !f.HasBackups }

// copies returns the targets of a database and the one that it follows, which is the first.
func (db *initDatabase) copies() []site.Address {
	followed := followedTarget(cmp.Or(db.from, site.Parse(db.From)), db.targets)
	if followed.Name == "" {
		return nil
	}
	followed = followed.Among(db.targets...)
	return append([]site.Address{followed}, slices.DeleteFunc(slices.Clone(db.targets), followed.Is)...)
}

// survey reads a target once.
func (s *surveyor) survey(ctx context.Context, db *initDatabase, target site.Address) survey {
	if found, ok := s.surveys[target.Name]; ok {
		return found
	}
	if s.willCreate(target) {
		return survey{}
	}
	task := worker.SurveyTask{Target: s.reach(db, target)}
	var found survey
	found.Contents, found.err = worker.Survey(ctx, db.account(), task)
	if found.err != nil && s.mayReadAsRoot && db.owner.IsImpersonated() {
		contents, err := worker.Survey(ctx, worker.Account{}, task)
		if err == nil || errors.Is(err, worker.ErrKey) {
			found = survey{contents, err}
		}
	}
	s.surveys[target.Name] = found
	return found
}

// willCreate reports whether a target is a missing directory that init makes, for one of several databases.
func (s *surveyor) willCreate(target site.Address) bool {
	if s.isConfigured || len(s.Databases) == 1 || target.Dir == "" {
		return false
	}
	_, err := os.Lstat(target.Dir)
	return errors.Is(err, fs.ErrNotExist) && app.IsDirectory(filepath.Dir(target.Dir))
}

// reach returns how a child process opens a target.
func (s *surveyor) reach(db *initDatabase, target site.Address) worker.Target {
	t := worker.Target{Config: s.Config, AccessKey: s.newAccessKeyOf(target)}
	t.SSH.Command = app.First(db.settings, "ssh-command")
	t.SSH.AcceptNew = app.IsOn(db.settings, "accept-new-host-key")
	if s.keys.opening != nil && s.keys.isFor(db, target) {
		t.Address, t.Key = target.String(), s.keys.opening.text
	} else if !s.keys.areNew {
		t.Address = target.WithKey(cmp.Or(db.Key, db.configuredKey)).String()
	} else {
		t.Address = target.String()
	}
	return t
}

// surveyTargets reads all targets, and asks for the access keys that are missing. A standby can do without those that
// it does not follow.
func (s *surveyor) surveyTargets(ctx context.Context) error {
	for _, db := range s.Databases {
		for i, target := range db.copies() {
			err := s.surveyWithAccess(ctx, db, target)
			switch {
			case err == nil:
			case ctx.Err() != nil:
				return ctx.Err()
			case errors.Is(err, worker.ErrKey) && s.keys.opening == nil:
				return fault.New(fault.Usage, "init: %s has encrypted backups", target.Name).
					Remedy("give their recovery.key with --key\nfor a new site, give an empty target")
			case errors.Is(err, worker.ErrKey):
				return fault.New(fault.Usage, "").Because(err)
			case i > 0 && s.isStandby(db):
				s.warn("cannot read %s, which this host needs after a failover: %s", target.Name, err)
			default:
				return err
			}
		}
	}
	return nil
}

// followedOf returns the survey of the target that a standby of a database would follow.
func (s *surveyor) followedOf(ctx context.Context, db *initDatabase) (site.Address, survey) {
	copies := db.copies()
	if len(copies) == 0 {
		return site.Address{}, survey{}
	}
	return copies[0], s.survey(ctx, db, copies[0])
}
