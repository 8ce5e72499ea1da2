package blobcopy

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"path/filepath"
	"slices"
	"sort"
	"strings"

	"zodbrepl/filestorage"
	"zodbrepl/filestorage/salvage"
	"zodbrepl/incremental/blob"
	"zodbrepl/incremental/finding"
	"zodbrepl/internal/fault"
)

// lackingBlobs are blobs that the directory lacks, or has damaged.
type lackingBlobs struct {
	ids      blob.IDList
	damaged  map[blob.ID]error // at most namedLacking of them, with the reason
	misnamed []blob.Blob       // the files that the directory has in their place
}

func (l *lackingBlobs) add(id blob.ID, err error) {
	l.ids.Add(id)
	if errors.Is(err, fault.Corrupt) && len(l.damaged) < namedLacking {
		if l.damaged == nil {
			l.damaged = make(map[blob.ID]error)
		}
		l.damaged[id] = err
	}
}

// namedLacking is how many blobs that the directory lacks are logged one by one.
const namedLacking = 100

// explainLacking returns the blobs that the directory lacks with the reason. A pack changes Data.fs before it removes
// blobs. So a blob that the live Data.fs does not name was removed by a pack, and any other is missing: an error,
// unless SkipMissing allows it, or a list says that it did so before, or its record is damaged. While the
// directory is being recovered, no blob counts as missing or as removed: it may still arrive.
func (c *Copier) explainLacking(ctx context.Context, dir *blob.Tree, lacking *lackingBlobs,
	before iter.Seq2[blob.Blob, error]) (iter.Seq2[blob.Blob, error], error) {
	paths, err := filestorage.FindBlobLayout(c.Directory)
	if err != nil {
		return nil, err
	}
	if err := blob.CheckComplete(c.Directory); err != nil {
		err = fault.New(nil, "cannot back up %s", fault.Count(lacking.ids.Len(), "blob")).Because(err).
			Keeping("no backup was made")
		c.Found(ctx, finding.UnsavedBlobs, finding.Recent, c.Directory, err)
		return nil, err
	}

	sort.Sort(&lacking.ids)
	allowed := make(map[int]bool)
	for bl, err := range lacking.ids.Described(before) {
		if err == nil && bl.State == blob.Missing {
			allowed[lacking.ids.Find(bl.ID)] = true
		}
	}
	missing := make([]bool, lacking.ids.Len())
	first, count := "", 0      // of the missing
	searched := map[bool]int{} // by allowed: the blobs that a site has lost long ago must not use up the searches
	err = c.findLacking(ctx, &lacking.ids, func(i int, t filestorage.Transaction, r filestorage.Record) error {
		if missing[i] {
			return nil
		}
		var files []blob.Blob
		if searched[allowed[i]]++; searched[allowed[i]] <= namedLacking && (count == 0 || c.SkipMissing) {
			files = misnamed(dir, t, r)
			c.Moved()
		}
		if lacking.misnamed = append(lacking.misnamed, files...); len(files) > 0 && !allowed[i] {
			c.foundMisnamed(ctx, r, files[0].OID, dir.Path(files[0].ID))
		}
		if missing[i] = true; allowed[i] || len(files) > 0 {
			return nil
		}
		if count++; count > namedLacking {
			return nil
		}
		user, _, _, err := t.Meta()
		if err != nil {
			return err
		}
		id := *lacking.ids.At(i)
		path := filepath.Join(c.Directory, paths.Path(id.OID, id.TID))
		what := fmt.Sprintf("the %s, written at %s", id, fault.Time(t.TID.Time()))
		if len(user) > 0 {
			what += fmt.Sprintf(" by %q", user)
		}
		if first == "" {
			first = what
		}
		if err := lacking.damaged[id]; err != nil {
			c.Log.Warn("a blob is damaged: "+what, "data", c.Data, "file", path, "err", err)
		} else {
			c.Log.Warn("a blob is missing: "+what, "data", c.Data, "file", path)
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	if count > 0 && !c.SkipMissing {
		lacks := "is missing"
		if len(lacking.damaged) > 0 {
			lacks = "is missing, or has damaged copies of,"
		}
		err := fault.New(fault.Corrupt, "the blob directory %s %s %s that Data.fs refers to; the first is %s",
			c.Directory, lacks, fault.Count(count, "blob"), first).
			Keeping("no backup was made").
			Remedy("%s", bringBack())
		c.Found(ctx, finding.UnsavedBlobs, finding.Recent, c.Directory, err)
		return nil, err
	}
	for i, is := range missing {
		if is && len(c.Hint.Lacking) < namedLacking {
			c.Hint.Lacking = append(c.Hint.Lacking, *lacking.ids.At(i))
		}
	}
	return func(yield func(blob.Blob, error) bool) {
		i := 0
		for bl := range lacking.ids.All {
			for *lacking.ids.At(i) != bl.ID {
				i++
			}
			if bl.State = blob.Packed; missing[i] {
				bl.State = blob.Missing
			}
			if !yield(bl, nil) {
				return
			}
		}
	}, nil
}

// bringBack returns the next step for blobs that are missing on the master.
func bringBack() fault.Step {
	return fault.Stepf("check that --blobs is the blob-dir of zeo.conf and is mounted, "+
		"or restore the blob files\n"+
		"if a target has the blobs, recover them: %s\n"+
		"if the blobs are lost, back up without them: %s",
		fault.Run("recover", "-r", "TARGET", "--blobs", "DIR"),
		fault.Run("backup", "--skip-missing-blobs", "--blobs", "DIR"))
}

// findLacking calls found for each of the sorted blobs that the live Data.fs names, with its transaction and record.
func (c *Copier) findLacking(ctx context.Context, ids *blob.IDList,
	found func(int, filestorage.Transaction, filestorage.Record) error) error {
	live, closer, err := c.Reopen(ctx)
	if err != nil {
		return err
	}
	defer closer.Close()
	for t, err := range salvage.Transactions(live, filestorage.MagicSize) {
		if err = errors.Join(err, ctx.Err()); err != nil {
			return c.Unreadable(live, err)
		}
		for r, err := range t.Records() {
			if salvage.IsDamage(err, c.Live) {
				break
			} else if err != nil {
				return c.Unreadable(live, err)
			}
			id := blob.ID{OID: r.OID, TID: r.TID} // damage may have made it differ from that of the transaction
			// An earlier release listed an undo that leads back to a deletion.
			neverExisted := func() bool { _, hasData, err := live.Resolve(r); return !hasData && err == nil }
			if i := ids.Find(id); i < ids.Len() && *ids.At(i) == id && !neverExisted() {
				if err := found(i, t, r); err != nil {
					return c.Unreadable(live, err)
				}
			}
		}
	}
	return nil
}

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
func (c *Copier) foundMisnamed(ctx context.Context, r filestorage.Record, oid filestorage.OID, file string) {
	data, file := absolute(c.Live), absolute(file)
	problem := fmt.Sprintf("%s: the record at position %d refers to the missing %s, and no record refers to %s of "+
		"object %s: its oid or tid is probably damaged", data, r.Pos, blob.ID{OID: r.OID, TID: r.TID}, file, oid)
	if known, ok := c.Findings.Get(finding.MisnamedBlob); strings.Contains(known.Problem, file) {
		problem = known.Problem
	} else if ok {
		problem = known.Problem + "; " + problem
	}
	c.Misnamed = fault.New(fault.Corrupt, "%s", problem).
		Keeping("all transactions are backed up, and so is that file").
		Remedy("copy that file, and upload it to the site as a new blob in place of that object\n"+
			"then pack the database, which removes the damaged record, and check it: %s\n"+
			"then clear the finding: %s",
			fault.Run("check-fs", "-f", data, "--objects", "--blobs", absolute(c.Directory)),
			fault.Run("retire", finding.MisnamedBlob, "--discard"))
	c.Found(ctx, finding.MisnamedBlob, finding.Broad, c.Repository.String(), c.Misnamed)
}

// absolute returns a path for a finding, whose steps are typed in another directory.
func absolute(path string) string {
	abs, _ := filepath.Abs(path)
	return cmp.Or(abs, path)
}

// storeMisnamed copies the results of misnamed into the repository while they are yielded.
func (c *Copier) storeMisnamed(ctx context.Context, store *blob.Tree, from blob.Source,
	files []blob.Blob) iter.Seq2[blob.Blob, error] {
	slices.SortFunc(files, func(a, b blob.Blob) int { return a.Compare(b.ID) })
	return store.Put(ctx, blob.Each(slices.Compact(files)), from, blob.Options{Progress: func(int64) { c.Moved() },
		Have: func(blob.Blob) (bool, error) { return false, nil }}) // the list needs their hashes
}
