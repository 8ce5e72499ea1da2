package incremental

import (
	"context"
	"crypto/sha256"
	"errors"
	"io"
	"slices"
	"sync"

	"zodbrepl/filestorage"
	"zodbrepl/filestorage/salvage"
	"zodbrepl/incremental/blob"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/internal/blobcopy"
	"zodbrepl/incremental/internal/layout"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/streams"
)

// adopt creates entries for the increments of the newest chain that have none: those that repozo made, and one that a
// run of ours listed before it died. Each is verified as a whole first. Nothing is written unless all of them are
// good.
func (t *tidying) adopt(ctx context.Context) error {
	chains, _, err := t.listing.Chains(ctx)
	files := t.listing.NewestFiles()
	if err != nil || len(files) == 0 {
		return err
	}
	i := slices.IndexFunc(chains, func(c repository.Chain) bool { return c.Stamp == repository.StampOf(files[0]) })
	if i < 0 {
		return nil
	}
	c := chains[i]
	if t.listing.FirstNewer(ctx, c, chains) >= 0 {
		return nil // its entry would follow newer ones: a full follows
	}
	first := len(c.Increments)
	for first > 0 && c.Increments[first-1].Entry == nil {
		first--
	}
	if t.head.Epoch > 1 {
		strange, err := t.notOurs(ctx, c.Increments[first:])
		if t.last == nil && first > 0 { // a run died that copied an earlier epoch here: a full follows
			for _, inc := range c.Increments[first:] {
				if !slices.Contains(strange, inc.File) {
					strange = append(strange, inc.File)
				}
			}
		}
		if err != nil || len(strange) > 0 {
			if err == nil {
				err = t.quarantine(ctx, "no log entry refers to the increment, and it does not continue the history "+
					"of this host", strange...)
			}
			if err == nil {
				err = t.adopt(ctx)
			}
			return err
		}
	}
	if first == len(c.Increments) {
		return nil
	}
	if len(c.Problems) > 0 {
		return c.Problems[0]
	}
	return t.adoptFrom(ctx, c, first)
}

// notOurs returns the files of the newest chain that have no entry and are no part of this host's history. incs may
// be: Data.fs has the same bytes then. Before the first promotion they can be nobody else's, also when Data.fs was
// packed since; after one they may be a stale master's.
func (t *tidying) notOurs(ctx context.Context, incs []repository.Increment) (files []string, err error) {
	past, err := t.listing.Past(ctx)
	if err != nil {
		return nil, err
	}
	different, err := repository.FirstDifferent(ctx, t.src.File, incs, nil)
	if err != nil {
		return nil, err
	}
	if different >= 0 {
		incs = incs[:different]
	}
	for _, f := range t.listing.NewestFiles() {
		ours := slices.ContainsFunc(incs, func(inc repository.Increment) bool { return inc.File == f })
		if !ours && !past.Mentions(f) {
			files = append(files, f)
		}
	}
	return files, nil
}

// adoptFrom verifies the increments from first on, and then creates an entry for each.
func (t *tidying) adoptFrom(ctx context.Context, c repository.Chain, first int) (err error) {
	incs := c.Increments
	t.Log.Info("verifying increments that have no entry", "data", t.Data, "increments", len(incs)-first, "chain",
		c.Stamp)
	tail, judge, err := t.before(ctx, incs[:first])
	if err != nil {
		return err
	}
	var found []*history.Data
	defer func() {
		if err != nil {
			err = errors.Join(err, t.dir.RemoveTemporary(found...))
		}
	}()
	for _, inc := range incs[first:] {
		d, err := t.describeStored(ctx, inc, tail, judge)
		if err != nil {
			return err
		}
		found = append(found, d)
	}
	past, err := t.listing.Past(ctx)
	if err != nil {
		return err
	}
	taken := func(d *history.Data) bool { return d.Blobs != nil && past.Mentions(d.Blobs.File) }
	if slices.ContainsFunc(found, taken) { // an increment of the same second has that list: a full follows
		return t.dir.RemoveTemporary(found...)
	}
	for i, d := range found {
		e := t.entry(t.tip, incs[first+i].Kind, t.head, t.now)
		if d.Chain = e.Name; first+i > 0 {
			d.Chain = t.last.Entry.Data.Chain
		}
		e.Data = d
		if e.Kind == history.Full {
			isRollback := t.Replaced || t.dir.Hint.Rollback == d.File
			if err := markRollback(ctx, t.run, e, t.last, isRollback); err != nil {
				return err
			}
		}
		if d.Blobs != nil {
			err := t.dir.KeepList(ctx, d.Blobs.File)
			if err == nil {
				err = t.dir.Name(ctx, t.dir.ListName(d.Blobs.File), d.Blobs.File)
			}
			if err != nil {
				return err
			}
		}
		if err := t.publish(ctx, t.tip, t.src, e); err != nil {
			return err
		}
	}
	t.dir.Remember(ctx) // that blobs are left out: this run may still fail
	return t.list(ctx)
}

// adoptDamage accepts a damaged header in an increment if Data.fs has the same bytes. Otherwise the increment may be
// a part of another file, which repozo -Q stores when it misses a pack.
func (t *tidying) adoptDamage(ctx context.Context, inc repository.Increment, d *history.Data, damage error) error {
	different, err := repository.FirstDifferent(ctx, t.src.File, []repository.Increment{inc}, nil)
	if err != nil {
		return err
	}
	own := t.src.File.Feed(ctx, filestorage.NewChecker(t.Data, 0), inc.End)
	_, isBoundary, _ := t.src.File.LastBefore(inc.End)
	if different >= 0 || !isBoundary || !salvage.IsDamage(own, t.Data) {
		return inc.CorruptError(t.Repository.String(), damage)
	}
	marks, err := t.readMarks(ctx, t.dir.History, t.last)
	if err == nil {
		t.header, err = t.acceptDamage(ctx, t.src, d, marks.earlier, own)
	}
	return err
}

// describeStored reads an increment whole and describes it, except for its chain. What file it was read from is not
// known, so the next backup compares all of Data.fs with the chain.
func (t *tidying) describeStored(ctx context.Context, inc repository.Increment, tail *repository.EndHasher,
	judge *filestorage.BlobJudge) (*history.Data, error) {
	where := t.Repository.String()
	stored, err := t.Repository.Open(ctx, inc.File)
	if err != nil {
		return nil, err
	}
	defer stored.Close()
	in := &streams.Meter{Ctx: ctx, R: stored, Sum: sha256.New()}
	check := filestorage.NewChecker(t.Repository.Path(inc.File), inc.Start)
	// The next increment looks for the other blobs of transformed records.
	blobs := repository.BlobNames{Judge: judge, Evidence: blob.InLayout(string(t.Repository), blob.Store)}
	check.OnRecord = blobs.Add
	damage := salvage.Continue(check)
	var tree streams.Tree
	if err := inc.Decode(ctx, where, in, io.MultiWriter(check, tail, &tree), t.Jobs); err != nil {
		return nil, err
	}
	if err := check.Close(); err != nil {
		return nil, inc.CorruptError(where, err)
	}
	ext := check.Extent()
	d := &history.Data{
		File: inc.File, Codec: inc.Codec(), Start: inc.Start, FirstTID: ext.First,
		Transactions: ext.Transactions, PackedTo: check.LastPacked(), MD5: inc.MD5, RawTreeSHA256: tree.Sum(),
		StoredSize: in.N,
		Boundary:   history.Boundary{Position: inc.End, LastTID: ext.Last, EndHash: tail.EndHash()},
	}
	if inc.Kind == history.Full {
		d.Reason = "found without a log entry: made by repozo or by an interrupted run"
	}
	if damage.Err != nil {
		if err := t.adoptDamage(ctx, inc, d, damage.Err); err != nil {
			return nil, err
		}
	}
	in.Sum.Sum(d.StoredSHA256[:0])
	job := blobcopy.Job{Stamp: inc.Stamp, Named: &blobs, Journal: t.journal}
	d.Blobs, err = t.blobs.List(ctx, job, t.listing.Has(string(inc.Stamp)+layout.BlobsExt))
	return d, err
}

// before returns what the description of an increment needs of those before it: their end, as far as an end hash
// covers it, and which of their records name blobs.
func (r *run) before(ctx context.Context, incs []repository.Increment) (*repository.EndHasher,
	*filestorage.BlobJudge, error) {
	judge, err := r.judgeAfter(ctx, incs)
	if err != nil {
		return nil, nil, err
	}
	tail := &repository.EndHasher{}
	from := len(incs)
	for from > 0 && incs[from-1].End > max(0, incs[len(incs)-1].End-repository.EndHashSpan) {
		from--
	}
	for _, inc := range incs[from:] {
		if err := inc.Copy(ctx, r.Repository, tail, r.Jobs); err != nil {
			return nil, nil, err
		}
	}
	return tail, judge, nil
}

// judgeAfter returns the judge of the records that follow the increments of a chain, whose Data.fs may no longer
// exist. It reads the increments only if a back pointer leads there from an object that their lists have.
func (r *run) judgeAfter(ctx context.Context, incs []repository.Increment) (*filestorage.BlobJudge, error) {
	if len(incs) == 0 {
		return &filestorage.BlobJudge{}, nil
	}
	var listed filestorage.Index // a compact set of oids; the positions are unused
	for _, inc := range incs {
		for bl, err := range repository.Blobs(ctx, r.Repository, inc) {
			if err != nil {
				return nil, err
			}
			listed.Set(bl.OID, 0)
		}
	}
	var earlier filestorage.BlobJudge
	read := sync.OnceValue(func() error {
		check := filestorage.NewChecker(r.Repository.String(), 0)
		check.OnRecord = func(rec filestorage.Record, head []byte) error { earlier.Judge(rec, head); return nil }
		for _, inc := range incs {
			if err := inc.Copy(ctx, r.Repository, check, r.Jobs); err != nil {
				return err
			}
			r.Moved()
		}
		return check.Close()
	})
	judge := func(rec filestorage.Record) filestorage.BlobAnswer {
		if _, ok := listed.Get(rec.OID); !ok {
			return filestorage.BlobNo
		}
		if read() != nil {
			return filestorage.BlobYes // the copy finds out if the blob never existed
		}
		return earlier.Judge(rec, nil)
	}
	return &filestorage.BlobJudge{From: incs[len(incs)-1].End, Earlier: judge}, nil
}
