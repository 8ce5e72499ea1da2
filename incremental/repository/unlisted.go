package repository

import (
	"cmp"
	"context"
	"crypto/md5"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"slices"

	"zodbrepl/filestorage"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/history"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/streams"
)

// AddUnlisted returns the chains together with the increments that no .dat lists: a run of repozo died before it
// listed them, or the .dat is lost or damaged. It reads each of them whole. One that continues no chain, or is
// damaged, is a problem of its chain, or in others when it has no full.
//
// In a repository with a log an increment without an entry may be a stale master's, or a clone's. There it is only in
// left.
func (r *Repository) AddUnlisted(ctx context.Context, chains []Chain) (all []Chain, left []string, others []Problem,
	err error) {
	names := r.Unpublished(ctx, chains)
	if len(names) == 0 || len(r.past.Listing.Entries) > 0 {
		return chains, names, nil, nil
	}
	all = slices.Clone(chains)
	for len(names) > 0 {
		full := r.fullOf(StampOf(names[0]))
		end := 1
		for end < len(names) && r.fullOf(StampOf(names[end])) == full {
			end++
		}
		c, err := r.measured(ctx, full, names[:end])
		if err != nil {
			return nil, nil, nil, err
		}
		all = slices.DeleteFunc(all, func(old Chain) bool { return old.Stamp == full })
		if len(c.Increments) == 0 {
			others = append(others, c.Problems...)
		} else {
			at, _ := slices.BinarySearchFunc(all, full,
				func(c Chain, s Stamp) int { return cmp.Compare(c.Stamp, s) })
			all = slices.Insert(all, at, c)
		}
		names = names[end:]
	}
	return all, nil, others, nil
}

// measured builds a chain from its .dat and from files that it does not list, in the order of their stamps.
func (r *Repository) measured(ctx context.Context, full Stamp, names []string) (Chain, error) {
	lines, _, _ := r.Dat(ctx, full) // without it, the files tell the same
	var damaged []Problem
	for _, name := range names {
		if lines.Lists(name) { // a .dat without its full
			continue
		}
		more, _, err := r.DatWithFile(ctx, lines, name)
		switch {
		case ctx.Err() != nil:
			return Chain{}, ctx.Err()
		case err == nil:
			lines = more
		case !errors.Is(err, errNothingOwn):
			damaged = append(damaged, Problem{name, err})
		}
	}
	c := Chain{Stamp: full}
	c.build(ctx, r, r.listed(lines))
	c.Problems = append(c.Problems, damaged...)
	return c, nil
}

// errNothingOwn means that a chain is whole without an increment: repozo continued from its list, so the increment
// after this one has its transactions too.
var errNothingOwn = errors.New("the increment has no transactions, or another increment has them")

// DatWithFile returns the lines of a .dat with one more, of a file that they lack. It reads the file whole, which must
// fit between its neighbours in the order of the stamps. gap reports whether the lines have a gap there.
func (r *Repository) DatWithFile(ctx context.Context, lines Dat, file string) (more Dat, gap bool, err error) {
	inc, _ := ParseFileName(file)
	at, next := 0, int64(-1) // where its line goes, and where the increment behind it starts
	for at < len(lines) && lines[at].File < file {
		inc.Start = lines[at].End
		at++
	}
	if at < len(lines) {
		next = lines[at].Start
		gap = next > inc.Start
	}
	if next < 0 || gap {
		err = inc.measure(ctx, r.src, r.Jobs)
	}
	switch {
	case err != nil:
		return nil, gap, err
	case inc.End <= inc.Start:
		return nil, gap, inc.CorruptError(r.src.String(), errNothingOwn)
	case gap && inc.End != next:
		return nil, gap, inc.CorruptError(r.src.String(),
			fmt.Errorf("ends at %d, but the next increment starts at %d", inc.End, next))
	}
	return slices.Insert(slices.Clone(lines), at, inc.DatLine()), gap, nil
}

// measure reads an increment that begins at Start, and sets End and MD5. Its data records name their positions, so
// those of another place or another database are refused.
func (i *Increment) measure(ctx context.Context, src backend.Source, jobs int) error {
	if i.Kind == history.Delta && i.Start == 0 {
		return fault.New(fault.Gap, "its full backup is unusable or missing")
	}
	stored, err := i.open(ctx, src)
	if err != nil {
		return err
	}
	defer stored.Close()
	in := &streams.Meter{Ctx: ctx, R: stored}
	raw, err := i.codec.NewReader(in, jobs)
	if err != nil {
		return i.readError(src.String(), in, err)
	}
	defer raw.Close()
	sum, check := md5.New(), filestorage.NewChecker(i.File, i.Start)
	n, err := io.Copy(io.MultiWriter(sum, check), raw)
	i.End, i.MD5 = i.Start+n, hex.EncodeToString(sum.Sum(nil))
	if err == nil && n > 0 {
		err = check.Close()
	}
	if err != nil {
		return i.readError(src.String(), in, err)
	}
	return nil
}
