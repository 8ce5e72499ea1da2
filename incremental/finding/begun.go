package finding

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"strings"
	"time"

	"zodbrepl/incremental/backend"
	"zodbrepl/internal/sys/clock"
)

const (
	// begunExt is that of a finding which an examination stores where no lock can show that it runs. It has one name
	// for each kind and depth, since an account may be unable to delete: that one empties it.
	begunExt = ".begun"
	// The examination renews it. It counts once it is overdue, which leaves room for the clock of another host.
	renewal = time.Hour
	overdue = 6 * time.Hour
)

// Announce is Begin for any repository that takes files. All hosts see a kill, but only hours later.
func (r *Record) Announce(ctx context.Context, kind Kind, depth Depth, subject string) (end func(), _ error) {
	place, ok := r.repo.place.(backend.Place)
	if !ok || !kind.IsUnfinished() {
		return nil, errors.ErrUnsupported
	}
	f := file{in: r.repo, name: fmt.Sprintf("%s.%d.any%s", kind, depth, begunExt)}
	if r.err != nil || slices.ContainsFunc(r.files, func(o file) bool { return o.name == f.name }) {
		return func() {}, r.err // only a result ends that of another run
	}
	store := func(ctx context.Context) error {
		b, err := New(kind, depth, subject, errKilled).here(ctx).marshal()
		if err != nil {
			return err
		}
		return backend.WriteFile(ctx, place, f.path(), b)
	}
	if err := f.remove(ctx); err != nil { // so an account that could not end it stores none
		return nil, err
	}
	stop := clock.Every(renewal, func() { _ = store(ctx) })
	end = func() {
		stop()
		_ = f.remove(context.WithoutCancel(ctx)) // one that stays is reported
	}
	if err := store(ctx); err != nil {
		end()
		return nil, err
	}
	return end, nil
}

func (f file) isBegun() bool { return strings.HasSuffix(f.name, begunExt) }

// readBegun reads the file of an announced examination, and reports whether that has not ended.
func (f *file) readBegun(ctx context.Context, listed fs.DirEntry) bool {
	// A bucket may list the size of an earlier generation.
	hasSize := !backend.AbilitiesOf(f.in.place).Has(backend.StoresObjects)
	if fi, err := listed.Info(); hasSize && err == nil && fi.Size() == 0 {
		return false
	}
	if f.err = f.read(ctx); f.err != nil {
		b, err := backend.ReadSmall(ctx, f.in.place, f.path(), backend.MaxCreate) // it may just have been emptied
		return err != nil || len(b) > 0
	}
	now := clock.Now(ctx)
	f.mayRun = now.Sub(f.Found).Abs() < overdue
	return true
}
