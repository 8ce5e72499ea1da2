package setup

import (
	"context"
	"io/fs"
	"os"
	"os/user"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"

	"zodbrepl/cmd/zodbrepl/internal/app"
	"zodbrepl/cmd/zodbrepl/internal/config"
	"zodbrepl/cmd/zodbrepl/internal/service"
	"zodbrepl/cmd/zodbrepl/internal/setup/units"
	"zodbrepl/cmd/zodbrepl/internal/site"
	"zodbrepl/internal/fault"
)

// starter starts the service of each database, in place of the units that did its jobs.
type starter struct {
	*host
	oldUnits []string
}

// managesUnits reports whether this run can start the service through systemd.
func managesUnits() bool {
	return Systemd.Has(units.Template) && (os.Geteuid() == 0 || Systemd.Root != "/")
}

// systemd returns the service manager, as far as it concerns this site.
func (s *starter) systemd() units.Systemd {
	manager := Systemd
	if s.file.Site != "" {
		manager.SiteDir = filepath.Dir(s.Config)
	}
	return manager
}

// planUnits finds the units that --start replaces.
func (s *starter) planUnits(ctx context.Context) error {
	if !s.start || !managesUnits() {
		return nil
	}
	old, err := s.systemd().Survey(ctx, s.names())
	if err != nil {
		return err
	}
	s.oldUnits = old.Units
	if s.hasStandby() { // it prunes the copy that this host receives, and the service does not
		s.oldUnits = slices.DeleteFunc(s.oldUnits, func(unit string) bool { return unit == units.PruneTimer })
	}

	for _, db := range s.Databases {
		e := old.Earlier[db.Name]
		if has := configOf(e); e.IsInUse && !site.IsSamePath(has, s.hostConfig()) {
			return fault.New(fault.Refused, "init: %s runs with the configuration %s", e.Unit, has).
				Remedy(addAnotherSite + ", and omit -o\nto change the site of that unit, give its file with -o")
		}
		if err := db.useAccount(e); err != nil {
			return err
		}
	}
	return nil
}

// readUnitAccounts makes the children of init run as the units do.
func (s *starter) readUnitAccounts(ctx context.Context) error {
	if !managesUnits() {
		return nil
	}
	for _, db := range s.Databases {
		e, err := s.systemd().ServiceOf(ctx, db.Name)
		if err != nil {
			return err
		}
		if !e.IsInUse || !site.IsSamePath(configOf(e), s.hostConfig()) {
			continue
		}
		if err := db.useAccount(e); err != nil {
			return err
		}
	}
	return nil
}

// configOf returns the configuration that a unit reads.
func configOf(e units.Earlier) string {
	path := app.DefaultConfig
	for _, variable := range e.Env {
		if value, ok := strings.CutPrefix(variable, "ZODBREPL_CONFIG="); ok {
			path = value
		}
	}
	return path
}

// useAccount replaces the owner of Data.fs by the user of a unit, if that names one.
func (db *initDatabase) useAccount(e units.Earlier) error {
	db.earlier = e.ForOwner(db.owner.Name)
	if e.User == "" || e.User == db.owner.Name {
		return nil
	}
	u, err := user.Lookup(e.User)
	if err != nil {
		u, err = user.LookupId(e.User)
	}
	if err != nil {
		return fault.New(nil, "init: %s runs as %s, who is not in /etc/passwd", e.Unit, e.User).
			Remedy("if that is the owner of Data.fs, write User=%s there", db.owner.Name)
	}
	uid, _ := strconv.ParseUint(u.Uid, 10, 32) // on Linux both are numbers
	gid, _ := strconv.ParseUint(u.Gid, 10, 32)
	db.owner = app.OwnerOf(ownedBy{db.owner.File, &syscall.Stat_t{Uid: uint32(uid), Gid: uint32(gid)}})
	return nil
}

// ownedBy describes a file as if it had another owner.
type ownedBy struct {
	fs.FileInfo
	ids *syscall.Stat_t
}

// Sys implements fs.FileInfo.
func (f ownedBy) Sys() any { return f.ids }

// pruneTimerChanges lets the backups prune in place of the timer.
func (s *starter) pruneTimerChanges() (changes []config.Change) {
	for _, db := range s.Databases {
		if slices.Contains(s.oldUnits, units.PruneTimer) && app.Keeps(db.settings) && !app.IsOn(db.settings, "prune") {
			changes = append(changes, config.Change{Storage: db.Name, Name: "prune", Value: "true"})
		}
	}
	return changes
}

// startServices starts the service of each database, or else adds the step for that. It reports whether they run.
func (s *starter) startServices(ctx context.Context) (runs bool, err error) {
	if s.start {
		s.adviseOnOldJobs()
	}
	if !s.start || !managesUnits() {
		if !slices.ContainsFunc(s.Databases, func(db *initDatabase) bool { return !service.Runs(db.Data) }) {
			return s.start, nil
		}
		s.addServiceStep()
		return false, nil
	}

	var services []units.Service
	for _, db := range s.Databases {
		services = append(services, s.serviceOf(db))
	}
	written, err := s.systemd().Start(ctx, services, s.oldUnits)
	s.Written = append(s.Written, written...)
	if err != nil {
		return false, err
	}
	if len(s.oldUnits) > 0 {
		s.did("replaced", "%s", strings.Join(s.oldUnits, ", "))
	}
	for _, db := range s.Databases {
		s.did("started", "%s", units.Name(db.Name))
	}
	return true, nil
}

func (s *starter) serviceOf(db *initDatabase) units.Service {
	unit := units.Service{Database: db.Name, User: db.owner.Name, Earlier: db.earlier}
	if db.owner.Account == nil {
		unit.Group = strconv.Itoa(int(db.owner.Credential().Gid))
	}
	if s.hostConfig() != app.DefaultConfig {
		unit.Env = []string{"ZODBREPL_CONFIG=" + s.hostConfig()}
	}
	dirs := []string{filepath.Dir(db.Data), db.Blobs, db.Repository, db.from.Dir, app.First(db.settings, "scratch")}
	if db.Blobs != "" { // blobs that are given up go to a directory beside it
		dirs = append(dirs, filepath.Dir(db.Blobs))
	}
	for _, dir := range append(dirs, db.localTargets()...) {
		if dir != "" {
			unit.Writes = append(unit.Writes, app.Resolved(dir))
		}
	}
	unit.Reads = []string{app.Resolved(s.Config), app.Resolved(db.configuredKey)}
	return unit
}

func (s *starter) addServiceStep() {
	if Systemd.Has(units.Template) {
		s.Here = append(s.Here, initStep{"Start the service. As root:", []string{s.initCommand("--start")}})
		return
	}
	step := initStep{Instruction: "Run the service, and add it to your process manager. While it runs, the same " +
		"init with --start tests a recovery."}
	if s.hasStandby() || s.restore {
		step.Instruction = "Run the service, and add it to your process manager."
	}
	for _, db := range s.Databases {
		step.Commands = append(step.Commands, s.commandOf(db, "run", "--storage", db.Name))
	}
	s.Here = append(s.Here, step)
}

var oldUnitName = regexp.MustCompile(`\bzodbrepl-(live|watch|backup)\b`)

// adviseOnOldJobs warns of what would start the jobs of the service a second time, and is not init's to change.
func (s *starter) adviseOnOldJobs() {
	if s.file.Site == "" { // the crontabs are older than a named site, and are meant for the default one
		for _, path := range Systemd.CronFiles() {
			s.warn("%s runs zodbrepl: remove its lines for backup, verify and drill, which the service does; remove "+
				"one for prune if the setting prune is on, and one for check if you have alerts", path)
		}
	}
	for _, name := range app.SettingNames() {
		namesUnit := func(db *initDatabase) bool { return oldUnitName.MatchString(app.First(db.settings, name)) }
		if !(app.Setting{Name: name}).IsPath() && slices.ContainsFunc(s.Databases, namesUnit) {
			s.warn("the setting %s in %s names an old unit: remove that, as the service changes its job by itself",
				name, s.Config)
		}
	}
}

// adviseOnService says that alerts need the service.
func (s *starter) adviseOnService() {
	isStopped := func(db *initDatabase) bool { return !service.Runs(db.Data) }
	if s.hasAlerts() && slices.ContainsFunc(s.Databases, isStopped) {
		s.warn("the service does not run here, and only it sends the pings and all alerts")
		s.addServiceStep()
	}
}
