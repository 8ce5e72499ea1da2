package setup

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"os/user"
	"path/filepath"
	"slices"
	"strings"

	"zodbrepl/cmd/zodbrepl/internal/app"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/zconfig"
)

const (
	maxSiteStorages = 256
	maxDerivedName  = 50 // with a number after it, the configuration still accepts it
)

// addDatabases adds a database for each FileStorage, and a warning for each other storage.
func (s *setup) addDatabases(ctx context.Context, site siteConfig) error {
	s.SiteConfig, s.queueSize = site.path, site.queueSize
	if len(site.storages) > maxSiteStorages {
		return fault.New(fault.Usage, "%s has more than %d storages", site.path, maxSiteStorages).
			Remedy("write the configuration yourself; zodbrepl config example prints one")
	}
	hasMain := slices.ContainsFunc(site.storages, func(st zconfig.Storage) bool { return st.Name == "main" })
	for _, st := range site.storages {
		if st.Type != zconfig.FileStorage {
			reason, remedy := whyNoBackup(st)
			s.warn("NOT backed up: %s; %s", reason, remedy)
			continue
		}
		name := cmp.Or(st.Name, "1")
		if name == "1" && !hasMain {
			name = "main"
		}
		if err := s.addDatabase(ctx, s.freeName(name), st); err != nil {
			return err
		}
	}
	s.nameDatabases()
	return nil
}

// freeName returns a name like that of a storage, which suits a unit and a directory, and which no database has yet.
func (s *setup) freeName(storage string) string {
	base := strings.Join(strings.FieldsFunc(storage, func(r rune) bool {
		return !strings.ContainsRune("abcdefghijklmnopqrstuvwxyz0123456789_.-", r)
	}), "-")
	base = cmp.Or(strings.TrimLeft(base[:min(len(base), maxDerivedName-len(s.siteName))], "_.-"), "storage")
	name := base
	for n := 2; slices.ContainsFunc(s.Databases, func(db *initDatabase) bool { return db.Name == name }); n++ {
		name = fmt.Sprintf("%s-%d", base, n)
	}
	return name
}

func (s *setup) addDatabase(ctx context.Context, name string, st zconfig.Storage) (err error) {
	db := &initDatabase{Name: name}
	if db.Data, err = s.serverPath(ctx, st.Data); err != nil {
		return err
	}
	if st.Blobs.Text != "" {
		if db.Blobs, err = s.serverPath(ctx, st.Blobs); err != nil {
			return err
		}
	}
	for _, other := range s.Databases {
		if app.Resolved(other.Data) == app.Resolved(db.Data) {
			s.warn("the storage at %s has the Data.fs of the database %s, which is backed up once", st.At, other.Name)
			return nil
		}
	}
	for _, wrapper := range st.Wrappers {
		s.warn("%s is inside <%s>: data or keys that this keeps elsewhere are NOT backed up", name, wrapper)
	}
	if err := db.readNode(ctx, st.Data.At.Errorf("path %s", db.Data)); err != nil {
		return err
	}
	s.Databases = append(s.Databases, db)
	return nil
}

// serverPath returns the clean path that the server uses. ZODB resolves ".." both with and without regard to symbolic
// links, so the two must agree.
func (s *setup) serverPath(ctx context.Context, p zconfig.Path) (string, error) {
	path, err := s.absolutePath(ctx, p)
	if err != nil {
		return "", err
	}
	followed, err := app.CleanPath(path)
	if err != nil {
		return "", p.At.Errorf("%s", p.Text).Because(err)
	}
	if path = filepath.Clean(path); app.Resolved(path) != app.Resolved(followed) {
		return "", p.At.Errorf(`the path has ".." after a symbolic link: it may mean %s or %s`, followed, path).
			Remedy(`write the path without ".."`)
	}
	return path, nil
}

// absolutePath resolves a path as the server does. Its home and its working directory are not in the file, so those of
// init count only if the path exists there, and with a warning.
func (s *setup) absolutePath(ctx context.Context, p zconfig.Path) (path string, err error) {
	switch {
	case filepath.IsAbs(p.Text):
		return p.Text, nil
	case p.Tilde && strings.HasPrefix(p.Text, "~"):
		if path, err = belowHome(p.Text); err == nil {
			_, err = os.Stat(path)
		}
		if err != nil {
			return "", p.At.Errorf("%s depends on a home directory", p.Text).Because(err).
				Remedy("run init with the HOME of the server, or write an absolute path there")
		}
	default:
		if s.serverDir == "" {
			err = s.findServerDir(ctx, p)
		}
		path = s.serverDir + "/" + p.Text
	}
	s.warn("%s: %s is not absolute, and was taken as %s; make sure that the server uses that path", p.At, p.Text, path)
	return path, err
}

func (s *setup) findServerDir(ctx context.Context, p zconfig.Path) error {
	use := func(dir string) (err error) {
		if dir, err = filepath.Abs(dir); err == nil {
			s.serverDir, err = filepath.EvalSymlinks(dir)
		}
		return err
	}
	if s.dialog != nil {
		return s.dialog.ask(ctx, fmt.Sprintf("%s is a relative path. In which directory does the server start? [.]",
			p.Text), use)
	}
	if _, err := os.Stat(p.Text); err != nil {
		return p.At.Errorf("%s is relative to the directory in which the server starts", p.Text).Because(err).
			Remedy("run init in that directory or at a terminal, or write an absolute path there")
	}
	return use(".")
}

// belowHome replaces a leading ~ or ~USER as ZConfig does: even if a file has that name.
func belowHome(path string) (string, error) {
	head, _, _ := strings.Cut(path, "/")
	if !strings.HasPrefix(head, "~") {
		return path, nil
	}
	if head == "~" {
		home, err := os.UserHomeDir()
		return home + path[1:], err
	}
	u, err := user.Lookup(head[1:])
	if err != nil {
		return "", err
	}
	return u.HomeDir + path[len(head):], nil
}
