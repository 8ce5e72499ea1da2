package legacy

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/hex"
	"errors"
	"log/slog"
	"maps"
	"slices"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/history"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/streams"
	"zodbrepl/internal/sys/crashpoint"
)

// Migrate stores the entries that List has added, and says so. For any other repository it does and costs nothing. It
// takes no lock: hosts that migrate at the same time write the same bytes. A crash leaves, at each point:
//
//	migration begun   the marker, and a status for each answer
//	entry migrated    any of the entries, each with its list of blobs; the manifests stand for the others
func Migrate(ctx context.Context, p backend.Place, log *slog.Logger) error {
	v := viewOf(p)
	if v == nil {
		return nil
	}
	names := slices.SortedFunc(maps.Keys(v.unstored), history.Name.Compare)
	names = slices.DeleteFunc(names, func(n history.Name) bool { return v.unstored[n].err != nil })
	if len(names) == 0 {
		return nil
	}
	if err := v.store(ctx, p, names); err != nil {
		return fault.New(nil, "migrating repository %s from release %s", p, Release).Because(err).
			Keeping("every increment and manifest is unchanged").
			Remedy("%s", cmp.Or(fault.NextStep(err), fault.Text("fix the cause; the next run continues")))
	}
	rest := *v
	rest.unstored, rest.isMarked = maps.Clone(v.unstored), true
	maps.DeleteFunc(rest.unstored, func(_ history.Name, e derived) bool { return e.err == nil })
	views.CompareAndSwap(p.String(), v, &rest)
	level := slog.LevelInfo // a relay does it at each run, as long as its master is of that release
	if names[0] == beginName {
		level = slog.LevelWarn
	}
	log.Log(ctx, level, "migrated the repository from release "+Release, "repository", p, "files", len(names))
	return nil
}

var beginName = history.Name{Epoch: 1}

func (v *view) store(ctx context.Context, p backend.Place, names []history.Name) error {
	if err := backend.ProveExclusive(ctx, p); err != nil {
		return err
	}
	if err := p.Create(ctx, history.Dir+"/"+markerName, nil); err != nil {
		return err
	}
	if err := v.migrateAnswers(ctx, p); err != nil {
		return err
	}
	crashpoint.At(ctx, "migration begun")
	if err := storeEntries(ctx, p, v.unstored, names[1:]); err != nil {
		return err
	}
	return storeEntries(ctx, p, v.unstored, names[:1]) // last, so the run that completes the migration reports it
}

func storeEntries(ctx context.Context, p backend.Place, entries map[history.Name]derived, names []history.Name) error {
	create := func(ctx context.Context, name history.Name) error {
		e := entries[name]
		if e.list != "" {
			if err := storeList(ctx, p, e.list); err != nil {
				return err
			}
		}
		return p.Create(ctx, name.Path(), e.doc)
	}
	for name, err := range streams.Ahead(ctx, slices.Values(names), jobs, create) {
		if errors.Is(err, backend.ErrExists) {
			return fault.New(fault.Busy, "another host has written %s meanwhile", name.Path()).
				Remedy("run the command again")
		}
		if err != nil {
			return err
		}
		crashpoint.At(ctx, "entry migrated")
	}
	return ctx.Err()
}

// storeList stores a list of blobs. One that is there has no entry yet, or the same bytes.
func storeList(ctx context.Context, p backend.Place, file string) error {
	list, err := BlobList(ctx, p, file)
	if err != nil {
		return err
	}
	var id [8]byte
	rand.Read(id[:]) // never fails
	temp := file + "." + hex.EncodeToString(id[:])
	if _, err := p.Put(ctx, temp, list, list.Size(), nil); err != nil {
		return err
	}
	if err = p.Publish(ctx, temp, file); !errors.Is(err, backend.ErrExists) {
		return err
	}
	if err := p.Replace(ctx, temp); err != nil {
		return err
	}
	return p.Rename(ctx, temp, file)
}
