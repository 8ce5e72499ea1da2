// Package examination records a run of drill, verify or check-fs that ends without a result. Without that finding,
// check would go on reporting the success of an earlier run.
//
//	e := examination.OfRepository(db, finding.UnfinishedDrill, finding.Thorough, repo)
//	defer e.Begin(ctx)()
//	if err := drill(ctx); err != nil {
//		e.Failed(ctx, log, err)
//	} else {
//		e.Finished(ctx, log)
//	}
//
// A mistyped path or an empty mount point gets no file. A record that cannot be written never stops an examination.
package examination
