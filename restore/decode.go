package restore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"slices"

	"zodbrepl/filestorage"
	"zodbrepl/filestorage/salvage"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/streams"
)

// copyTo decodes the increments up to the moment into out, and verifies every byte that it reads. index may be nil.
func (r *recovery) copyTo(
	ctx context.Context, out *streams.Sink, index *filestorage.Index,
) (filestorage.Extent, error) {
	return r.copyAfter(ctx, filestorage.Extent{}, r.increments, out, index)
}

// copyAfter is copyTo for the last increments. ext is the extent of those before them.
func (r *recovery) copyAfter(
	ctx context.Context, ext filestorage.Extent, incs []repository.Increment, out *streams.Sink,
	index *filestorage.Index,
) (filestorage.Extent, error) {
	r.named, r.header = repository.BlobNames{Evidence: r.evidence(ctx)}, nil
	onRecord := func(rec filestorage.Record, head []byte) error {
		if index != nil {
			index.Set(rec.OID, rec.Pos)
		}
		if r.Blobs.Directory == "" && r.named.Len() > 0 {
			return nil // that there are some is enough
		}
		return r.named.Add(rec, head)
	}
	if r.unverified != nil {
		return r.copyUnverified(ctx, out, onRecord)
	}
	cut := &cutter{out: out, tell: r.Progress, total: r.increments[len(r.increments)-1].End}
	fetch := func(ctx context.Context, inc repository.Increment) func(context.Context, io.Writer) error {
		return inc.Fetch(ctx, r.Source, r.Jobs)
	}
	ahead := repository.FetchAheadOf(r.Source, incs)
	for inc, raw := range streams.Ahead(ctx, slices.Values(incs), ahead, fetch) {
		check := filestorage.NewChecker(r.Source.String(), inc.Start)
		check.StopAfter = r.At.TID
		check.OnRecord = onRecord
		damage := salvage.Continue(check)
		if note := check.OnDamage; ext.Last == r.At.TID && ext.Last != 0 {
			check.OnDamage = func(e *filestorage.CorruptError) error {
				if check.Extent().First == 0 { // the moment ends with the increment before
					return streams.ErrEnough
				}
				return note(e)
			}
		}
		cut.check = check
		err := raw(ctx, cut)
		if errors.Is(err, streams.ErrEnough) {
			break
		}
		if err == nil {
			err = cut.end()
		}
		if out.Err != nil {
			return ext, out.Err
		}
		if err == nil && !check.Stopped() && damage.Err == nil {
			err = r.describes(inc, check)
		}
		if err != nil {
			return ext, r.blame(inc, err)
		}
		if damage.Err != nil && r.header == nil {
			r.header = r.damagedHeader(inc, damage.Err, cmp.Or(damage.Before, ext.Last))
		}
		read := check.Extent()
		ext.End, ext.Transactions = read.End, ext.Transactions+read.Transactions
		if read.Last != 0 {
			ext.Last = read.Last
		}
		if check.Stopped() {
			r.plan.WarnOfLeftOut(check, inc.End)
			break
		}
	}
	r.isCopied = true
	r.named.Judge = nil // the blobs need its memory
	if ctx.Err() == nil && r.At.Exact && ext.Last != r.At.TID {
		return ext, r.plan.NoSuchTransaction()
	}
	if had := r.plan.Replaced(ctx, ext.Last); had != 0 && ctx.Err() == nil {
		return ext, &replacedError{had: had, has: ext.Last}
	}
	return ext, ctx.Err() // what was read ahead needs none
}

// replacedError reports that at the moment, Data.fs had a transaction which the chosen chain lacks: Data.fs was
// replaced before the full of that chain, or went back to an older moment, or a pack has removed it.
type replacedError struct{ had, has filestorage.TID }

func (e *replacedError) Error() string {
	return fmt.Sprintf("Data.fs was replaced: it had transaction %s, and now ends with transaction %s", e.had, e.has)
}

// warn logs that the moment is recovered from the earlier chain.
func (e *replacedError) warn(log *slog.Logger) {
	log.Warn("Data.fs was replaced or packed after that recovery point: it is recovered as it was before",
		"tid", e.had,
		"next", fmt.Sprintf("to leave out the transactions that Data.fs has lost since then, give --at %s", e.has))
}

// describes compares an increment that was read with its entry, by which it was chosen.
func (r *recovery) describes(inc repository.Increment, check *filestorage.Checker) error {
	err := inc.Describes(check)
	if err != nil {
		err = fault.New(fault.Corrupt, "%s", inc.File).Because(err).
			Remedy("%s", fault.FromCopy(r.Source.String()))
	}
	return err
}

// cutter passes on only the bytes of transactions up to the moment.
type cutter struct {
	check *filestorage.Checker
	out   io.Writer
	held  []byte // the start of a transaction's header, whose tid is not known yet
	pos   int64  // of the next byte to pass on
	tell  backend.Progress
	read  int64
	total int64
}

func (c *cutter) Write(p []byte) (int, error) {
	if _, err := c.check.Write(p); err != nil {
		return 0, err
	}
	c.read += int64(len(p))
	c.tell(c.read, c.total)
	return len(p), c.pass(p)
}

// end ends an increment. After damage, the Checker decides on its last bytes only then.
func (c *cutter) end() error {
	if err := c.check.Close(); err != nil || len(c.held) == 0 {
		return err
	}
	return c.pass(nil)
}

// pass passes on what the Checker has accepted of the held bytes and p.
func (c *cutter) pass(p []byte) error {
	known := p
	if len(c.held) > 0 {
		known = append(c.held, p...)
	}
	n := max(0, min(int64(len(known)), c.check.Accepted()-c.pos))
	if _, err := c.out.Write(known[:n]); err != nil {
		return err
	}
	c.pos += n
	c.held = nil
	if !c.check.Stopped() {
		c.held = append(c.held, known[n:]...)
	}
	return nil
}
