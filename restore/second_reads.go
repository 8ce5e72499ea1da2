package restore

import (
	"os"

	"zodbrepl/incremental/catalog"
	"zodbrepl/incremental/catalog/readonce"
)

// announceSecondReads tells the store of the command which increments the recovery will read again: see package
// readonce. Most recoveries read each once, and keep none. triesFirst: it reads the chain before its real work.
func announceSecondReads(r *recovery, triesFirst bool) (release func()) {
	// The transactions that a rollback removes from an output are looked for in the later increments.
	mayRollBack := !r.DryRun && r.At.TID != 0 && hasContent(r.Output)
	if mayRollBack || r.DryRun && (triesFirst || r.InPlace) {
		readonce.Expect(r.Source, r.increments[len(r.increments)-1])
	}

	_, isUnion := r.Source.(*catalog.Union) // it verifies each file before it opens it
	sharesBases := mayRollBack && !r.plan.IsNewest() && len(catalog.BasesOf(r.catalog.Past)) > 0
	switch {
	case r.DryRun && r.InPlace && triesFirst: // the recovery itself follows in the same command
		readonce.KeepIncrements(r.Source, mostBytes(r))
	case isUnion, sharesBases, triesFirst && !r.DryRun:
		return readonce.KeepIncrements(r.Source, mostBytes(r))
	}
	return func() {}
}

func hasContent(path string) bool {
	fi, err := os.Stat(path)
	return err == nil && fi.Size() > 0
}

// mostBytes returns an upper bound of the bytes that the recovery writes.
func mostBytes(r *recovery) int64 {
	size := r.res.Size
	if r.Blobs.Directory == "" {
		return size
	}
	for _, inc := range r.increments {
		_, blobs := inc.BlobCount()
		size += blobs
	}
	return size
}
