package heal

import (
	"context"
	"crypto/md5"
	"encoding/hex"
	"errors"
	"io"
	"slices"

	"zodbrepl/filestorage"
	"zodbrepl/filestorage/salvage"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
)

// An entry has no checksum of its own: the next one has its hash. Where there is no next one, a changed digit leaves
// it valid, and only what it describes, another copy or a host's records show that.

// AreTwins reports whether two valid entries differ in a few bytes. Two runs never write such a pair for different
// commits, since their hashes differ: so one is damaged, and neither shows another history.
func AreTwins(a, b history.Record) bool {
	differing := 0
	for i := range min(len(a.Bytes), len(b.Bytes)) {
		if a.Bytes[i] != b.Bytes[i] {
			differing++
		}
	}
	return len(a.Bytes) == len(b.Bytes) && 0 < differing && differing <= 4
}

// Fits returns nil if an entry says of the entries before it and of its files what a copy has. If the key does not
// decrypt the increment, it checks only what File.Check does.
func Fits(ctx context.Context, src backend.Source, e history.Record) error {
	misfit := fault.New(fault.Corrupt, "%s does not fit what it describes in %s", e.Name.Path(), src)
	if e.Number > 0 {
		if before, err := readEntry(ctx, src, e.Previous.Name); err == nil && before.Ref() != *e.Previous {
			return misfit
		}
	}
	inc, err := repository.IncrementOf(e)
	if err != nil { // it describes no files
		return nil
	}
	earlier, err := before(ctx, src, inc)
	if err != nil {
		return err
	}
	if !continues(e.Data, earlier) || len(earlier) > 0 && isPatched(e) != isPatched(*earlier[0].Entry) {
		return misfit
	}
	if err := repository.CheckBlobs(ctx, src, inc); err != nil {
		return err
	}
	if backend.AbilitiesOf(src).Has(backend.IsSealed) {
		if inc.Empty() {
			return nil
		}
		return DataOf(inc).Check(ctx, src)
	}
	sum, end, check := md5.New(), &repository.EndHasher{}, filestorage.NewChecker(inc.File, inc.Start)
	for _, inc := range slices.Backward(earlier) {
		if err := inc.Copy(ctx, src, end, 0); err != nil {
			return err
		}
	}
	if _, err := Examine(ctx, src, inc, check, io.MultiWriter(sum, end), 0); err != nil {
		return err
	}
	hasEnd := int64(len(end.Tail())) == min(inc.End, repository.EndHashSpan)
	if hex.EncodeToString(sum.Sum(nil)) != inc.MD5 || hasEnd && end.EndHash() != e.Data.EndHash {
		return misfit
	}
	return nil
}

// Examine is Increment.Verify, and also checks that the bytes are the transactions that the entry describes. header is
// the first damaged one in bytes that have their hashes: the increment was made of a damaged Data.fs.
func Examine(ctx context.Context, src backend.Source, i repository.Increment, check *filestorage.Checker, w io.Writer,
	jobs int) (header, err error) {
	damage := salvage.Continue(check)
	if err = i.Verify(ctx, src, io.MultiWriter(check, w), jobs); err == nil {
		err = check.Close()
	}
	_, isCorrupt := errors.AsType[*filestorage.CorruptError](err)
	switch {
	case isCorrupt, errors.Is(err, filestorage.ErrNotFileStorage):
	case err != nil:
		return nil, err
	case damage.Err != nil:
		return damage.Err, nil
	default:
		if err = i.Describes(check); err == nil {
			return nil, nil
		}
	}
	return nil, i.CorruptError(src.String(), err)
}

// before returns the increments before a delta, the newest first: one, and all that its end hash covers. It ends where
// the log does not have them.
func before(ctx context.Context, src backend.Source, inc repository.Increment) (all []repository.Increment, _ error) {
	log, end := repository.ReadLog(src), inc.End
	for inc.Kind == history.Delta && (all == nil || end-inc.Start < repository.EndHashSpan) {
		e, ok, err := log.NewestIncrement(ctx, *inc.Entry.Previous)
		if err != nil && !IsLost(err) {
			return nil, err
		} else if !ok {
			break
		}
		inc, _ = repository.IncrementOf(e)
		all = append(all, inc)
	}
	return all, nil
}

// continues reports whether an increment begins where the first of the earlier ones ends, and adds to its sums.
func continues(d *history.Data, earlier []repository.Increment) bool {
	if len(earlier) == 0 {
		return true
	}
	last, want := earlier[0].Entry.Data, *d
	want.Sum(last)
	return d.Start == last.Position && d.Chain == last.Chain && (!d.Empty() || d.LastTID == last.LastTID) &&
		d.ChainStored == want.ChainStored && d.ChainBlobs == want.ChainBlobs
}

func isPatched(e history.Record) bool { return e.Format == history.PatchFormat }
