package catalog

import (
	"context"
	"errors"
	"io"
	"io/fs"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"syscall"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/catalog/readonce"
	"zodbrepl/incremental/finding/extent"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/streams"
)

// Union is a repository whose damaged or missing increments, blob lists and blobs are read from other copies. Its own
// log says which files there are and what their hashes must be, so no copy can add anything to the history. Each file
// is read twice: first to verify it.
type Union struct {
	backend.Place
	log *slog.Logger

	mu     sync.Mutex
	others []backend.Source // that have not timed out
	chosen map[string]backend.Source
	damage map[string]error // of the first file in each copy that has failed its check
}

// NewUnion returns the union of a repository with other copies. log gets a warning for the files that are read there.
func NewUnion(own backend.Place, others []backend.Source, log *slog.Logger) *Union {
	return &Union{Place: own, log: log, others: others, chosen: map[string]backend.Source{},
		damage: map[string]error{}}
}

// namedFiles is how many files of other copies are logged one by one.
const namedFiles = 100

// Choose makes Open read a file from the first copy that passes a check: see [streams.ChooseIntact].
func (u *Union) Choose(ctx context.Context, name string, check func(streams.IntactSource) error) bool {
	u.mu.Lock()
	before, others := u.chosen[name], u.others
	u.mu.Unlock()
	if before != nil && check(before) == nil {
		return true
	}
	damage := check(u.Place)
	if damage == nil || errors.Is(damage, fault.LaterFormat) {
		return damage == nil
	}
	for _, other := range others {
		switch err := check(other); {
		case err == nil:
			u.note(u.Place, name, damage)
			u.mu.Lock()
			defer u.mu.Unlock()
			if u.chosen[name] = other; len(u.chosen) <= namedFiles {
				u.log.Warn("a file is damaged or missing: using another copy", "repository", u.Place, "target", other,
					"err", damage, "next", fault.Stepf("restore the file: %s", fault.Run("repair", "-r", u.Place)))
			}
			return true
		case errors.Is(err, fault.Unreachable) && ctx.Err() == nil:
			u.forget(other, err)
		case errors.Is(err, fault.Corrupt): // it need not have every file
			u.note(other, name, err)
		}
	}
	return false
}

func (u *Union) note(src backend.Source, name string, err error) {
	u.mu.Lock()
	defer u.mu.Unlock()
	if !fault.IsDamage(err) && !errors.Is(err, fs.ErrNotExist) {
		return
	}
	where := src.String()
	files, _ := extent.In(extent.MarkFile(err, name))
	first := u.damage[where]
	if first == nil {
		first = fault.New(fault.Corrupt, "").Because(err).Remedy("%s", fault.FromCopy(where))
		first = backend.Damaged(where, first)
	} else if known, _ := extent.In(first); !known.IsFull() {
		files = files.With(known)
	} else {
		files = known.With(extent.Extent{Unnamed: files.Needs})
	}
	u.damage[where] = extent.Mark(first, files)
}

// Damage returns an error for each copy in which a file was found damaged.
func (u *Union) Damage() []error {
	u.mu.Lock()
	defer u.mu.Unlock()
	return slices.Collect(maps.Values(u.damage))
}

// MayHelp reports whether an error is about a stored file that another copy may have intact.
func MayHelp(err error) bool {
	_, damage := backend.DamageIn(err)
	_, isProblem := errors.AsType[repository.Problem](err)
	return fault.IsDamage(err) && (damage != nil || isProblem || errors.Is(err, syscall.EIO)) &&
		!errors.Is(err, repository.ErrPruned)
}

// forget stops asking a copy: each further file would wait as long.
func (u *Union) forget(other backend.Source, err error) {
	u.mu.Lock()
	defer u.mu.Unlock()
	if i := slices.IndexFunc(u.others, func(o backend.Source) bool { return o.String() == other.String() }); i >= 0 {
		u.others = slices.Concat(u.others[:i], u.others[i+1:])
		u.log.Warn("it is not known whether another copy has the damaged files", "target", other, "err", err)
	}
}

// Open implements backend.Source.
func (u *Union) Open(ctx context.Context, name string) (io.ReadCloser, error) {
	return u.sourceOf(name).Open(ctx, name)
}

// OpenBeginning implements streams.BeginningOpener.
func (u *Union) OpenBeginning(ctx context.Context, name string, bytes int64) (io.ReadCloser, error) {
	return streams.OpenBeginning(ctx, u.sourceOf(name), name, bytes)
}

func (u *Union) sourceOf(name string) backend.Source {
	u.mu.Lock()
	defer u.mu.Unlock()
	if src, ok := u.chosen[name]; ok {
		return src
	}
	return u.Place
}

// Store implements readonce.Keeper. The copies of a command share one.
func (u *Union) Store() *readonce.Store { return readonce.StoreOf(u.Place) }
