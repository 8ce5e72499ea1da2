// Package retirement takes a standby or a target of a site out of service. It finds all copies that this host knows,
// under all their addresses, and determines which one a name means. Package retire decides what would be lost.
//
//	d, err := retirement.Survey(ctx, retirement.Options{DB: db, Name: "/mnt/old", Open: open})
//	defer d.Close()
//	if err == nil && d.KnowsName() {
//		outcome, err = d.Retire(ctx)
//	}
//
// Survey changes nothing. Retire removes no backup, and a copy never stands in for itself under another address.
package retirement
