package finding

import (
	"cmp"
	"context"
	"errors"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"zodbrepl/filestorage"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/internal/layout"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/sys/clock"
	"zodbrepl/internal/sys/crashpoint"
	"zodbrepl/internal/sys/nodename"
)

// dataExt makes the name of the directory of findings from that of a Data.fs.
const dataExt = ".zodbrepl-findings"

// Record is the findings about a Data.fs and a repository, as they were when it was opened, with its own changes
// since. It is for one goroutine.
type Record struct {
	data, repo directory // without a place: there is none
	files      []file
	err        error // of a directory
	master     Master
}

// Open reads the findings about the Data.fs at the path data, and those in a repository. Either may be missing: "" and
// nil. Findings can be added to the repository only if it is a backend.Place.
func Open(ctx context.Context, data string, repo backend.Source) *Record {
	r := &Record{repo: directory{repo, layout.FindingsDir}}
	if data != "" {
		r.data = beside(data)
	}
	dirs := []directory{r.repo}
	// The directory of Data.fs is not opened without need: an account may be able to search it, but not to read it.
	for _, name := range namesOf(data) {
		if _, err := os.Lstat(name + dataExt); !errors.Is(err, fs.ErrNotExist) {
			dirs = slices.Insert(dirs, 0, beside(name))
		}
	}
	for _, d := range dirs {
		if d.place != nil {
			files, err := d.read(ctx)
			r.files, r.err = append(r.files, files...), cmp.Or(r.err, err)
		}
	}
	return r
}

func beside(data string) directory {
	return directory{backend.Dir(filepath.Dir(data)), filepath.Base(data) + dataExt}
}

// namesOf returns the path of a Data.fs, and that of its target if it is a symbolic link: a command may have been
// given either.
func namesOf(data string) []string {
	if data == "" {
		return nil
	}
	if fi, err := os.Lstat(data); err == nil && fi.Mode()&fs.ModeSymlink != 0 {
		if target, err := filepath.EvalSymlinks(data); err == nil {
			return []string{data, target}
		}
	}
	return []string{data}
}

// For makes this the record of one master of the repository: it leaves out the findings about other masters, which
// are then neither returned nor cleared, and marks those that it adds. A Master without an epoch leaves out none.
func (r *Record) For(ctx context.Context, m Master) {
	host, _ := nodename.Get(ctx)
	r.master = m
	r.files = slices.DeleteFunc(slices.Clone(r.files), func(f file) bool { // a copy of the record keeps all
		isThisNode := f.Host == host && f.Data == m.Data && m.Data != ""
		return m.Epoch != 0 && f.Epoch != 0 && f.Epoch != m.Epoch && !isThisNode
	})
}

// Err returns the first reason why All may be incomplete, or nil.
func (r *Record) Err() error {
	err := r.err
	for _, f := range r.files {
		err = cmp.Or(err, f.err)
	}
	return err
}

// All returns the newest finding of each kind and depth, sorted by kind, the deepest first.
func (r *Record) All() (all []Finding) {
	for _, f := range r.files {
		if f.err == nil && !f.mayRun {
			all = append(all, f.Finding)
		}
	}
	slices.SortStableFunc(all, func(a, b Finding) int {
		return cmp.Or(cmp.Compare(a.Kind, b.Kind), cmp.Compare(b.Depth, a.Depth), b.Found.Compare(a.Found))
	})
	all = slices.CompactFunc(all, func(a, b Finding) bool { return a.Kind == b.Kind && a.Depth == b.Depth })
	for i, f := range all {
		if f.Kind == DamagedRepository {
			all[i] = r.mergedDamage(f)
		}
	}
	return all
}

// Get returns the deepest finding of a kind.
func (r *Record) Get(kind Kind) (f Finding, ok bool) {
	for _, f := range r.All() {
		if f.Kind == kind {
			return f, true
		}
	}
	return Finding{}, false
}

// Include makes All return findings that are stored elsewhere, such as those of an earlier release. It stores nothing.
func (r *Record) Include(found ...Finding) {
	for _, f := range found {
		r.files = append(r.files, file{Finding: f})
	}
}

// Add stores a finding in place of the one of the same kind and depth. If that has the same problem, it stays, with
// its time. Add completes its work after a signal too: the finding would be lost.
func (r *Record) Add(ctx context.Context, found Finding) error {
	ctx = context.WithoutCancel(ctx)
	found = found.bounded()
	replaces := func(f file) bool { return f.Kind == found.Kind && f.Depth == found.Depth }
	for _, f := range r.files {
		isSame := f.Problem == found.Problem && f.TID == found.TID && f.extent == found.extent
		if replaces(f) && f.in.place != nil && f.err == nil && isSame {
			return nil
		}
	}
	added, err := r.write(ctx, found.here(ctx))
	if err != nil {
		return err
	}
	crashpoint.At(ctx, "finding added")
	_ = r.remove(ctx, replaces) // All leaves out one that stays, and Clear removes it
	r.files = append(r.files, added)
	return nil
}

// bounded returns the finding with a problem that can be stored.
func (f Finding) bounded() Finding {
	if f.Problem = strings.ToValidUTF8(f.Problem, "\uFFFD"); len(f.Problem) > maxProblem {
		f.Problem = strings.ToValidUTF8(f.Problem[:maxProblem], "") + "..."
	}
	return f
}

// here returns the finding with this host and time.
func (f Finding) here(ctx context.Context) Finding {
	f.Found = clock.Now(ctx).UTC().Truncate(time.Second)
	f.Host, _ = nodename.Get(ctx)
	return f
}

// write stores a finding with its subject. One about Data.fs goes into the repository if that fails. The reverse would
// not do: a later run may examine another repository.
func (r *Record) write(ctx context.Context, found Finding) (file, error) {
	dirs := []directory{r.repo}
	isOfStandby := found.Kind == DamagedBlobs || found.Kind == BlobsLeftOut || found.Kind == AbandonedTransactions ||
		found.Kind == LinkedBlobs
	if found.Kind.IsOfData() || isOfStandby && r.repo.place == nil { // a standby has no repository
		dirs = []directory{r.data, r.repo}
	} else if found.Kind.IsUnfinished() { // its subject says which repository it is about
		dirs = []directory{r.repo, r.data}
	}
	var first error
	for _, d := range dirs {
		if d.place == nil {
			continue
		}
		if d.name == r.repo.name && found.Kind.IsOfNode() {
			found.Master = r.master
		}
		f, err := d.write(ctx, found, found.Kind.ext())
		if err == nil {
			return f, nil
		}
		first = cmp.Or(first, error(fault.New(nil, "cannot write to %s", d).Because(err)))
	}
	return file{}, cmp.Or(first, errors.New("no repository is known"))
}

// Clear removes the findings of a kind, up to a depth, because an examination of that depth has found nothing. That
// also ends the findings about unfinished examinations which looked for this kind.
func (r *Record) Clear(ctx context.Context, kind Kind, depth Depth) error {
	return r.remove(ctx, func(f file) bool { return (f.Kind == kind || sought[f.Kind] == kind) && f.Depth <= depth })
}

// ClearAt removes the finding of one kind and depth, as Add has stored it. Use it in place of Clear after an
// examination that does not cover those of lesser depths.
func (r *Record) ClearAt(ctx context.Context, kind Kind, depth Depth) error {
	return r.remove(ctx, func(f file) bool { return f.Kind == kind && f.Depth == depth })
}

func (r *Record) remove(ctx context.Context, which func(file) bool) (first error) {
	r.files = slices.DeleteFunc(r.files, func(f file) bool {
		if !which(f) {
			return false
		}
		err := f.remove(ctx)
		first = cmp.Or(first, err)
		return err == nil
	})
	return first
}

// Settle records the result of an examination: it adds the problem, or with nil clears the kind. If that fails, it
// logs a warning, and the result of the command stays what it is.
func (r *Record) Settle(ctx context.Context, log *slog.Logger, kind Kind, depth Depth, subject string, problem error) {
	if problem != nil {
		r.Keep(ctx, log, New(kind, depth, subject, problem))
	} else if err := r.Clear(ctx, kind, depth); err != nil {
		log.Warn("cannot clear a finding, so check still reports it", "kind", kind, "err", err)
	}
}

// Keep is Add, and logs a warning if that fails. For a DamagedRepository it keeps the files that are recorded already.
func (r *Record) Keep(ctx context.Context, log *slog.Logger, f Finding) {
	add := r.Add
	if f.Kind == DamagedRepository {
		add = r.addDamage
	}
	if err := add(ctx, f); err != nil {
		log.Warn("cannot record a finding, so check does not report it", "kind", f.Kind, "err", err)
	}
}

// KeepAstray records that a server is astray from the Data.fs at the absolute path data. If the finding of an earlier
// server is still there, a rescue cannot save the commits of both, so the new one is deeper than what a rescue clears.
func (r *Record) KeepAstray(ctx context.Context, log *slog.Logger, data string, server filestorage.Server) {
	depth := Recent
	if f, ok := r.Get(ReplacedUnderServer); ok {
		if depth = f.Depth; filestorage.LastStart(data).Truncate(time.Second).After(f.Found) {
			depth = Broad
		}
	}
	r.Settle(ctx, log, ReplacedUnderServer, depth, data, server.Aftermath(data))
}
