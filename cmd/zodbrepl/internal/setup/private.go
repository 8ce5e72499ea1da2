package setup

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"syscall"

	"zodbrepl/cmd/zodbrepl/internal/app"
	"zodbrepl/cmd/zodbrepl/internal/setup/units"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/sys/crashpoint"
	"zodbrepl/internal/sys/durable"
	"zodbrepl/restore/node"
)

// separateSites makes the directory of a named site, and takes the configuration of the default site away from other
// users. It runs before any file of this site is written, and changes nothing when it is repeated.
func (h *host) separateSites(ctx context.Context) error {
	if !h.isOneOfSeveral() {
		return nil
	}
	if h.file.Site != "" {
		dir := filepath.Dir(h.Config)
		if err := h.makeDirAll(ctx, dir, func(d *os.File) error { return d.Chmod(0o700) }); err != nil {
			return fault.Unwritable(dir, err, "run init again")
		}
		d, err := durable.OpenDir(dir)
		if err != nil {
			return err
		}
		defer d.Close()
		if err := makePrivate(d, h.owners()); err != nil {
			return err
		}
		crashpoint.At(ctx, "init: directory of the site made")
	}
	return h.hideDefaultSite()
}

// hideDefaultSite makes the files of the default site private, if they exist and another user has a site here.
func (h *host) hideDefaultSite() error {
	all := slices.Clone(h.neighbours)
	for _, db := range h.Databases {
		all = append(all, h.residentOf(db))
	}
	var readers []app.Owner
	hasOtherUser := false
	for _, r := range all {
		if r.file != h.sites.Default {
			continue
		}
		if r.owner.File == nil { // it is not known who must go on reading the file
			return nil
		}
		isOfOtherUser := func(other resident) bool { return other.file != r.file && r.hasOtherUserThan(other) }
		if slices.ContainsFunc(all, isOfOtherUser) {
			hasOtherUser = true
			durable.HideRecords(r.Data, node.StageExt)
		}
		readers = append(readers, r.owner)
		if fi, err := os.Stat(r.Repository.Dir); err == nil { // the backups may run as another user than ZEO
			readers = append(readers, app.OwnerOf(fi))
		}
	}
	if !hasOtherUser {
		return nil
	}

	path := h.sites.Default.Path
	for _, path := range []string{path, filepath.Join(filepath.Dir(path), units.EnvironmentFile)} {
		fi, err := os.Stat(path)
		if errors.Is(err, fs.ErrNotExist) || err == nil && fi.Mode()&0o007 == 0 {
			continue
		}
		if err := makeFilePrivate(app.Resolved(path), readers); err != nil {
			return err
		}
		h.warn("only root and the default site's user and group may read %s now", path)
	}
	return nil
}

func (h *host) owners() (owners []app.Owner) {
	for _, db := range h.Databases {
		owners = append(owners, db.owner)
	}
	return owners
}

func makeFilePrivate(path string, accounts []app.Owner) error {
	f, err := durable.Open(path, os.O_RDONLY, 0)
	if err != nil {
		return err
	}
	defer f.Close()
	return makePrivate(f, accounts)
}

// makePrivate takes a file or a directory away from other users, and lets some accounts read it by a group. Its owner
// stays: root runs the hooks of a configuration, so the user of a site must not be able to change that.
func makePrivate(f *os.File, accounts []app.Owner) error {
	path := f.Name()
	fi, err := f.Stat()
	if err != nil {
		return err
	}

	mode := fi.Mode().Perm() &^ 0o007
	group := gidOf(fi)
	var readers []*syscall.Credential
	for _, account := range accounts {
		if c := account.Credential(); c.Uid != 0 && c.Uid != app.UIDOf(fi) {
			readers = append(readers, c)
		}
	}
	isOutside := func(c *syscall.Credential) bool { return c.Gid != group && !slices.Contains(c.Groups, group) }
	if slices.ContainsFunc(readers, isOutside) {
		group = readers[0].Gid
		mode &^= 0o070
	}
	if slices.ContainsFunc(readers, isOutside) {
		return fault.New(nil, "init: the users of the databases have no group by which they could read %s", path).
			Remedy("give that file a group of which they all are members, and run init again")
	}
	if len(readers) > 0 {
		mode |= 0o040
	}
	if len(readers) > 0 && fi.IsDir() {
		mode |= 0o010
	}

	if err := setGroupAndMode(f, group, mode); err != nil {
		return fault.New(nil, "init: cannot make %s private", path).Because(err).Remedy("run init as root")
	}
	return nil
}

// setGroupAndMode changes the group first, so that the service can read the file at all times.
func setGroupAndMode(f *os.File, group uint32, mode fs.FileMode) error {
	if err := f.Chown(-1, int(group)); err != nil {
		return err
	}
	if err := f.Chmod(mode); err != nil {
		return err
	}
	return f.Sync()
}
