package incremental

import (
	"cmp"
	"context"
	"fmt"
	"iter"
	"path/filepath"
	"slices"
	"strings"

	"zodbrepl/filestorage"
	"zodbrepl/incremental/blob"
	"zodbrepl/incremental/finding"
	"zodbrepl/incremental/internal/layout"
	"zodbrepl/internal/fault"
)

// A record with a damaged oid or tid is valid, but names a blob that never existed. No mount and no backup can bring
// that file, so it does not stop a backup. It is listed as missing, and the file that the record has lost is stored
// under its own name: a wrong guess then gives no object the content of another.

// misnamed returns the files that a record may have named before it was damaged: those of its transaction that no
// record names, and whose oid differs in at most one byte.
func misnamed(dir *blob.Tree, t filestorage.Transaction, r filestorage.Record) (files []blob.Blob) {
	try := func(oid filestorage.OID) {
		file := blob.Blob{ID: blob.ID{OID: oid, TID: t.TID}, State: blob.Elsewhere}
		if has, _ := dir.Has(file); has { // without it, the backup refuses
			files = append(files, file)
		}
	}
	try(r.OID)
	for shift := 0; shift < 64 && r.TID == t.TID; shift += 8 {
		for bits := range filestorage.OID(255) {
			try(r.OID ^ (bits+1)<<shift)
		}
	}
	for other, err := range t.Records() {
		if err != nil || len(files) == 0 {
			break
		}
		files = slices.DeleteFunc(files, func(f blob.Blob) bool { return f.OID == other.OID && f.TID == other.TID })
	}
	return files
}

// foundMisnamed adds such a record to the finding.
func (b *backup) foundMisnamed(ctx context.Context, r filestorage.Record, oid filestorage.OID, file string) {
	data, file := absolute(b.live), absolute(file)
	problem := fmt.Sprintf("%s: the record at position %d refers to the missing %s, and no record refers to %s of "+
		"object %s: its oid or tid is probably damaged", data, r.Pos, blob.ID{OID: r.OID, TID: r.TID}, file, oid)
	if known, ok := b.findings.Get(finding.MisnamedBlob); strings.Contains(known.Problem, file) {
		problem = known.Problem
	} else if ok {
		problem = known.Problem + "; " + problem
	}
	b.misnamed = fault.New(fault.Corrupt, "%s", problem).
		Keeping("all transactions are backed up, and so is that file").
		Remedy("copy that file, and upload it to the site as a new blob in place of that object\n"+
			"then pack the database, which removes the damaged record, and check it: %s\n"+
			"then clear the finding: rm %s.*",
			fault.Run("check-fs", "-f", data, "--objects", "--blobs", absolute(b.Blobs.Directory)),
			fault.Quote(absolute(b.Repository.Path(layout.FindingsDir+"/"+string(finding.MisnamedBlob)))))
	b.found(ctx, finding.MisnamedBlob, finding.Broad, b.Repository.String(), b.misnamed)
}

// absolute returns a path for a finding, whose steps are typed in another directory.
func absolute(path string) string {
	abs, _ := filepath.Abs(path)
	return cmp.Or(abs, path)
}

// storeMisnamed copies the results of misnamed into the repository while they are yielded.
func (b *backup) storeMisnamed(ctx context.Context, store *blob.Tree, from blob.Source,
	files []blob.Blob) iter.Seq2[blob.Blob, error] {
	slices.SortFunc(files, func(a, b blob.Blob) int { return a.Compare(b.ID) })
	return store.Put(ctx, blob.Each(slices.Compact(files)), from, blob.Options{Progress: func(int64) { b.Moved() },
		Have: func(blob.Blob) (bool, error) { return false, nil }}) // the list needs their hashes
}
