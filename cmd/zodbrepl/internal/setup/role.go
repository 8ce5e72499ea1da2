package setup

import (
	"context"
	"errors"
	"os/user"
	"path/filepath"
	"strings"

	"zodbrepl/cmd/zodbrepl/internal/app"
	"zodbrepl/cmd/zodbrepl/internal/setup/units"
	"zodbrepl/cmd/zodbrepl/internal/setup/worker"
	"zodbrepl/incremental/finding/triage"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/sys/crashpoint"
	"zodbrepl/restore/node"
)

// roles compares the role that a host is to get with its files and with the targets.
type roles struct{ *surveyor }

const offerRoles = "to make this host a standby, add --standby\n" +
	"if the master is lost, add --restore, which will recover the site here"

// chooseRole refuses a role that the files of this host or the targets contradict. It never guesses one.
func (r roles) chooseRole(ctx context.Context) error {
	for _, db := range r.Databases {
		target, found := r.followedOf(ctx, db)
		if !r.standby && !r.restore && !db.isMaster && db.role != node.Standby {
			if !found.HasBackups {
				return fault.New(nil, "init: %s does not exist, and no target has backups", db.Data).
					Remedy("for a new site, start the server, and run init again\n" +
						"otherwise give the target of the site with --target")
			}
			if err := r.askRole(ctx, db, target.Name); err != nil {
				return err
			}
		}
	}

	for _, db := range r.Databases {
		if err := r.checkRole(ctx, db); err != nil {
			return err
		}
		if r.standby && db.From == "" && !r.isConfigured {
			db.From = db.Targets[0]
		}
	}
	return nil
}

func (r roles) askRole(ctx context.Context, db *initDatabase, target string) error {
	if r.dialog == nil {
		return fault.New(fault.Usage, "init: %s does not exist, and %s has backups", db.Data, target).
			Remedy(offerRoles)
	}
	r.say("found", "%s has backups, and this host has no Data.fs", target)
	return r.dialog.ask(ctx, "Type standby to follow the master, or restore to replace a lost one:",
		func(answer string) error {
			answer = strings.TrimPrefix(strings.ToLower(answer), "--")
			r.standby, r.restore = answer == "standby", answer == "restore"
			if !r.standby && !r.restore {
				return errors.New("type one of the two words, or press Ctrl-C")
			}
			return nil
		})
}

func (r roles) checkRole(ctx context.Context, db *initDatabase) error {
	if !r.standby && !r.restore {
		return nil
	}
	target, found := r.followedOf(ctx, db)
	switch {
	case target.Name == "":
		return fault.New(fault.Usage, "init: --standby and --restore need --target")
	case r.standby && (db.isMaster || db.role == node.Promoted):
		return fault.New(fault.Refused, "init: %s is a master's, and no standby's", db.Data).
			Remedy("to let a former master follow the new one, use rejoin, which saves its own commits\n" +
				"if the server has only created an empty site, stop it, and move that file and its blobs away")
	case r.standby && r.isConfigured && db.From == "" && db.role != node.Standby:
		return fault.New(fault.Usage, "init: the database %s in %s has no setting from", db.Name, r.Config).
			Remedy("write the target that this host is to follow there")
	case r.restore && db.role == node.Standby:
		return fault.New(fault.Refused, "init: %s is a standby's", db.Data).
			Remedy("to make this host the master, use promote")
	case !found.HasBackups:
		return fault.New(nil, "init: %s has no backups", target.Name).
			Remedy("check the name of the target\nif the site is new, set up its master first")
	}
	return r.refuseRootsDirectory(db)
}

// refuseRootsDirectory keeps the service from building a Data.fs that the server could not open.
func (r roles) refuseRootsDirectory(db *initDatabase) error {
	isNew := db.role == "" && !db.isMaster && !r.isConfigured
	if !isNew || !r.start || app.UIDOf(db.owner.File) != 0 || !Systemd.Has(units.Template) {
		return nil
	}
	if _, err := user.Lookup("zope"); err != nil {
		return nil
	}
	dir := filepath.Dir(db.Data)
	return fault.New(nil, "init: %s belongs to root, so the user of the server is not known", dir).
		Remedy("give it to that user, and run init again: chown -R zope: %s\n"+
			"if the server runs as root, first run init without --start", fault.Quote(dir))
}

// writeRoles records that the databases are standbys, so that the service follows the master.
func (r roles) writeRoles(ctx context.Context) error {
	for _, db := range r.Databases {
		if !r.standby || db.role == node.Standby {
			continue
		}
		if app.IsPresent(db.Data) {
			return fault.New(fault.Refused, "init: %s has appeared meanwhile", db.Data).Remedy("stop the server")
		}
		write := func() error { return node.State{Role: node.Standby}.Write(db.Data) }
		if err := db.owner.RetryIfDenied(write); err != nil {
			return err
		}
		db.role = node.Standby
		r.wrote(node.StatePath(db.Data))
		crashpoint.At(ctx, "init: role written")
	}
	return nil
}

// adviseOnMissingData says what a host without a Data.fs can become, when no option has decided that.
func (r roles) adviseOnMissingData(ctx context.Context) error {
	for _, db := range r.Databases {
		if app.IsPresent(db.Data) {
			continue
		}
		target, found := r.followedOf(ctx, db)
		isUsed := found.HasBackups || errors.Is(found.err, worker.ErrKey)
		switch {
		case isUsed && db.From == "":
			return fault.New(nil, "%s does not exist, and %s has backups", db.Data, target.Name).Remedy(offerRoles)
		case db.From == "":
			return fault.New(nil, "%s does not exist, and no target is a directory to follow", db.Data).
				Remedy("if this host is the master, start the server, and run init again\n" +
					"if it is a standby, give the directory that receives the backups with --target")
		case isUsed:
			r.warn("%s does not exist, and %s has backups, so do not start the server; the steps below make this "+
				"host a standby, as --standby --start does; if the master is lost, add --restore --start to recover "+
				"the site here", db.Data, target.Name)
		case found.err != nil:
			r.warn("%s does not exist, and it is not known whether %s has backups; do not start the server before "+
				"init can read that target", db.Data, target.Name)
		default:
			r.warn("%s does not exist yet, as on a new standby; if this host is the master, start the server, and "+
				"run init again", db.Data)
		}
	}
	return nil
}

// adviseOnOtherSite explains a failed preflight on a new host whose server may have created an empty site.
func (r roles) adviseOnOtherSite(ctx context.Context) {
	for _, db := range r.Databases {
		if r.restore || db.Level <= triage.Warning || !db.isMaster || !isUnused(db.Repository, db.owner) {
			continue
		}
		if target, found := r.followedOf(ctx, db); found.HasBackups {
			r.warn("%s has backups; if they are this site's, and the server has only created an empty %s, stop it, "+
				"move that file away, and add --restore to recover them, or --standby", target.Name, db.Data)
		}
	}
}
