package setup

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"zodbrepl/cmd/zodbrepl/internal/app"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/text/plain"
	"zodbrepl/internal/zconfig"
	"zodbrepl/restore/clientcache"
)

// siteConfig is a zeo.conf or a zope.conf.
type siteConfig struct {
	path      string
	storages  []zconfig.Storage
	isServer  bool
	queueSize int   // its invalidation-queue-size; 0: it has none
	err       error // why it cannot be read
}

func readSiteConfig(path string) siteConfig {
	root, err := zconfig.Read(path, os.LookupEnv)
	if err != nil {
		return siteConfig{path: path, err: err}
	}
	storages, err := root.Storages()
	return siteConfig{path: root.At.File, storages: storages, isServer: root.IsServer(), err: err,
		queueSize: clientcache.ParseQueueSize(root.ServerValue("invalidation-queue-size"))}
}

// summary describes the storages. It is the same for files that mean the same.
func (c siteConfig) summary() string {
	if c.err != nil {
		return c.err.Error()
	}
	var all []string
	for _, st := range c.storages {
		text := cmp.Or(st.Data.Text, "<"+st.Type+">")
		if st.Blobs.Text != "" {
			text += " with " + st.Blobs.Text
		}
		all = append(all, text)
	}
	slices.Sort(all)
	return cmp.Or(strings.Join(all, ", "), "no storage")
}

func (c siteConfig) isOnlyClient() bool {
	return c.err == nil &&
		!slices.ContainsFunc(c.storages, func(st zconfig.Storage) bool { return st.Type != zconfig.ZEOClient })
}

// usable returns an error unless the file has a FileStorage.
func (c siteConfig) usable() error {
	if c.err != nil {
		return c.err
	}
	var reasons, remedies []string
	for _, st := range c.storages {
		if st.Type == zconfig.FileStorage {
			return nil
		}
		reason, remedy := whyNoBackup(st)
		reasons, remedies = append(reasons, reason), append(remedies, remedy)
	}
	if reasons == nil {
		return fault.New(fault.Usage, "%s has no FileStorage", c.path).
			Remedy("give the zeo.conf of the ZEO server, or the zope.conf of a Zope without ZEO")
	}
	return fault.New(fault.Usage, "%s has no FileStorage: %s", c.path, strings.Join(reasons, "; ")).
		Remedy("%s", fault.Text(strings.Join(slices.Compact(remedies), "\n")))
}

// whyNoBackup explains a storage that is no FileStorage.
func whyNoBackup(st zconfig.Storage) (reason, remedy string) {
	name := "the database " + cmp.Or(st.Name, "1")
	switch st.Type {
	case zconfig.ZEOClient:
		return strings.TrimSpace(name + " is a client of the ZEO server " + st.Server),
			"run zodbrepl init on the host of the ZEO server, with the server's zeo.conf"
	case zconfig.RelStorage:
		return name + " uses RelStorage, which zodbrepl cannot back up",
			"use the backup and replication of its SQL database"
	}
	return fmt.Sprintf("%s uses <%s>, which zodbrepl cannot back up", name, st.Type), "use the tools of that storage"
}

// findSite returns the file of the argument, or else the one in the usual places.
func (s *setup) findSite(ctx context.Context) (site siteConfig, err error) {
	where := "."
	if len(s.Arguments) > 0 {
		where = s.Arguments[0]
	} else if file, _ := s.file.Read(); file.SiteConfig != "" && s.isOneOfSeveral() { // a search would find them all
		where = file.SiteConfig
	}
	found := siteConfigsAt(where)
	if len(found) == 0 && len(s.Arguments) == 0 {
		found = distinctSites(zconfig.OnHost("/", os.LookupEnv))
	}
	if len(found) == 1 || s.dialog == nil {
		return onlySite(found)
	}
	question := "Where is the zeo.conf or zope.conf of the site?"
	for i, c := range found {
		plain.Fprintf(s.dialog.out, "%4d  %s: %s\n", i+1, c.path, c.summary())
		question = "With which file does the server start? Type a number or a path:"
	}
	err = s.dialog.ask(ctx, question, func(answer string) (err error) {
		if i, err := strconv.Atoi(answer); err == nil && i >= 1 && i <= len(found) {
			answer = found[i-1].path
		}
		site, err = onlySite(siteConfigsAt(answer))
		return err
	})
	return site, err
}

// siteConfigsAt reads a file, or those of the project in a directory.
func siteConfigsAt(path string) []siteConfig {
	if strings.Contains(path, "://") {
		return []siteConfig{{err: fault.New(fault.Usage, "init: %s is not a path", plain.WithoutPassword(path)).
			Remedy("give a zeo.conf or zope.conf of this host; a target follows --target")}}
	}
	if dir, err := filepath.Abs(path); err == nil && app.IsDirectory(dir) {
		return distinctSites(zconfig.InProject(dir, os.LookupEnv))
	}
	return []siteConfig{readSiteConfig(path)}
}

// distinctSites reads files, and leaves out repetitions, and ZEO clients if there is a server. A file that cannot be
// read stays: it may be the one in use.
func distinctSites(paths []string) (found []siteConfig) {
	hasServer, seen := false, map[string]bool{}
	for _, path := range paths {
		c := readSiteConfig(path)
		if hasServer = hasServer || c.isServer; !seen[c.summary()] {
			found, seen[c.summary()] = append(found, c), true
		}
	}
	return slices.DeleteFunc(found, func(c siteConfig) bool { return hasServer && !c.isServer && c.isOnlyClient() })
}

func onlySite(found []siteConfig) (siteConfig, error) {
	switch len(found) {
	case 0:
		return siteConfig{}, fault.New(fault.Usage, "init: found no zeo.conf or zope.conf").
			Remedy("give its path; it follows -C in the command line of a running ZEO server")
	case 1:
		return found[0], found[0].usable()
	}
	var choices []string
	for _, c := range found {
		choices = append(choices, plain.Line(fmt.Sprintf("give %s (%s)", fault.Quote(c.path), c.summary())))
	}
	return siteConfig{}, fault.New(fault.Usage, "init: found %d files that disagree about the storages", len(found)).
		Remedy("%s", fault.Text(strings.Join(choices, "\n")))
}
