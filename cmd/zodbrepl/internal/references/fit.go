package references

import (
	"context"
	"fmt"
	"log/slog"
	"os"

	"zodbrepl/cmd/zodbrepl/internal/site"
	"zodbrepl/internal/fault"
	"zodbrepl/restore/integrity"
)

// CheckFit returns the number of references between some databases, and an error if one leads to a missing object.
func CheckFit(ctx context.Context, databases []integrity.Database, log *slog.Logger) (int64, error) {
	fit, err := integrity.CrossReferences(ctx, databases)
	if err != nil {
		return 0, fault.New(nil, "the references between the databases cannot be checked").Because(err)
	}
	for _, name := range fit.Unknown {
		log.Warn("references to another database were not checked: none of these has its name", "reason",
			fmt.Sprintf("%.100q", name), "next", "name the databases in the configuration as in zope.conf")
	}
	if fit.Unexamined > 0 {
		log.Warn("the references of some objects were not checked: they are encrypted, past a limit or unreadable",
			"objects", fit.Unexamined)
	}
	if fit.Broken == 0 {
		return fit.Checked, nil
	}
	b := fit.First
	return fit.Checked, fault.New(fault.Corrupt, "the databases do not fit: %s between them without an object; the "+
		"first: oid %s of %s refers to oid %s of %s", fault.Count(fit.Broken, "reference"), b.Referrer, b.From, b.OID,
		b.To).Remedy("recover all of them to the same recovery point, given as a time\n" +
		"if you did, a commit to several databases lies on both sides of it: choose a time a few seconds earlier")
}

// WarnOfMisfit checks the references between the configured databases, if output is the Data.fs of db and was just
// replaced. It only warns: the other databases may be recovered next.
func WarnOfMisfit(ctx context.Context, db site.Database, output string, log *slog.Logger) {
	if db.Configured.Name == "" || !site.IsSamePath(db.Configured.Data, output) {
		return
	}

	configured, _ := db.Site.File() // it was read a moment ago
	var databases []integrity.Database
	for _, s := range configured {
		if _, err := os.Stat(s.Data); err == nil {
			databases = append(databases, integrity.Database{Name: s.NameInZODB(), Path: s.Data})
		}
	}
	if len(databases) < 2 {
		return
	}
	if _, err := CheckFit(ctx, databases, log); err != nil && ctx.Err() == nil {
		log.Warn("the configured databases may not fit together", "err", err, "next", fault.Next(err))
	}
}
