package repository

import (
	"context"
	"errors"
	"io/fs"
	"slices"
	"strings"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/internal/layout"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/streams"
	"zodbrepl/internal/sys/crashpoint"
	"zodbrepl/internal/sys/durable"
)

// QuarantineStale renames the data of the entries behind fork in its epoch to quarantine: they are stale, so they are
// no part of the history, and repozo, which goes by the names of files, must not take them for it. It returns the new
// names. Entries stay. The data of a shipment that died before it created such entries is stale as well.
func QuarantineStale(ctx context.Context, p backend.Place, log *history.Log, fork history.Ref) (renamed []string,
	err error) {
	listing, err := log.Listing(ctx)
	if err != nil {
		return nil, err
	}
	files, err := shippedWithoutEntry(ctx, p, fork)
	if err != nil {
		return nil, err
	}
	for _, name := range listing.Entries {
		if name.Epoch != fork.Epoch || name.Number <= fork.Number {
			continue
		}
		r, err := log.Read(ctx, name)
		if err != nil {
			return nil, err
		}
		if r.Data != nil && !r.Data.Empty() {
			files = append(files, r.Data.File)
		}
	}
	strays, err := straysIn(ctx, p, log)
	if err != nil {
		return nil, err
	}
	return QuarantineFiles(ctx, p, append(files, strays...))
}

// shippedWithoutEntry returns the data files of the entries after fork in its epoch that only have a temporary name.
// A shipment uploads an entry before it renames the data into place. The content is compared, because the next epoch
// may use the same file name.
func shippedWithoutEntry(ctx context.Context, src backend.Source, fork history.Ref) (files []string, err error) {
	listed, err := logPlace{Source: src}.files(ctx, history.Dir)
	if err != nil {
		return nil, err
	}
	for _, f := range listed {
		temporary := f.Name()
		stem, _, _ := strings.Cut(temporary, ".")
		name, err := history.ParseName(stem)
		if err != nil || !strings.HasSuffix(temporary, durable.TempSuffix) || name.Epoch != fork.Epoch ||
			name.Number <= fork.Number {
			continue
		}
		file, err := dataOfTemporary(ctx, src, name, temporary)
		if err != nil {
			return nil, err
		}
		if file != "" {
			files = append(files, file)
		}
	}
	return files, nil
}

// dataOfTemporary returns the data file of an entry with a temporary name, or "" unless both are there and complete.
func dataOfTemporary(ctx context.Context, src backend.Source, name history.Name, temporary string) (string, error) {
	b, err := backend.ReadSmall(ctx, src, history.Dir+"/"+temporary, history.MaxEntry)
	if err != nil {
		return "", unlessUnusable(err)
	}
	e, err := history.Decode(name, b)
	if err != nil || e.Data == nil || e.Data.Empty() {
		return "", nil
	}
	inc, err := IncrementOf(history.Record{Entry: e})
	if err == nil {
		err = inc.VerifyStored(ctx, src)
	}
	if sealed, ok := errors.AsType[*backend.SealedError](err); ok {
		if err = nil; !sealed.Is(e.Data.StoredSHA256) && (inc.patch() == nil || !sealed.Is(inc.patch().StoredSHA256)) {
			return "", nil
		}
	}
	if err != nil {
		return "", unlessUnusable(err)
	}
	return inc.File, nil
}

// unlessUnusable returns nil for the error of a file that is missing or has other content.
func unlessUnusable(err error) error {
	if errors.Is(err, fs.ErrNotExist) || fault.IsUnusable(err) {
		return nil
	}
	return err
}

// Quarantine renames data files to names that nobody reads, and returns those names; "" when there is no such file.
func Quarantine(ctx context.Context, p backend.Place, names ...string) (string, error) {
	renamed, err := QuarantineFiles(ctx, p, names)
	return strings.Join(renamed, ", "), err
}

// QuarantineFiles renames data files to names that nobody reads, and returns those names. At every moment repozo reads
// a state that was backed up: first the lines of the deltas leave their .dat, then the files go, the newest first. A
// crash leaves, at each point:
//
//	dat mended    the files under their names, and the .dat without some of them
//	quarantined   some of the files renamed; the next call renames the others
func QuarantineFiles(ctx context.Context, p backend.Place, files []string) (renamed []string, err error) {
	repo, err := Open(ctx, p)
	if err != nil {
		return nil, err
	}
	files = slices.DeleteFunc(slices.Clone(files), func(f string) bool { return !repo.Has(f) })
	if err := backend.Require(p, backend.CanRename, "quarantine"); err != nil && len(files) > 0 {
		return nil, err
	}
	slices.Sort(files)
	files = slices.Compact(files)
	if err := repo.RemoveDatLines(ctx, p, files); err != nil {
		return nil, err
	}
	for _, file := range slices.Backward(files) {
		names := []string{file}
		inc, _ := ParseFileName(file)
		// One second may have a full of ours and one of repozo's: the .dat is that of the full that it lists.
		lines, _, _ := repo.Dat(ctx, inc.Stamp)
		if inc.Kind == history.Full && (len(lines) == 0 || lines.Lists(file)) {
			names = append(names, string(inc.Stamp)+layout.DatExt)
		}
		for _, name := range names {
			to, err := freeQuarantineName(ctx, p, name, repo.Has)
			if err != nil {
				return renamed, err
			}
			if err := p.Rename(ctx, name, to); errors.Is(err, fs.ErrNotExist) {
				continue
			} else if err != nil {
				return renamed, err
			}
			renamed = append(renamed, to)
			crashpoint.At(ctx, "quarantined")
		}
	}
	return renamed, nil
}

// freeQuarantineName returns a name in quarantine that no file has. A rename replaces a file, so the absence of a name
// from a listing is not enough.
func freeQuarantineName(ctx context.Context, src backend.Source, name string, isListed func(string) bool) (string,
	error) {
	for n := 1; ; n++ {
		to := durable.QuarantineName(name, n)
		if isListed(to) {
			continue
		}
		if err := streams.TryOpen(ctx, src, to); errors.Is(err, fs.ErrNotExist) {
			return to, nil
		} else if err != nil {
			return "", err
		}
	}
}

// confirmedDat returns the lines of a .dat that is to be rewritten. It may be the only record of repozo's increments,
// and has no hash, so two reads must agree. A damaged one has no lines.
func (r *Repository) confirmedDat(ctx context.Context, full Stamp) (Dat, error) {
	r.ForgetDat(full)
	first, _, _ := r.Dat(ctx, full) // without lines after an error
	r.ForgetDat(full)
	lines, _, err := r.Dat(ctx, full)
	if err != nil && !errors.Is(err, fault.Corrupt) {
		return nil, err
	}
	if !slices.Equal(first, lines) {
		return nil, fault.New(fault.Busy, "%s changed while it was read", fault.Path(r.src, DatName(full))).
			Keeping("the file is unchanged").Remedy("run the command again")
	}
	return lines, ctx.Err()
}

// RemoveDatLines removes the lines of deltas from the .dat of their chains, in p, the place of r.
func (r *Repository) RemoveDatLines(ctx context.Context, p backend.Place, files []string) error {
	gone := make(map[string]bool, len(files))
	for _, file := range files {
		gone[file] = true
	}
	done := map[Stamp]bool{"": true}
	for _, file := range files {
		full := r.fullOf(StampOf(file))
		if done[full] {
			continue
		}
		done[full] = true
		lines, err := r.confirmedDat(ctx, full)
		if err != nil {
			return err
		}
		rest := slices.DeleteFunc(slices.Clone(lines), func(l DatLine) bool {
			return l.Start > 0 && gone[l.File]
		})
		if len(rest) == len(lines) {
			continue
		}
		if err := backend.WriteFile(ctx, p, string(full)+layout.DatExt, rest.Bytes()); err != nil {
			return err
		}
		r.ForgetDat(full)
		crashpoint.At(ctx, "dat mended")
	}
	return nil
}
