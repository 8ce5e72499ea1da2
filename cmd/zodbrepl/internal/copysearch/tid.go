package copysearch

import (
	"context"
	"errors"
	"log/slog"

	"zodbrepl/cmd/zodbrepl/internal/app"
	"zodbrepl/cmd/zodbrepl/internal/site"
	"zodbrepl/filestorage"
	"zodbrepl/filestorage/moment"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/catalog"
)

// withoutTransaction continues a search for a tid that no copy has. A mistyped tid is a time too, so it selects a
// state only if the transaction is known to exist. Otherwise it returns missing, the error of that search.
func (s *search) withoutTransaction(ctx context.Context, v moment.Value, data string, missing error) error {
	at := catalog.MomentOf(v)
	asTime := func() error {
		at.Named = false
		s.warnOfUnknown()
		return s.run(ctx, at, 0)
	}
	if v.IsKnown {
		return asTime()
	}
	if data != "" { // the caller reads it after the backups
		if _, has, _ := FindInData(ctx, data, v.TID); has {
			return asTime()
		}
	}

	if v.Before {
		if previous, has, _ := FindInData(ctx, s.DB.Configured.Data, v.TID); has && previous != 0 {
			return s.run(ctx, catalog.MomentOf(moment.Value{TID: previous}), previous)
		}
		if !errors.Is(missing, catalog.ErrNoSuchTransaction) { // the file with the transaction may be lost
			if _, err := catalog.Locate(ctx, s.own, at); err == nil {
				return asTime()
			}
		}
	}
	if IsOfOtherDatabase(ctx, s.Common, v.TID) {
		return asTime()
	}
	return missing
}

// requiringTransaction makes a reader that may prefer a Data.fs to the copy fail as one that reads the copy: if
// neither has the transaction of the moment.
func requiringTransaction(ctx context.Context, data string,
	do func(backend.Place, catalog.Moment) error) func(backend.Place, catalog.Moment) error {
	return func(source backend.Place, at catalog.Moment) error {
		if data == "" || !at.Exact {
			return do(source, at)
		}
		if _, has, _ := FindInData(ctx, data, at.TID); !has {
			if err := catalog.RequireTransaction(ctx, source, at.TID); isMissing(err) {
				return err
			}
		}
		return do(source, at)
	}
}

// IsOfOtherDatabase reports whether another configured database is known to have a transaction. The databases of a
// site are recovered to the same moment, so for this one the tid is a time.
func IsOfOtherDatabase(ctx context.Context, c *app.Common, tid filestorage.TID) bool {
	if c.File == nil || c.Storage == "" {
		return false
	}
	all, _ := c.File.Databases() // it was read a moment ago
	for _, db := range all {
		if db.Name == c.Storage {
			continue
		}
		for _, where := range append([]site.Address{db.Repository, db.From}, db.Targets...) {
			if where.Name != "" && copyHas(ctx, c, where, tid) {
				return true
			}
		}
		if _, has, _ := FindInData(ctx, db.Data, tid); has {
			return true
		}
	}
	return false
}

func copyHas(ctx context.Context, c *app.Common, where site.Address, tid filestorage.TID) bool {
	place, err := c.Open(where.String(), slog.New(slog.DiscardHandler))
	if err != nil {
		return false
	}
	defer place.Close()
	return catalog.RequireTransaction(ctx, place, tid) == nil
}

// FindInData opens a Data.fs, and looks for a transaction as filestorage.File.FindTID does.
func FindInData(ctx context.Context, data string, tid filestorage.TID) (previous filestorage.TID, has bool, _ error) {
	f, closer, err := filestorage.Open(data)
	if err != nil {
		return 0, false, err
	}
	defer closer.Close()
	return f.FindTID(ctx, tid)
}
