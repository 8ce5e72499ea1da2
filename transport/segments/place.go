package segments

import (
	"context"
	"errors"
	"io/fs"
	"maps"
	"slices"
	"strings"
	"sync"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/backend/dirlimit"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/journal"
)

// Sealer encrypts the transactions in a segment.
type Sealer interface {
	// CanRecover reports whether Unseal has its key.
	CanRecover() bool
	Seal(plain []byte) ([]byte, error)
	Unseal(sealed []byte) ([]byte, error)
}

// New returns inner with journals in segments. With a sealer, inner must authenticate each file and its name; nil
// stores the plain bytes.
func New(inner backend.Place, sealer Sealer) backend.Place {
	return &place{Place: inner, sealer: sealer, memos: map[history.Name]memo{}}
}

type place struct {
	backend.Place
	sealer Sealer

	mu    sync.Mutex
	memos map[history.Name]memo
}

// memo is what this process knows of a journal. It only saves requests.
type memo struct {
	written []int64 // offsets of the segments that Extend has stored or confirmed
	end     int64   // of the last of them
	isWhole bool    // there are no others
	read    int64   // the end of the last segment that Tail has returned
	isAside bool    // at the last check
}

// maxMemos bounds the journals that are remembered. Only the newest two or three are in use.
const maxMemos = 16

func (p *place) recall(of history.Name) memo {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.memos[of]
}

func (p *place) note(of history.Name, change func(*memo)) {
	p.mu.Lock()
	defer p.mu.Unlock()
	m, known := p.memos[of]
	if !known && len(p.memos) == maxMemos {
		delete(p.memos, slices.MinFunc(slices.Collect(maps.Keys(p.memos)), history.Name.Compare))
	}
	change(&m)
	p.memos[of] = m
}

func (p *place) forget(of history.Name) {
	p.mu.Lock()
	defer p.mu.Unlock()
	delete(p.memos, of)
}

// Below implements backend.Place.
func (p *place) Below() backend.Place { return backend.StorageOf(p.Place) }

// Abilities adds the traits: see [backend.AbilitiesOf].
func (p *place) Abilities() backend.Abilities {
	a := backend.AbilitiesOf(p.Place)&^backend.CanAppend | backend.SegmentsJournals
	if p.isSealed() {
		a |= backend.IsSealed
	}
	return a
}

// entryOf returns the entry of the journal that has a name.
func entryOf(name string) (of history.Name, ok bool) {
	base, ok := strings.CutPrefix(name, journal.Dir+"/")
	if !ok {
		return of, false
	}
	of, err := history.ParseName(base)
	return of, err == nil
}

// List implements backend.Source. A journal is listed as the directory of its segments.
func (p *place) List(ctx context.Context, dir string) ([]fs.DirEntry, error) {
	files, err := p.Place.List(ctx, dir)
	if dir != journal.Dir {
		return files, err
	}
	aside := map[string]bool{}
	for _, f := range files {
		if name, ok := strings.CutSuffix(f.Name(), journal.AsideExt); ok {
			aside[name] = true
		}
	}
	return slices.DeleteFunc(files, func(f fs.DirEntry) bool { return aside[f.Name()] }), err
}

// ListAtLeast implements dirlimit.PartLister.
func (p *place) ListAtLeast(ctx context.Context, part dirlimit.Part) ([]fs.DirEntry, error) {
	if part.Dir == journal.Dir {
		return p.List(ctx, part.Dir)
	}
	return dirlimit.ListAtLeast(ctx, p.Place, part)
}

// files lists the directory of a journal, which may be missing.
func (p *place) files(ctx context.Context, of history.Name) ([]fs.DirEntry, error) {
	files, err := p.Place.List(ctx, journal.Name(of))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	return files, err
}

func (p *place) offsets(ctx context.Context, of history.Name) ([]int64, error) {
	files, err := p.files(ctx, of)
	return journal.Offsets(files), err
}

// isAside reports whether a journal was set aside. It reads the whole mark, so that a forged one is an error.
func (p *place) isAside(ctx context.Context, of history.Name) (bool, error) {
	_, err := backend.ReadSmall(ctx, p.Place, journal.Name(of)+journal.AsideExt, backend.MaxCreate)
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil
	}
	return err == nil, err
}

// Rename implements backend.Place. A journal moves as one directory.
func (p *place) Rename(ctx context.Context, from, to string) error {
	if of, ok := entryOf(from); ok {
		p.forget(of)
	}
	return p.Place.Rename(ctx, from, to)
}
