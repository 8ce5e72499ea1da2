// Package diff compares two histories of one database: two Data.fs files, repositories, or files of diverged bytes.
//
// [Compare] reports where two sides parted, the transactions that only one side has, and the objects whose current
// revisions differ. [KeepDiverged] writes the bytes behind a boundary to a file that [OpenFileSide] reads again.
//
//	a, err := diff.OpenFileSide(ctx, "/srv/Data.fs")
//	b, err := diff.OpenRepository(ctx, backend.Dir("/backup"))
//	res, err := diff.Compare(ctx, diff.Options{A: a, B: b})
//
// Promises: a comparison changes neither side. A difference that a pack may have caused is reported as unsure. An
// existing file of diverged bytes is never overwritten.
package diff
