package incremental

import (
	"context"
	"crypto/sha256"
	"errors"
	"io"
	"slices"

	"zodbrepl/filestorage"
	"zodbrepl/incremental/blob"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/internal/layout"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/salvage"
	"zodbrepl/internal/streams"
)

// adopt creates entries for the increments of the newest chain that have none: those that repozo made, and one that a
// run of ours listed before it died. Each is verified as a whole first. Nothing is written unless all of them are
// good.
func (b *backup) adopt(ctx context.Context) error {
	chains, _, err := b.repo.Chains(ctx)
	files := b.repo.NewestFiles()
	if err != nil || len(files) == 0 {
		return err
	}
	i := slices.IndexFunc(chains, func(c repository.Chain) bool { return c.Stamp == repository.StampOf(files[0]) })
	if i < 0 {
		return nil
	}
	c := chains[i]
	if b.repo.FirstNewer(ctx, c, chains) >= 0 {
		return nil // its entry would follow newer ones: a full follows
	}
	first := len(c.Increments)
	for first > 0 && c.Increments[first-1].Entry == nil {
		first--
	}
	if b.head.Epoch > 1 {
		strange, err := b.notOurs(ctx, c.Increments[first:])
		if b.last == nil && first > 0 { // a run died that copied an earlier epoch here: a full follows
			for _, inc := range c.Increments[first:] {
				if !slices.Contains(strange, inc.File) {
					strange = append(strange, inc.File)
				}
			}
		}
		if err != nil || len(strange) > 0 {
			if err == nil {
				err = b.quarantine(ctx, "no log entry refers to the increment, and it does not continue the history "+
					"of this host", strange...)
			}
			if err == nil {
				err = b.adopt(ctx)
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
	return b.adoptFrom(ctx, c, first)
}

// notOurs returns the files of the newest chain that have no entry and are no part of this host's history. incs may
// be: Data.fs has the same bytes then. Before the first promotion they can be nobody else's, also when Data.fs was
// packed since; after one they may be a stale master's.
func (b *backup) notOurs(ctx context.Context, incs []repository.Increment) (files []string, err error) {
	past, err := b.repo.Past(ctx)
	if err != nil {
		return nil, err
	}
	different, err := repository.FirstDifferent(ctx, b.data, incs, nil)
	if err != nil {
		return nil, err
	}
	if different >= 0 {
		incs = incs[:different]
	}
	for _, f := range b.repo.NewestFiles() {
		ours := slices.ContainsFunc(incs, func(inc repository.Increment) bool { return inc.File == f })
		if !ours && !past.Mentions(f) {
			files = append(files, f)
		}
	}
	return files, nil
}

// adoptFrom verifies the increments from first on, and then creates an entry for each.
func (b *backup) adoptFrom(ctx context.Context, c repository.Chain, first int) (err error) {
	incs := c.Increments
	b.Log.Info("verifying increments that have no entry", "data", b.Data, "increments", len(incs)-first, "chain",
		c.Stamp)
	tail, judge, err := b.before(ctx, incs[:first])
	if err != nil {
		return err
	}
	var found []*history.Data
	defer func() {
		if err != nil {
			err = errors.Join(err, b.removeTemporary(found...))
		}
	}()
	for _, inc := range incs[first:] {
		d, err := b.describeStored(ctx, inc, tail, judge)
		if err != nil {
			return err
		}
		found = append(found, d)
	}
	past, err := b.repo.Past(ctx)
	if err != nil {
		return err
	}
	taken := func(d *history.Data) bool { return d.Blobs != nil && past.Mentions(d.Blobs.File) }
	if slices.ContainsFunc(found, taken) { // an increment of the same second has that list: a full follows
		return b.removeTemporary(found...)
	}
	for i, d := range found {
		e := b.entry(incs[first+i].Kind, b.head)
		if d.Chain = e.Name; first+i > 0 {
			d.Chain = b.last.Entry.Data.Chain
		}
		e.Data = d
		if d.Blobs != nil {
			err := b.keepList(ctx, d.Blobs.File)
			if err == nil {
				err = b.name(ctx, b.listName(d.Blobs.File), d.Blobs.File)
			}
			if err != nil {
				return err
			}
		}
		if _, err := b.publish(ctx, e); err != nil {
			return err
		}
	}
	b.remember(ctx) // that blobs are left out: this run may still fail
	return b.list(ctx)
}

// before returns what the description of an increment needs of those before it: their end, as far as an end hash
// covers it, and which of their records name blobs.
func (b *backup) before(ctx context.Context, incs []repository.Increment) (*repository.EndHasher,
	*filestorage.BlobJudge, error) {
	judge, err := b.judgeAfter(ctx, incs)
	if err != nil {
		return nil, nil, err
	}
	tail := &repository.EndHasher{}
	from := len(incs)
	for from > 0 && incs[from-1].End > max(0, incs[len(incs)-1].End-repository.EndHashSpan) {
		from--
	}
	for _, inc := range incs[from:] {
		if err := inc.Copy(ctx, b.Repository, tail, b.Jobs); err != nil {
			return nil, nil, err
		}
	}
	return tail, judge, nil
}

// adoptDamage accepts a damaged header in an increment if Data.fs has the same bytes. Otherwise the increment may be
// a part of another file, which repozo -Q stores when it misses a pack.
func (b *backup) adoptDamage(ctx context.Context, inc repository.Increment, d *history.Data, damage error) error {
	different, err := repository.FirstDifferent(ctx, b.data, []repository.Increment{inc}, nil)
	if err != nil {
		return err
	}
	own := b.data.Feed(ctx, filestorage.NewChecker(b.Data, 0), inc.End)
	_, isBoundary, _ := b.data.LastBefore(inc.End)
	if different >= 0 || !isBoundary || !salvage.IsDamage(own, b.Data) {
		return inc.CorruptError(b.Repository.String(), damage)
	}
	if b.last != nil {
		if err := b.readMark(ctx); err != nil {
			return err
		}
	}
	return b.acceptDamage(ctx, d, own)
}

// describeStored reads an increment whole and describes it, except for its chain. What file it was read from is not
// known, so the next backup compares all of Data.fs with the chain.
func (b *backup) describeStored(ctx context.Context, inc repository.Increment, tail *repository.EndHasher,
	judge *filestorage.BlobJudge) (*history.Data, error) {
	where := b.Repository.String()
	stored, err := b.Repository.Open(ctx, inc.File)
	if err != nil {
		return nil, err
	}
	defer stored.Close()
	in := &streams.Meter{Ctx: ctx, R: stored, Sum: sha256.New()}
	check := filestorage.NewChecker(b.Repository.Path(inc.File), inc.Start)
	// findUnlisted looks for the other blobs of transformed records.
	blobs := repository.BlobNames{Judge: judge, Evidence: blob.InLayout(string(b.Repository), blob.Store)}
	check.OnRecord = blobs.Add
	damage := salvage.Continue(check)
	var tree streams.Tree
	if err := inc.Decode(ctx, where, in, io.MultiWriter(check, tail, &tree), b.Jobs); err != nil {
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
		if err := b.adoptDamage(ctx, inc, d, damage.Err); err != nil {
			return nil, err
		}
	}
	in.Sum.Sum(d.StoredSHA256[:0])
	if b.transformed = b.transformed || blobs.Transformed(); blobs.Len() > 0 { // the next increment copies them
		listed := blobs.Described(b.knownOfAdopted(ctx, string(inc.Stamp)+layout.BlobsExt))
		d.Blobs, err = b.writeList(ctx, string(inc.Stamp)+layout.BlobsExt, "", listed)
	}
	return d, err
}
