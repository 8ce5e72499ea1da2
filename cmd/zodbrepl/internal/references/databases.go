package references

import (
	"context"
	"log/slog"
	"slices"

	"zodbrepl/cmd/zodbrepl/internal/app"
	"zodbrepl/cmd/zodbrepl/internal/site"
	"zodbrepl/filestorage/objects"
	"zodbrepl/incremental/backend"
	"zodbrepl/internal/sys/timeout"
	"zodbrepl/restore/integrity"
	"zodbrepl/restore/integrity/crossref"
	"zodbrepl/restore/node"
)

// FewDatabases is the most databases of which a command for one reads all, just to see whether any refers to it. On a
// host with many sites, that work would grow with the square of their number.
const FewDatabases = 8

// siteOf returns the databases of the site that has a Data.fs. No reference leads into another site.
func siteOf(of site.Site, data string) []site.Settings {
	configured, _ := of.File() // a command that needs the file has reported the error
	isOneSite := !slices.ContainsFunc(configured, func(s site.Settings) bool {
		return s.SiteName != configured[0].SiteName
	})
	if isOneSite {
		return configured
	}

	i := slices.IndexFunc(configured, func(s site.Settings) bool { return site.IsSamePath(s.Data, data) })
	if i < 0 {
		return nil
	}
	name := configured[i].SiteName
	return slices.DeleteFunc(configured, func(s site.Settings) bool { return s.SiteName != name })
}

// Databases returns those databases of the site of a Data.fs that have a Data.fs themselves.
func Databases(ctx context.Context, of site.Site, data string) (all []crossref.Database) {
	for _, s := range siteOf(of, data) {
		if s.Data == "" {
			continue
		}

		db := crossref.Database{Name: s.NameInZODB(), Storage: s.Name, Data: site.Absolute(s.Data)}
		db.IsStandby, db.Err = timeout.Get(ctx, app.Briefly(db.Data), func() (bool, error) {
			st, _, err := node.ReadState(ctx, site.Absolute(s.Data))
			return st.Role == node.Standby, err
		}, nil)
		if repo := backend.Dir(s.Repository.Local()); repo != "" {
			db.Repository = repo
			db.FindWhole = func(ctx context.Context, missing []objects.Problem) error {
				return integrity.FindWhole(ctx, repo, missing)
			}
		}
		all = append(all, db)
	}
	return all
}

// DatabaseAt returns the database with a Data.fs. It asks the file system only about a path with another spelling than
// the configured one: a command for all databases calls it for each.
func DatabaseAt(all []crossref.Database, data string) (_ crossref.Database, ok bool) {
	absolute := site.Absolute(data)
	i := slices.IndexFunc(all, func(db crossref.Database) bool { return db.Data == absolute })
	if i < 0 {
		i = slices.IndexFunc(all, func(db crossref.Database) bool { return site.IsSamePath(db.Data, data) })
	}
	if i < 0 {
		return crossref.Database{}, false
	}
	return all[i], true
}

// BrokenInto returns the references of the other configured databases to objects that a Data.fs does not have. If
// there are none, it clears the stored finding about them, except in a dry run. With an error the list is incomplete.
func BrokenInto(ctx context.Context, of site.Site, data string, isDryRun bool, log *slog.Logger) (
	[]crossref.Break, error) {
	all := Databases(ctx, of, data)
	db, ok := DatabaseAt(all, data)
	if !ok || db.IsStandby {
		return nil, nil
	}

	examiner := crossref.NewExaminer(all)
	if isDryRun {
		return examiner.Breaks(ctx, db.Name)
	}
	return examiner.Recheck(ctx, log, db.Name)
}
