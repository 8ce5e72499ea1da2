package incremental

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"iter"
	"os"
	"path/filepath"
	"slices"
	"sort"
	"sync"

	"zodbrepl/filestorage"
	"zodbrepl/incremental/blob"
	"zodbrepl/incremental/finding"
	"zodbrepl/incremental/internal/idlist"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/salvage"
)

// blobDirectory is the blob directory of a live Data.fs.
type blobDirectory struct {
	*blob.Tree
	// packed returns the directories to which a pack may have moved what it removed: see packedBlobs.
	packed func() []string
	// onUnread gets the error of such a directory, which may have the last copy of a blob. Optional.
	onUnread func(error)
}

func openBlobs(dir, data string) (d blobDirectory, err error) {
	if d.Tree, err = blob.OpenDirectory(dir); err != nil {
		e := fault.New(nil, "the blob directory %s cannot be read", dir).Because(err).Keeping("nothing was published")
		if fault.Next(e) == "" {
			e.Remedy("check the path given with --blobs, and whether it is mounted")
		}
		return d, e
	}
	d.packed = sync.OnceValue(func() []string { return packedBlobs(dir, data) })
	return d, nil
}

// packedBlobs returns the directories to which a pack may have moved blobs, where they stay until the next pack
// begins. It is <directory>.old, by the name that ZODB has for the directory. That may be a link, and the backup may
// have another name. So the links beside Data.fs and beside its directory are tried, too.
func packedBlobs(dir, data string) []string {
	names := []string{dir}
	if real, err := filepath.EvalSymlinks(dir); err == nil && real != dir {
		names = append(names, real)
	}
	is, _ := os.Stat(dir)
	for _, around := range []string{filepath.Dir(data), filepath.Dir(filepath.Dir(data))} {
		entries, _ := os.ReadDir(around)
		for _, e := range entries {
			name := filepath.Join(around, e.Name())
			if e.Type()&fs.ModeSymlink == 0 || slices.Contains(names, name) {
				continue
			}
			if fi, err := os.Stat(name); err == nil && os.SameFile(fi, is) {
				names = append(names, name)
			}
		}
	}
	for i := range names {
		names[i] += ".old"
	}
	return names
}

// hasAny reports whether any of several blobs can be opened.
func (d blobDirectory) hasAny(ids ...blob.ID) bool {
	return slices.ContainsFunc(ids, func(id blob.ID) bool {
		f, err := d.OpenBlob(context.Background(), id)
		if err == nil {
			f.Close()
		}
		return err == nil
	})
}

// OpenBlob implements blob.Source. It opens the directories of a pack each time: a pack may begin meanwhile, and
// replace them.
func (d blobDirectory) OpenBlob(ctx context.Context, id blob.ID) (io.ReadCloser, error) {
	f, err := d.Tree.OpenBlob(ctx, id)
	if !errors.Is(err, fs.ErrNotExist) {
		return f, err
	}
	for _, dir := range d.packed() {
		old, oerr := blob.OpenDirectory(dir)
		if oerr == nil {
			f, oerr = old.OpenBlob(ctx, id)
			old.Close()
		}
		if oerr == nil {
			return f, nil
		}
		if !errors.Is(oerr, fs.ErrNotExist) && d.onUnread != nil { // a failure would cost the transactions too
			d.onUnread(oerr)
		}
	}
	return nil, err
}

// lackingBlobs are blobs that the directory lacks, or has damaged.
type lackingBlobs struct {
	ids      idlist.List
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

// bringBack returns the next step for blobs that are missing on the master.
func bringBack() fault.Step {
	return fault.Stepf("if the blob directory is not mounted, mount it\n"+
		"if a backup has the blob files, restore them\n"+
		"if the blobs are lost, back up without them: %s", fault.Run("backup", "--skip-missing-blobs"))
}

// explainLacking returns the blobs that the directory lacks with the reason. A pack changes Data.fs before it removes
// blobs. So a blob that the live Data.fs does not name was removed by a pack, and any other is missing: an error,
// unless SkipMissing allows it, or a list says that it did so before, or its record is damaged.
func (b *backup) explainLacking(ctx context.Context, dir *blob.Tree, lacking *lackingBlobs) (
	iter.Seq2[blob.Blob, error], error) {
	paths, err := filestorage.FindBlobLayout(b.Blobs.Directory)
	if err != nil {
		return nil, err
	}
	sort.Sort(&lacking.ids)
	allowed := make(map[int]bool)
	for bl, err := range lacking.ids.Described(b.listedBefore(ctx)) {
		if err == nil && bl.State == blob.Missing {
			allowed[lacking.ids.Find(bl.ID)] = true
		}
	}
	missing := make([]bool, lacking.ids.Len())
	first, count := "", 0      // of the missing
	searched := map[bool]int{} // by allowed: the blobs that a site has lost long ago must not use up the searches
	err = b.findLacking(ctx, &lacking.ids, func(i int, t filestorage.Transaction, r filestorage.Record) error {
		if missing[i] {
			return nil
		}
		var files []blob.Blob
		if searched[allowed[i]]++; searched[allowed[i]] <= namedLacking && (count == 0 || b.Blobs.SkipMissing) {
			files = misnamed(dir, t, r)
			b.Moved()
		}
		if lacking.misnamed = append(lacking.misnamed, files...); len(files) > 0 && !allowed[i] {
			b.foundMisnamed(ctx, r, files[0].OID, dir.Path(files[0].ID))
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
		path := filepath.Join(b.Blobs.Directory, paths.Path(id.OID, id.TID))
		what := fmt.Sprintf("the %s, written at %s", id, fault.Time(t.TID.Time()))
		if len(user) > 0 {
			what += fmt.Sprintf(" by %q", user)
		}
		if first == "" {
			first = what
		}
		if err := lacking.damaged[id]; err != nil {
			b.Log.Warn("a blob is damaged: "+what, "data", b.Data, "file", path, "err", err)
		} else {
			b.Log.Warn("a blob is missing: "+what, "data", b.Data, "file", path)
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	if count > 0 && !b.Blobs.SkipMissing {
		lacks := "is missing"
		if len(lacking.damaged) > 0 {
			lacks = "is missing, or has damaged copies of,"
		}
		err := fault.New(fault.Corrupt, "the blob directory %s %s %s that Data.fs refers to; the first is %s",
			b.Blobs.Directory, lacks, fault.Count(count, "blob"), first).
			Keeping("nothing was published; the other blobs are in the repository already").
			Remedy("%s", bringBack())
		b.found(ctx, finding.UnsavedBlobs, finding.Recent, b.Blobs.Directory, err)
		return nil, err
	}
	for i, is := range missing {
		if is && len(b.hint.Lacking) < namedLacking {
			b.hint.Lacking = append(b.hint.Lacking, *lacking.ids.At(i))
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

// findLacking calls found for each of the sorted blobs that the live Data.fs names, with its transaction and record.
func (b *backup) findLacking(ctx context.Context, ids *idlist.List,
	found func(int, filestorage.Transaction, filestorage.Record) error) error {
	f, live, err := openLive(ctx, b.live, b.Moved)
	if err != nil {
		return err
	}
	defer f.Close()
	for t, err := range salvage.Transactions(live, filestorage.MagicSize) {
		if err = errors.Join(err, ctx.Err()); err != nil {
			return b.unreadable(err)
		}
		for r, err := range t.Records() {
			if salvage.IsDamage(err, b.live) {
				break
			} else if err != nil {
				return b.unreadable(err)
			}
			id := blob.ID{OID: r.OID, TID: r.TID} // damage may have made it differ from that of the transaction
			// An earlier release listed an undo that leads back to a deletion.
			neverExisted := func() bool { _, hasData, err := live.Resolve(r); return !hasData && err == nil }
			if i := ids.Find(id); i < ids.Len() && *ids.At(i) == id && !neverExisted() {
				if err := found(i, t, r); err != nil {
					return b.unreadable(err)
				}
			}
		}
	}
	return nil
}
