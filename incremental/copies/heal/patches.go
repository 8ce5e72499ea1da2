package heal

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"io"
	"os"
	"slices"
	"sync"

	"zodbrepl/filestorage/patch"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/catalog"
	"zodbrepl/incremental/codec"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/streams"
	"zodbrepl/internal/sys/durable"
)

// A whole file may take the place of a patch in any repository. A patch may not take that of a whole file: its base
// may be gone, and repozo may have to read it. So a full backup is healed with the whole file where that can be had.

// ErrOtherBytes is a kind of the error of Rebuild if this release compresses in another way than the master did.
var ErrOtherBytes = errors.New("the whole file cannot be made again")

// errOnlyPatch is a kind of the error for a full backup that the other copy has only as a patch, which is of no use.
var errOnlyPatch = errors.New("the other copy has only the patch")

// Rebuild makes the whole file of a full backup from its patch, as a file without a name in dir. It has the hash that
// the entry records.
func Rebuild(ctx context.Context, src backend.Source, full repository.Increment, dir string) (*os.File, error) {
	d := full.Entry.Data
	format, _ := codec.ByName(d.Codec) // the entry is valid
	other := fault.New(errors.Join(fault.Gap, ErrOtherBytes), "%s is a patch, and this release cannot compress its "+
		"result to the whole file that %s has made", fault.Path(src, d.File), full.Entry.Version)
	if codec.CheckLevel(format, d.Patch.Level) != nil {
		return nil, other
	}
	rebuilding.Lock()
	defer rebuilding.Unlock()
	if err := durable.RequireSpace(dir, d.StoredSize, "the whole file "+d.File); err != nil {
		return nil, err
	}
	f, err := durable.CreateUnnamed(dir)
	if err != nil {
		return nil, err
	}
	out := &streams.Sink{W: f, Sum: sha256.New()}
	raw := format.NewWriter(out, codec.Effort{Level: d.Patch.Level, Jobs: codec.Jobs(0, rebuildJobs)})
	err = cmp.Or(full.Copy(ctx, src, raw, 1), raw.Close())
	if err == nil && history.Hash(out.Sum.Sum(nil)) != d.StoredSHA256 {
		err = other
	}
	if err != nil {
		f.Close()
		return nil, err
	}
	return f, nil
}

// rebuildJobs bounds the memory of compressing beside a stack of patches.
const rebuildJobs = 3

// rebuilding makes that the bound of a process, however many targets wait for a whole file.
var rebuilding sync.Mutex

// replacement opens the file of From. In place of a patch it returns the whole file. Only if that cannot be made, and
// with orPatch, does a repository that has patches and this one's base get the patch.
func (r *Run) replacement(ctx context.Context, name string, orPatch bool) (*os.File, error) {
	f, err := Fetch(ctx, r.From, name, r.Spool)
	if inc, _ := repository.ParseFileName(name); err != nil || inc.Kind != history.Full {
		return f, err
	}
	if _, isPatch := patch.Detect(io.NewSectionReader(f, 0, patch.MaxSize)); !isPatch {
		return f, nil
	}
	whole, err := r.insteadOfPatch(ctx, name, orPatch)
	if whole == nil && err == nil {
		return f, nil
	}
	f.Close()
	return whole, err
}

// insteadOfPatch returns nil and no error if the patch will do.
func (r *Run) insteadOfPatch(ctx context.Context, name string, orPatch bool) (*os.File, error) {
	c, err := catalog.Open(ctx, r.Place)
	if err != nil {
		return nil, err
	}
	incs, cause := c.Past.Increments, errors.New("its entry is missing")
	isIt := func(inc repository.Increment) bool { return inc.File == name && inc.Entry.Data.Patch != nil }
	if i := slices.IndexFunc(incs, isIt); i >= 0 {
		var whole *os.File
		if whole, cause = Rebuild(ctx, r.From, incs[i], cmp.Or(r.Spool, os.TempDir())); !IsLost(cause) {
			return whole, cause
		}
		if orPatch && slices.ContainsFunc(incs, repository.Increment.IsPatch) {
			if _, err := incs[i].CheckBase(ctx, r.Place); !IsLost(err) {
				return nil, err
			}
		}
	}
	return nil, fault.New(errors.Join(fault.Gap, errOnlyPatch), "%s has %s only as a patch: %s", r.From, name,
		fault.Line(cause))
}

// IsContiguous reports whether each increment begins where the one before it ends.
func IsContiguous(chain []repository.Increment) bool {
	for i, inc := range chain[1:] {
		if inc.Start != chain[i].End {
			return false
		}
	}
	return true
}
