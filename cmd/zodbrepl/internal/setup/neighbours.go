package setup

import (
	"context"
	"io/fs"
	"os"
	"os/user"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"

	"zodbrepl/cmd/zodbrepl/internal/app"
	"zodbrepl/cmd/zodbrepl/internal/polkit"
	"zodbrepl/cmd/zodbrepl/internal/setup/units"
	"zodbrepl/cmd/zodbrepl/internal/site"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/sys/durable"
)

// resident is a database of this host, as far as other sites must be kept away from it.
type resident struct {
	site.Settings
	file  *app.ConfigFile
	owner app.Owner // zero if the directory of Data.fs is missing
	err   error     // the configuration cannot be read, so nothing else is known
}

// readNeighbour returns the databases of another site.
func readNeighbour(file *app.ConfigFile) (all []resident) {
	databases, err := file.Databases()
	if err != nil {
		return []resident{{file: file, err: err}}
	}
	for _, settings := range databases {
		r := resident{Settings: settings, file: file}
		if fi, _, err := statDataOrDirectory(settings.Data); err == nil && settings.Data != "" {
			r.owner = app.OwnerOf(fi)
		}
		all = append(all, r)
	}
	return all
}

func (h *host) residentOf(db *initDatabase) resident {
	return resident{file: h.file, owner: db.owner, Settings: site.Settings{Name: db.Name, Data: db.Data,
		Blobs: db.Blobs, Repository: site.Parse(db.Repository), Targets: db.targets, From: site.Parse(db.From)}}
}

// hasOtherUserThan reports whether both databases are known to have different users.
func (r resident) hasOtherUserThan(other resident) bool {
	return r.owner.File != nil && other.owner.File != nil && app.UIDOf(r.owner.File) != app.UIDOf(other.owner.File)
}

// refuseSharing refuses a site that would have a file in common with another site of this host, or whose user could
// read or stop the backups of another one, or the reverse.
func (h *host) refuseSharing(ctx context.Context) error {
	if h.isConfigured { // a neighbour's mistake must not keep an existing site from starting
		return nil
	}
	for _, other := range h.neighbours {
		if other.err != nil {
			return fault.New(nil, "init: cannot compare this site with the site %s", other.file.Name()).
				Because(other.err)
		}
		for _, db := range h.Databases {
			own := h.residentOf(db)
			if err := refuseSamePlaces(own, other); err != nil {
				return err
			}
			if err := own.refuseAccessBy(ctx, other); err != nil {
				return err
			}
			if err := other.refuseAccessBy(ctx, own); err != nil {
				return err
			}
		}
	}
	if err := h.refuseSharedCronJobs(); err != nil {
		return err
	}
	return h.refuseSharedTimers(ctx)
}

func refuseSamePlaces(own, other resident) error {
	if app.Resolved(own.Data) == app.Resolved(other.Data) {
		return fault.New(fault.Usage, "init: %s is the database %s already", own.Data, other.Name).
			Remedy("to change that site, give --storage %s", fault.Text(other.file.Name()))
	}
	for _, a := range own.Addresses() {
		for _, b := range other.Addresses() {
			if contains(a, b) || contains(b, a) {
				return fault.New(fault.Usage, "init: %s overlaps with %s, which the site %s uses", a.Name, b.Name,
					other.file.Name()).Remedy("give each site a repository and targets of its own, side by side")
			}
		}
	}
	return nil
}

// contains reports whether one repository is another one, or has it in a subdirectory or below its prefix.
func contains(outer, inner site.Address) bool {
	if outer.Name == "" || inner.Name == "" {
		return false
	}
	if outer.Dir != "" {
		return inner.Dir != "" && app.IsInside(app.Resolved(inner.Dir), outer.Dir)
	}
	outerPath, outerStore, _ := strings.Cut(outer.Name, "?")
	innerPath, innerStore, _ := strings.Cut(inner.Name, "?")
	return outerStore == innerStore && strings.HasPrefix(innerPath+"/", strings.TrimSuffix(outerPath, "/")+"/")
}

// refuseAccessBy returns an error if the user of another database could read this one's configuration or backups, take
// its locks, or stop its service.
func (r resident) refuseAccessBy(ctx context.Context, other resident) error {
	if !r.hasOtherUserThan(other) || app.UIDOf(other.owner.File) == 0 {
		return nil
	}
	intruder := other.owner.Credential()
	account := durable.Account{UID: intruder.Uid, Groups: append(slices.Clone(intruder.Groups), intruder.Gid)}

	for _, gid := range []uint32{r.owner.Credential().Gid, gidOf(r.owner.File)} {
		if slices.Contains(account.Groups, gid) {
			return fault.New(fault.Refused, "init: the user %s is in the group %s, which may read the backups of %s",
				other.owner.Name, groupName(gid), r.Name).
				Remedy("give the user of each site, and its Data.fs, a group in which no other site's user is\n" +
					"for example: groupadd NAME; usermod -g NAME USER; chgrp -R NAME DIRECTORY")
		}
	}
	for _, a := range r.Addresses() {
		if a.Dir != "" && account.MayRead(a.Dir) && !isUnusedRepository(r, a) {
			return fault.New(fault.Refused, "init: the user %s could read the backups of %s in %s", other.owner.Name,
				r.Name, a.Dir).Remedy("give that directory to the user %s alone: chown %s: %s", r.owner.Name,
				r.owner.Name, fault.Quote(a.Dir))
		}
	}

	unit := units.Name(r.Name)
	if os.Geteuid() == 0 && Systemd.Root == "/" && Systemd.Has(units.Template) &&
		polkit.MayManage(ctx, intruder, unit) {
		return fault.New(fault.Refused, "init: polkit lets the user %s stop %s", other.owner.Name, unit).
			Remedy("remove zodbrepl@ from the units of the rule for that user in /etc/polkit-1/rules.d: the " +
				"service needs no such rule")
	}
	return nil
}

// isUnusedRepository reports whether an address is the empty repository of a database, which init gives to its user.
func isUnusedRepository(r resident, a site.Address) bool {
	return a.Is(r.Repository) && isUnused(a.Dir, r.owner)
}

func gidOf(fi fs.FileInfo) uint32 { return fi.Sys().(*syscall.Stat_t).Gid }

func groupName(gid uint32) string {
	id := strconv.FormatUint(uint64(gid), 10)
	if group, err := user.LookupGroupId(id); err == nil {
		return group.Name
	}
	return id
}

// refuseSharedCronJobs refuses a further site if a cron job of an existing one would fail from then on, because the
// job gives no name and its user has both sites.
func (h *host) refuseSharedCronJobs() error {
	owner := h.Databases[0].owner.Name
	for _, line := range Systemd.CronLines() {
		i := slices.IndexFunc(h.neighbours, func(other resident) bool {
			return line.User == "root" || line.User == owner && line.User == other.owner.Name
		})
		if i >= 0 && line.NeedsSiteName() {
			return fault.New(fault.Refused, "init: a job of %s in %s selects no site, and would fail with two",
				line.User, line.Path).Remedy("first add --storage %s to its lines with prune, recover, --prune, "+
				"--target or --key", fault.Text(h.neighbours[i].file.Name()))
		}
	}
	return nil
}

// refuseSharedTimers refuses a named site that the timers of the default site would see too. They give no name, so the
// prune timer would fail from then on.
func (h *host) refuseSharedTimers(ctx context.Context) error {
	own := h.residentOf(h.Databases[0])
	seesThisSite := func(other resident) bool {
		return other.file.Site == "" && other.owner.File != nil &&
			(!own.hasOtherUserThan(other) || app.UIDOf(other.owner.File) == 0)
	}
	if !slices.ContainsFunc(h.neighbours, seesThisSite) || !managesUnits() {
		return nil
	}
	timers, err := Systemd.TimersInUse(ctx)
	if err != nil || len(timers) == 0 {
		return err
	}
	return fault.New(fault.Refused, "init: %s would also process the new site", timers[0]).
		Remedy("first replace the timers by the service: %s",
			fault.Text(h.initCommandFor(h.sites.Default.Name(), "--start")))
}

// refuseSharedAccessKey refuses the access key of a site with another user, who could read and delete these backups.
func (h *host) refuseSharedAccessKey(db *initDatabase, id string) error {
	for _, other := range h.neighbours {
		if id == "" || !h.residentOf(db).hasOtherUserThan(other) {
			continue
		}
		dir := filepath.Dir(other.file.Path)
		stored, _ := filepath.Glob(filepath.Join(dir, "access-keys", "*")) // a path that is no pattern has no match
		for _, path := range append(stored, filepath.Join(dir, units.EnvironmentFile)) {
			text, _ := durable.ReadFile(path, maxConfigBytes) // most sites have no environment
			if slices.Contains(strings.FieldsFunc(string(text), isSeparator), id) {
				return fault.New(fault.Refused, "init: the site %s has this access key, so each site's user could "+
					"delete the other's backups", other.file.Name()).
					Remedy("give an access key that may use only the bucket or the prefix of this site")
			}
		}
	}
	return nil
}

func isSeparator(r rune) bool { return strings.ContainsRune(" \t\r\n=\"'", r) }
