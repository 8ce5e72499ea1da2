package catalog

import (
	"context"
	"fmt"
	"io/fs"
	"slices"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/backend/dirlimit"
	"zodbrepl/incremental/history"
)

// ShortLog returns a bucket whose log is listed without the entries between the beginning of an epoch and a known
// entry of that epoch. The listing still shows where each epoch ends, and its cost does not grow with the history. An
// epoch that does not have its known entry is listed whole. Any other storage is returned as it is.
func ShortLog(src backend.Source, known []history.Name) backend.Source {
	can := backend.AbilitiesOf(src)
	s := shortLog{Source: src, known: map[int]history.Name{}}
	for _, name := range known {
		if name.Number > logOverlap {
			s.known[name.Epoch] = name
			s.newest = max(s.newest, name.Epoch)
		}
	}
	if !can.Has(backend.StoresObjects) || can.Has(backend.IsPast) || s.newest == 0 || s.newest > maxShortEpochs {
		return src
	}
	return s
}

// EndsOf returns the last entry of each epoch of a line.
func EndsOf(l history.Line) (ends []history.Name) {
	for _, turn := range l.Turns {
		ends = append(ends, turn.Fork.Name)
	}
	return append(ends, l.At.Name)
}

// HeadsOf returns the last entry of each epoch that a log had.
func HeadsOf(h history.Hint) (heads []history.Name) {
	for _, e := range h.Epochs {
		heads = append(heads, e.Head.Name)
	}
	return heads
}

const (
	// logOverlap is the number of entries that are listed up to a known one. A reader compares the last two.
	logOverlap = 2
	// maxShortEpochs limits the requests: each epoch takes two.
	maxShortEpochs = 100
)

type shortLog struct {
	backend.Source
	known  map[int]history.Name // by epoch
	newest int                  // of those epochs
}

// List implements backend.Source.
func (s shortLog) List(ctx context.Context, dir string) (all []fs.DirEntry, _ error) {
	if dir != history.Dir {
		return s.Source.List(ctx, dir)
	}
	for epoch := 1; epoch <= s.newest; epoch++ {
		entries, err := s.listEpoch(ctx, epoch)
		if err != nil {
			return nil, err
		}
		all = append(all, entries...)
	}
	if len(all) == 0 {
		return s.Source.List(ctx, dir) // for its error
	}
	return all, nil
}

// listEpoch lists an epoch, and with the newest known one all later ones.
func (s shortLog) listEpoch(ctx context.Context, epoch int) ([]fs.DirEntry, error) {
	whole := dirlimit.Part{Dir: history.Dir, Prefix: fmt.Sprintf("%05d-", epoch)}
	if epoch == s.newest {
		whole.After = whole.Prefix
		whole.Prefix = ""
	}
	known, ok := s.known[epoch]
	if !ok {
		return dirlimit.ListPart(ctx, s.Source, whole)
	}

	end := whole
	end.After = history.Name{Epoch: epoch, Number: known.Number - logOverlap}.String()
	last, err := dirlimit.ListPart(ctx, s.Source, end)
	if err != nil {
		return nil, err
	}
	if !slices.ContainsFunc(last, func(e fs.DirEntry) bool { return e.Name() == known.String() }) {
		return dirlimit.ListPart(ctx, s.Source, whole)
	}
	first, err := dirlimit.ListPart(ctx, s.Source, dirlimit.Part{Dir: history.Dir, Prefix: known.Zero().String()})
	return append(first, last...), err
}
