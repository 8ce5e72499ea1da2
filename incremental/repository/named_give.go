package repository

import (
	"context"
	"slices"
	"time"

	"zodbrepl/filestorage"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/backend/dirlimit"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/internal/layout"
	"zodbrepl/internal/fault"
)

// CheckFreeName returns an error of kind Usage if a name is in force for another transaction than that of tid, which
// is only called if the name is in force. If it is for that transaction, it is returned; otherwise the zero value.
func CheckFreeName(ctx context.Context, src backend.Source, name string, tid func() (filestorage.TID, error)) (
	same NamedMoment, err error) {
	names, err := ReadNames(ctx, src)
	if err != nil {
		return same, err
	}
	for _, m := range FindNames(names, name) {
		want, err := tid()
		if err != nil {
			return NamedMoment{}, err
		}
		if same = m; m.TID != want {
			return NamedMoment{}, fault.New(fault.Usage, "%s has the name %q already, for transaction %s (%s)", src,
				m.Name, m.TID, fault.Time(m.TID.Time())).
				Remedy("choose another name\notherwise drop the old one, so that its recovery point can expire: %s",
					fault.Run("prune", "-r", src, "--drop-name", m.Name))
		}
	}
	return same, nil
}

// GiveName is WriteName unless the name is in force: see CheckFreeName. Of several runs that give one name at once,
// one writes it. It does not need the lock of the repository. A crash leaves the whole name or none.
//
// The name gets the newest chain. If the transaction has that name with another chain, the new name replaces it; a
// crash may leave both.
func GiveName(ctx context.Context, dir backend.Dir, m NamedMoment) (_ NamedMoment, err error) {
	// Another run holds the lock for a few small files.
	lock, err := await(ctx, 20*time.Millisecond, func() (*backend.Lock,
		error) {
		return dir.Lock(ctx, layout.NamesLock)
	})
	if err != nil {
		return NamedMoment{}, err
	}
	defer lock.Close()
	same, err := CheckFreeName(ctx, dir, m.Name, func() (filestorage.TID, error) { return m.TID, nil })
	if err == nil {
		m.Chain, err = newestChain(ctx, dir)
	}
	if err != nil || same.ID != "" && same.Chain == m.Chain {
		return same, err
	}
	if m, err = WriteName(ctx, dir, m); err != nil {
		return NamedMoment{}, err
	}
	if same.ID != "" {
		err = DropName(ctx, dir, same.ID)
	}
	return m, err
}

// newestChain returns the stamp of the last full backup of the log, or "".
func newestChain(ctx context.Context, src backend.Source) (Stamp, error) {
	repo, err := OpenAbridged(ctx, src, dirlimit.Recent)
	if err != nil {
		return "", err
	}
	past, err := repo.Past(ctx)
	if err != nil {
		return "", err
	}
	for _, inc := range slices.Backward(past.Increments) {
		if inc.Kind == history.Full {
			return inc.Stamp, nil
		}
	}
	return "", nil
}
