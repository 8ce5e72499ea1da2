package setup

import (
	"cmp"
	"context"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"

	"zodbrepl/cmd/zodbrepl/internal/app"
	"zodbrepl/cmd/zodbrepl/internal/config"
	"zodbrepl/cmd/zodbrepl/internal/site"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/sys/crashpoint"
	"zodbrepl/internal/sys/durable"
	"zodbrepl/internal/sys/timeout"
	"zodbrepl/transport"
	"zodbrepl/transport/encrypted"
)

// choosePlaces gives each database its repository and its targets.
func (s *setup) choosePlaces(ctx context.Context) (err error) {
	switch configured := s.configuredRepository(); {
	case s.Given["repository"]:
		err = s.setRepository(s.Repository)
	case len(s.targets) > 0:
		err = s.setRepository(configured)
	default:
		err = s.setRepository("")
	}
	given := s.targets
	s.targets = nil
	for _, target := range given {
		err = cmp.Or(err, s.addTargets(ctx, target))
	}
	if err == nil && s.dialog != nil && len(given) == 0 {
		err = s.dialog.ask(ctx, "Where are the backups copied to, for a standby? A shared directory, or "+
			transport.RemoteForms()+" [nowhere]", func(answer string) error {
			if answer == "" || app.HasWord("no none nowhere", strings.ToLower(answer)) {
				return nil
			}
			return s.addTargets(ctx, answer)
		})
	}
	for _, db := range s.Databases {
		db.Repository = s.partOf(s.Repository, db)
		for _, target := range s.targets {
			db.Targets = append(db.Targets, s.partOf(target, db))
		}
		db.targets = site.ParseAll(db.Targets)
		db.From = sharedTarget(db.targets)
	}
	return err
}

// sharedTarget returns the target that a standby can follow under the same name: a directory, or else a bucket.
func sharedTarget(targets []site.Address) (bucket string) {
	for _, a := range targets {
		switch {
		case a.Dir != "" && a.DecidesKey():
			return a.String()
		case a.Dir != "":
			return a.Dir
		case a.IsBucket:
			bucket = cmp.Or(bucket, a.String())
		}
	}
	return bucket
}

// localTargets returns the directories of the targets on this host.
func (db *initDatabase) localTargets() (dirs []string) {
	for _, a := range db.targets {
		if a.Dir != "" {
			dirs = append(dirs, a.Dir)
		}
	}
	return dirs
}

// chooseKey gives each database the key of --key, or else that of the environment, with which the preflight marks the
// targets as encrypted.
func (s *setup) chooseKey() error {
	_, inherited := app.Setting{Name: "key"}.InEnvironment()
	if s.Key == "" && len(s.targets) > 0 && site.IsKey(cmp.Or(inherited...)) {
		s.Key, s.isKeyInherited = inherited[0], true
	}
	if encrypted.IsPipe(s.Key) || s.hasTarget(func(a site.Address) bool { return encrypted.IsPipe(a.Key) }) {
		return fault.New(fault.Usage, "init: the configuration needs a key file; a pipe serves only one command").
			Remedy("store the key in a file that only the user of the backups can read, and give its path")
	}
	if site.IsKey(s.Key) {
		if len(s.targets) == 0 {
			return fault.New(fault.Usage, "init: --key needs --target: the master's own repository is never encrypted")
		}
		s.Key = site.Absolute(s.Key)
		key, err := encrypted.ReadKey(s.Key)
		if err != nil {
			return err
		}
		if key.CanRecover() && s.Databases[0].isMaster {
			s.warn("%s decrypts the backups; a master needs only writer.key", s.Key)
		}
	}
	for _, db := range s.Databases {
		db.Key = s.Key
	}
	return nil
}

// partOf returns the repository or target itself for the only database, and a subdirectory for one of several.
func (s *setup) partOf(where string, db *initDatabase) string {
	if len(s.Databases) == 1 {
		return where
	}
	end := strings.IndexByte(where, '?')
	if end < 0 || filepath.IsAbs(where) {
		end = len(where)
	}
	return strings.TrimSuffix(where[:end], "/") + "/" + s.subdirectoryOf(db.Name) + where[end:]
}

func (s *setup) setRepository(where string) error {
	where = cmp.Or(where, s.defaultRepository())
	if err := transport.CheckTarget(where); err != nil {
		return err
	}
	a := site.Parse(where)
	if a.IsBucket || a.Key != "" {
		return fault.New(fault.Usage, "the repository %s is not a plain directory", where).
			Remedy("give a directory of this host as the repository, and the URL with --target")
	}
	if s.Repository = a.Local(); s.Repository == "" {
		return fault.New(fault.Usage, "the repository %s is on another host", where).
			Remedy("give a directory of this host as the repository, and the URL with --target")
	}
	owner := s.Databases[0].owner
	err := owner.RetryIfDenied(func() error {
		if app.IsDirectory(s.Repository) {
			return nil
		}
		return mayCreate(s.Repository)
	})
	if err != nil {
		refusal := fault.New(nil, "cannot create the repository %s", s.Repository).Because(err)
		if os.Geteuid() == 0 {
			return refusal.Remedy("create it for the user %s, or give another directory with -r", owner.Name)
		}
		return refusal.Remedy("run init as root, or give another directory with -r")
	}
	return s.checkPlace(s.Repository)
}

// checkPlace refuses a directory that cannot hold backups.
func (s *setup) checkPlace(dir string) error {
	for _, db := range s.Databases {
		if app.IsInside(app.Resolved(dir), db.Blobs) || app.Resolved(dir) == app.Resolved(filepath.Dir(db.Data)) {
			return fault.New(fault.Usage, "%s is a directory of the database %s", dir, db.Name).
				Remedy("give the backups a directory of their own, if possible on another disk")
		}
	}
	return durable.MustBeMounted(dir)
}

// addTargets adds all targets of a list with commas, or none.
func (s *setup) addTargets(ctx context.Context, list string) error {
	before := s.targets
	for _, target := range config.SplitPlaces(list) {
		target, err := config.ExpandHome(target)
		if err == nil {
			err = s.addTarget(ctx, target)
		}
		if err != nil {
			s.targets = before
			return err
		}
	}
	return nil
}

func (s *setup) addTarget(ctx context.Context, target string) error {
	if err := transport.CheckTarget(target); err != nil {
		return err
	}
	a := site.Parse(target)
	if dir := a.Dir; dir != "" {
		err := timeout.Do(ctx, timeout.Limit{Where: timeout.Path(dir), After: app.ShortPatience}, func() error {
			return s.Databases[0].owner.RetryIfDenied(func() error {
				_, err := os.Stat(dir + "/")
				return err
			})
		})
		if err != nil && !errors.Is(err, fs.ErrPermission) { // the preflight explains a denial
			const usual = "mount it, or create it for the user that runs ZEO; init creates no target"
			return fault.New(nil, "the target %s", dir).Because(err).
				Remedy("%s", cmp.Or(fault.MisplacedOption(dir), usual))
		}
		if err := s.checkPlace(dir); err != nil {
			return err
		}
		if app.IsInside(app.Resolved(dir), s.Repository) {
			return fault.New(fault.Usage, "the target %s is the repository, or inside it", dir).
				Remedy("give a target on another disk or host")
		}
		if !a.IsURL {
			target = dir
		}
	}
	if a.Key != "" { // with an absolute path
		target = a.WithoutKey().WithKey(a.Key).String()
	}
	if !slices.Contains(s.targets, target) {
		s.targets, s.addresses[target] = append(s.targets, target), a
	}
	return nil
}

// mayCreate returns an error unless this user may write to a directory, or to the nearest one above it that exists.
func mayCreate(dir string) error {
	err := unix.Access(dir+"/", unix.W_OK)
	if parent := filepath.Dir(dir); errors.Is(err, fs.ErrNotExist) && parent != dir {
		return mayCreate(parent)
	}
	if err != nil {
		return &fs.PathError{Op: "write to", Path: dir, Err: err}
	}
	return nil
}

// isUnused reports whether a directory is known to be missing or empty.
func isUnused(dir string, owner app.Owner) bool {
	isEmpty := false
	err := owner.RetryIfDenied(func() error {
		d, err := durable.OpenDir(dir)
		if err != nil {
			return err
		}
		defer d.Close()
		isEmpty = hasNoFiles(d)
		return nil
	})
	return isEmpty || errors.Is(err, fs.ErrNotExist)
}

// hasNoFiles reports whether an open directory is as empty as a new file system.
func hasNoFiles(d *os.File) bool {
	names, err := d.Readdirnames(2)
	return err == io.EOF || err == nil && slices.Equal(names, []string{"lost+found"})
}

// makeDirectories creates the repositories, and with several databases their directories in each local target.
func (s *setup) makeDirectories(ctx context.Context) error {
	if err := s.giveUnused(s.Repository, s.Databases[0].owner); err != nil {
		return err
	}
	for _, db := range s.Databases {
		setRights := func(d *os.File) error {
			if !durable.GroupMayRead(db.owner.File.Sys().(*syscall.Stat_t).Gid, db.Data, db.Repository) {
				return durable.SetRights(d, db.owner.File, 0o700)
			}
			return durable.SetRights(d, db.owner.File, fs.ModeSetgid|0o750) // the owner may not be in that group
		}
		err := db.owner.RetryIfDenied(func() error { return s.makeDirAll(ctx, db.Repository, setRights) })
		if err = cmp.Or(err, s.giveUnused(db.Repository, db.owner)); err != nil {
			return fault.New(nil, "cannot create the repository %s", db.Repository).Because(err).
				Remedy("create it for the user %s, and run init again", db.owner.Name)
		}
		if len(s.Databases) == 1 {
			break
		}
		for _, target := range db.targets {
			err := db.owner.RetryIfDenied(func() error { return s.makeInTarget(ctx, target.Dir, db.owner) })
			if err != nil {
				s.warn("cannot create %s; create it as the user %s: %s", target, db.owner.Name, err)
			}
		}
	}
	return nil
}

// giveUnused lets root give an empty repository to the owner of Data.fs: root or the package has made it for someone
// else. A directory with files keeps its owner, and the preflight judges it.
func (s *setup) giveUnused(dir string, owner app.Owner) error {
	if !owner.IsImpersonated() || !app.IsDirectory(dir) {
		return nil
	}
	d, err := durable.OpenDir(dir)
	if errors.Is(err, syscall.EACCES) { // a file server that denies root lets it give nothing away
		return nil
	}
	if err != nil {
		return err
	}
	defer d.Close()
	fi, err := d.Stat()
	if err != nil || app.UIDOf(fi) == app.UIDOf(owner.File) || fi.Mode()&0o002 != 0 || !hasNoFiles(d) {
		return err
	}
	s.Written = append(s.Written, dir)
	s.warn("the empty directory %s belonged to %s, and was given to %s", dir, app.OwnerOf(fi).Name, owner.Name)
	return cmp.Or(durable.SetRights(d, owner.File, fi.Mode()|0o700), d.Sync())
}

// makeInTarget creates a directory for the accounts that may use the target above it. dir is "" on another host.
func (s *setup) makeInTarget(ctx context.Context, dir string, owner app.Owner) error {
	if dir == "" || app.IsDirectory(dir) {
		return nil
	}
	top, err := os.Stat(filepath.Dir(dir))
	if err != nil {
		return err
	}
	like := top
	if app.UIDOf(top) == 0 && top.Mode()&0o020 == 0 {
		like = owner.File
	}
	return s.makeDir(ctx, dir, func(d *os.File) error { return durable.SetRights(d, like, top.Mode()) })
}

func forEveryone(d *os.File) error { return d.Chmod(0o755) }

// makeDirAll creates a directory if it is missing, and those above it.
func (h *host) makeDirAll(ctx context.Context, dir string, setRights func(*os.File) error) error {
	if _, err := os.Stat(dir); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if err := h.makeDirAll(ctx, filepath.Dir(dir), forEveryone); err != nil {
		return err
	}
	return h.makeDir(ctx, dir, setRights)
}

// makeDir creates a directory that has its rights when it appears. A crash leaves at most an empty temporary directory
// beside it, which the next run removes.
func (h *host) makeDir(ctx context.Context, dir string, setRights func(*os.File) error) error {
	parent, err := durable.OpenDir(filepath.Dir(dir))
	if err != nil {
		return err
	}
	defer parent.Close()
	tmp := filepath.Base(dir) + ".zodbrepl" + durable.TempSuffix
	_ = unix.Unlinkat(int(parent.Fd()), tmp, unix.AT_REMOVEDIR) // MakeDir reports one that stays
	d, err := durable.MakeDir(filepath.Join(filepath.Dir(dir), tmp))
	if err != nil {
		return err
	}
	defer d.Close()
	crashpoint.At(ctx, "init: directory created")
	if err := setRights(d); err != nil {
		return err
	}
	if err := durable.Rename(filepath.Join(filepath.Dir(dir), tmp), dir); err != nil {
		return err
	}
	h.Written = append(h.Written, dir)
	crashpoint.At(ctx, "init: directory renamed")
	return durable.SyncDir(dir)
}
