package nodecheck

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"zodbrepl/cmd/zodbrepl/internal/config"
	"zodbrepl/cmd/zodbrepl/internal/site"
	"zodbrepl/incremental/finding/triage"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/sys/timeout"
	"zodbrepl/internal/zconfig"
	"zodbrepl/restore/monitor"
	"zodbrepl/restore/node"
)

// ZEOConfFindings compares a database with the zeo.conf or zope.conf from which init has written the configuration.
// If the two differ, the backups of an abandoned file succeed while the commits of the site have none.
func (n Node) ZEOConfFindings(ctx context.Context) []monitor.Finding {
	file := n.Config.File
	if file.SiteConfig == "" || n.DB.Data == "" {
		return nil
	}

	z := zeoComparison{path: file.SiteConfig, config: site.Absolute(file.Path)}
	for _, s := range file.Storages {
		db := site.Settings{Name: s.Name, Data: cmp.Or(s.Settings["data"].Values...)}
		if s.Name == n.DB.Name {
			db.Data = site.Absolute(n.DB.Data)
			db.Blobs = n.DB.Blobs
			z.own = db
		}
		z.all = append(z.all, db)
	}
	if z.own.Name == "" {
		return nil
	}

	found, err := timeout.Get(ctx, n.diskLimit(z.path), z.compare, nil)
	st, _, _ := node.ReadState(ctx, n.DB.Data) // the status reports an error
	switch {
	case st.Role == node.Standby: // no server runs here, and its zeo.conf may be written only for a promotion
		for i := range found {
			found[i].Level = triage.Warning
			found[i].Next = fault.Text("make the two files agree before a promotion")
		}
		if other := n.promotedSibling(ctx, z); other != "" {
			found = append(found, monitor.Finding{Level: triage.Warning,
				Text: fmt.Sprintf("%s is promoted, but %s of the same server is a standby", other, z.own.Name),
				Next: fault.Stepf("if this host is to be the master, run %s\notherwise let %s rejoin too",
					fault.Run("promote"), other)})
		}
	case err != nil:
		found = []monitor.Finding{{Level: triage.Warning,
			Text: fmt.Sprintf("cannot compare %s with the server's configuration: %s", z.config, fault.Line(err)),
			Next: fault.Stepf("make sure that this user can read %s\n%s", z.path, z.headingStep())}}
	}
	return found
}

// promotedSibling returns a promoted database that is in one zeo.conf with this standby, or "". A server needs all of
// its databases, so that failover is not complete.
func (n Node) promotedSibling(ctx context.Context, z zeoComparison) string {
	name, _ := timeout.Get(ctx, n.diskLimit(z.path), func() (string, error) { // each database reports its own disk
		served, err := readFileStorages(z.path) // a standby need not have that file yet
		isServed := func(db site.Settings) bool {
			return slices.ContainsFunc(served, func(st zconfig.Storage) bool { return mayBe(st.Data, db.Data) })
		}
		for _, db := range z.all {
			if st, _, _ := node.ReadState(ctx, db.Data); st.Role == node.Promoted && isServed(db) && isServed(z.own) {
				return db.Name, nil
			}
		}
		return "", err
	}, nil)
	return name
}

// zeoComparison compares the configuration of the server with that of zodbrepl.
type zeoComparison struct {
	path, config string
	own          site.Settings // the database that is checked
	all          []site.Settings
}

func (z zeoComparison) headingStep() fault.Step {
	return fault.Stepf(`if the server starts with another file, write its path into the line "%s" of %s`,
		strings.TrimSpace(config.Heading), z.config)
}

func (z zeoComparison) compare() (found []monitor.Finding, _ error) {
	storages, err := readFileStorages(z.path)
	if err != nil {
		return nil, err
	}
	add := func(p zconfig.Path, but string, next fault.Step) {
		found = append(found, monitor.Finding{Level: triage.Critical, Text: fmt.Sprintf("%s names %s, %s", p.At,
			p.Text, but), Next: fault.Stepf("%s\n%s", next, z.headingStep())})
	}

	var blobDirs []zconfig.Path // of the storages that may be this database
	for _, st := range storages {
		hasIt := func(db site.Settings) bool { return mayBe(st.Data, db.Data) }
		if hasIt(z.own) && st.Blobs.Text != "" {
			blobDirs = append(blobDirs, st.Blobs)
		}
		if slices.ContainsFunc(z.all, hasIt) {
			continue
		}

		switch moved := z.formerDatabase(st, storages); {
		case moved == z.own.Name:
			add(st.Data, fmt.Sprintf(`but the setting "data" is %s: commits to the former get no backup`, z.own.Data),
				fault.Stepf(`if the site has moved, copy %s.zodbrepl* too, correct "data" and "blobs" in %s, and `+
					"then run %s", z.own.Data, z.config, fault.Run("backup", "--adopt")))
		case moved == "" && z.all[0].Name == z.own.Name: // one alarm for the site
			add(st.Data, fmt.Sprintf("which is no database of %s: it gets no backup", z.config),
				fault.Stepf(`add it to "storages" in %s, and start its backups`, z.config))
		}
	}

	// Without the setting, the backup itself reports blobs for which it has no directory.
	isConfigured := func(p zconfig.Path) bool { return mayBe(p, site.Absolute(z.own.Blobs)) }
	if z.own.Blobs != "" && blobDirs != nil && !slices.ContainsFunc(blobDirs, isConfigured) {
		add(blobDirs[0], fmt.Sprintf(`but the setting "blobs" is %s: new blobs get no backup`, z.own.Blobs),
			fault.Stepf(`if the blobs have moved, correct "blobs" in %s`, z.config))
	}
	return found, nil
}

// formerDatabase returns the database that init has named after a storage, if the server no longer has its Data.fs.
// Otherwise it returns "".
func (z zeoComparison) formerDatabase(st zconfig.Storage, served []zconfig.Storage) string {
	for _, db := range z.all {
		hasItsName := db.Name == st.Name || db.Name == config.Only && cmp.Or(st.Name, "1") == "1"
		if hasItsName && !slices.ContainsFunc(served, func(o zconfig.Storage) bool { return mayBe(o.Data, db.Data) }) {
			return db.Name
		}
	}
	return ""
}

// anyValue stands for the value of an environment variable: the server's environment is not that of this process.
const anyValue = "$(...)"

// readFileStorages returns the FileStorages of a zeo.conf or zope.conf. It is an error if there is none.
func readFileStorages(path string) ([]zconfig.Storage, error) {
	conf, err := zconfig.Read(path, func(string) (string, bool) { return anyValue, true })
	if err != nil { // an %include may need a variable
		conf, err = zconfig.Read(path, os.LookupEnv)
	}
	if err != nil {
		return nil, err
	}

	all, err := conf.Storages()
	all = slices.DeleteFunc(all, func(st zconfig.Storage) bool { return st.Type != zconfig.FileStorage })
	if err == nil && len(all) == 0 {
		err = fault.New(nil, "%s has no FileStorage", path)
	}
	return all, err
}

// mayBe reports whether the server may take p for an absolute path. Its working directory, home and environment are
// not known, so only the part of p that does not depend on them is compared.
func mayBe(p zconfig.Path, path string) bool {
	known := p.Text
	switch variable := strings.LastIndex(known, anyValue); {
	case variable >= 0:
		_, known, _ = strings.Cut(known[variable:], "/")
	case filepath.IsAbs(known):
		return site.IsSamePath(known, path)
	case p.Tilde && strings.HasPrefix(known, "~"):
		_, known, _ = strings.Cut(known, "/")
	}
	known = filepath.Clean("/" + known) // without a leading ".."
	return known == "/" || strings.HasSuffix(path, known)
}
