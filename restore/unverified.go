package restore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"zodbrepl/filestorage"
	"zodbrepl/filestorage/patch"
	"zodbrepl/filestorage/salvage"
	"zodbrepl/incremental/codec"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/streams"
)

// The last resort for a chain that fails verification is what repozo -R does: join the files by their names. The
// result never replaces a file, has a finding before it has its name, and is never reported as a success.

// failedVerification reports whether a recovery into a file has failed with err because of a damaged chain.
func (r *recovery) failedVerification(err error) bool {
	_, isProblem := errors.AsType[repository.Problem](err)
	return fault.IsDamage(err) && (errors.Is(err, fault.Corrupt) || errors.Is(err, fault.Gap) && isProblem) &&
		!r.isCopied && r.Output != "" && !r.DryRun && !r.IfMissing
}

// byName returns the newest full backup that was made up to the moment, and the deltas from there up to the moment.
func (r *recovery) byName(ctx context.Context) []repository.Increment {
	if r.Until == "" && r.At.TID != 0 {
		return r.namedUntil(ctx, repository.StampAt(r.At.TID.Time()))
	}
	return r.namedUntil(ctx, r.Until)
}

func (r *recovery) namedUntil(ctx context.Context, until repository.Stamp) []repository.Increment {
	repo, err := repository.Open(ctx, r.Source)
	if err != nil {
		return nil
	}
	files := repo.Files()
	for i, inc := range slices.Backward(files) {
		if until != "" && inc.Stamp > until {
			files = files[:i]
		} else if inc.Kind == history.Full {
			return files[i:]
		}
	}
	return nil
}

// rescue writes the output without verification if the options allow that, and otherwise adds that step to the damage.
func (r *recovery) rescue(ctx context.Context, damage error) error {
	files := r.byName(ctx)
	if len(files) == 0 {
		return damage
	}
	if vacant, _ := isVacant(r.Output); !vacant || !r.Unverified {
		const last = "as a last resort, to get the stored bytes with their damage, give the command recover a new " +
			"path and --unverified"
		if fault.Next(damage) == "" {
			return fault.New(nil, "").Because(damage).Remedy(last)
		}
		return fault.New(nil, "").Because(damage).Remedy("%s\n"+last, fault.NextStep(damage))
	}
	r.unverified = fault.New(fault.Corrupt, "%s is an unverified copy of the chain %s", r.Output, files[0].Stamp).
		Because(damage).
		Remedy("its content may be wrong or incomplete; examine it before a server uses it: %s",
			fault.Run("check-fs", "-f", r.Output, "--objects"))
	if r.increments = files; len(r.chain) == 0 || r.chain[0].File != files[0].File {
		r.chain = files // otherwise its lists verify the blobs
	}
	r.res.Output, r.res.Chain, r.res.Increments = r.Output, files[0].Stamp, nil
	r.lease = repository.NewLease(ctx, r.Source, files...)
	defer r.lease.Release()
	if err := r.file(ctx); err != nil {
		return err
	}
	used := r.res.Increments
	return fault.New(nil, "").Because(r.unverified).
		Keeping("the output was written from %d of %s, up to the backup %s, which may be incomplete",
			len(used), fault.Count(len(files), "file"), used[len(used)-1])
}

// copyUnverified is copyTo without hashes and positions. It ends where a file cannot be decoded: the position of the
// later bytes is not known.
func (r *recovery) copyUnverified(ctx context.Context, out *streams.Sink,
	onRecord func(filestorage.Record, []byte) error) (filestorage.Extent, error) {
	scan := afterMagic{check: filestorage.NewChecker(r.Output, filestorage.MagicSize)}
	scan.check.OnRecord = onRecord
	salvage.Continue(scan.check)
	for _, inc := range r.increments {
		undecoded, err := r.decode(ctx, inc, io.MultiWriter(out, &scan), 0)
		if err != nil {
			return filestorage.Extent{}, r.blame(inc, err)
		}
		if r.res.Increments = append(r.res.Increments, inc.Stamp); undecoded != nil {
			r.Log.Warn("the output ends in an increment that cannot be decoded", "increment", inc.File,
				"err", undecoded)
			break
		}
	}
	if scan.size <= filestorage.MagicSize {
		return filestorage.Extent{}, fault.New(fault.Corrupt, "no transaction of %s can be decoded",
			r.increments[0].File).Keeping("nothing was written").
			Remedy("for the earlier chains: %s", fault.Run("list", "-r", r.Source))
	}
	err := scan.check.Close()
	return scan.check.Extent(), err
}

// decode writes the content of a file to w. undecoded is a fault of its format, and err one of reading or writing.
// depth is the number of patches that w applies.
func (r *recovery) decode(ctx context.Context, inc repository.Increment, w io.Writer, depth int) (undecoded,
	err error) {
	format, err := codec.ByName(inc.Codec())
	if err != nil {
		return nil, err
	}
	stored, err := r.Source.Open(ctx, inc.File)
	if err != nil {
		return nil, err
	}
	defer stored.Close()
	in, out := &streams.Meter{Ctx: ctx, R: stored}, &streams.Sink{W: w}
	content, isPatch := patch.Detect(in)
	var raw codec.Reader
	if isPatch && inc.Kind == history.Full {
		undecoded, err = r.decodePatch(ctx, inc, content, out, depth+1)
	} else if raw, undecoded = format.NewReader(content, 1); undecoded == nil {
		_, undecoded = io.Copy(out, raw)
		raw.Close()
	}
	if errors.Is(in.Err, fault.Corrupt) { // it cannot be decrypted
		return in.Err, out.Err
	}
	return undecoded, cmp.Or(in.Err, out.Err, err, ctx.Err())
}

var errOfBase = errors.New("its base")

// decodePatch is decode for a patch. Its base is the chain before it by the names.
func (r *recovery) decodePatch(ctx context.Context, full repository.Increment, content io.Reader, w io.Writer,
	depth int) (undecoded, err error) {
	into, undecoded := patch.NewStack(w, content)
	if undecoded != nil || depth > patch.MaxDepth {
		return cmp.Or(undecoded, patch.ErrMisfit), nil
	}
	defer into.Flush() // decode has the errors of w
	for _, inc := range r.namedUntil(ctx, repository.StampAt(full.Stamp.Time().Add(-time.Second))) {
		if undecoded, err = r.decode(ctx, inc, into, depth); errors.Is(err, patch.ErrMisfit) {
			return err, nil
		} else if undecoded != nil && !errors.Is(undecoded, errOfBase) {
			return fmt.Errorf("%w %s: %w", errOfBase, inc.File, undecoded), err
		} else if undecoded != nil || err != nil {
			return undecoded, err
		}
	}
	return into.Next(), nil
}

// afterMagic gives a Checker the bytes after the magic, which may be damaged too.
type afterMagic struct {
	check *filestorage.Checker
	size  int64
}

func (a *afterMagic) Write(p []byte) (int, error) {
	_, err := a.check.Write(p[min(int64(len(p)), max(0, filestorage.MagicSize-a.size)):])
	a.size += int64(len(p))
	return len(p), err
}
