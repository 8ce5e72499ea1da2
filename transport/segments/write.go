package segments

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"slices"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/journal"
	"zodbrepl/internal/fault"
)

// Append implements backend.Place. It refuses.
func (p *place) Append(_ context.Context, name string, _ int64, _ []byte) error {
	return backend.Require(p, backend.CanAppend, name)
}

// Extend implements backend.Place, for journals. at is 0 or the end of a segment, and content has whole frames. It
// never cuts a journal: the error is backend.ErrExists if other bytes are stored from at on.
func (p *place) Extend(ctx context.Context, name string, at int64, content []byte) error {
	of, ok := entryOf(name)
	if !ok {
		return backend.Require(p, backend.CanAppend, name)
	}
	if err := p.mustReach(ctx, of, at); err != nil {
		return err
	}
	for len(content) > 0 {
		n, err := p.store(ctx, of, at, content)
		if err != nil {
			p.note(of, func(m *memo) { m.isWhole = false }) // the segment may be there
			return err
		}
		p.note(of, func(m *memo) {
			if at == 0 || at != m.end {
				m.written, m.isWhole = nil, at == 0
			}
			m.written, m.end = append(m.written, at), at+n
		})
		at, content = at+n, content[n:]
	}
	return nil
}

// mustReach verifies that readers would find a segment at an offset. Without that, commits that are sent to an emptied
// target would count as delivered.
func (p *place) mustReach(ctx context.Context, of history.Name, at int64) error {
	if at == 0 {
		aside, err := p.isAside(ctx, of)
		if aside {
			return p.taken(of)
		}
		return err
	}
	if m := p.recall(of); m.end == at {
		_, err := p.Place.Facts(ctx, journal.SegmentName(of, m.written[len(m.written)-1]))
		if !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	offsets, err := p.offsets(ctx, of)
	if err != nil {
		return err
	}
	before, _ := slices.BinarySearch(offsets, at)
	if before == 0 {
		return backend.Short(p, journal.Name(of), 0, at)
	}
	s, err := p.fetch(ctx, of, offsets[before-1])
	switch end := offsets[before-1] + s.length; {
	case err != nil:
		return err
	case end < at:
		return backend.Short(p, journal.Name(of), end, at)
	case end > at:
		return p.taken(of)
	}
	return nil
}

// store makes the segment at an offset hold a beginning of content, and returns its length.
func (p *place) store(ctx context.Context, of history.Name, at int64, content []byte) (int64, error) {
	name := journal.SegmentName(of, at)
	n, last := journal.FirstSegment(content, at)
	if n == 0 {
		return 0, fmt.Errorf("%s would end inside a frame: %w", backend.PathOf(p, name), fs.ErrInvalid)
	}
	stored, err := p.encode(content[:n], last)
	if err != nil {
		return 0, err
	}
	if err := p.publish(ctx, name, stored); !errors.Is(err, backend.ErrExists) {
		return int64(n), err
	}
	s, err := p.fetch(ctx, of, at)
	if errors.Is(err, fault.Corrupt) || errors.Is(err, fs.ErrNotExist) || err == nil && !s.begins(content) {
		return 0, p.taken(of) // in some stores, a deleted object keeps its name
	}
	if rest, _ := journal.FirstSegment(content[:min(s.length, int64(n))], at); err == nil && int64(rest) != s.length {
		return 0, p.taken(of) // it was cut
	}
	return s.length, err
}

func (p *place) publish(ctx context.Context, name string, content []byte) error {
	transit := backend.TransitName(name, sha256.Sum256(content), fmt.Sprintf("%016x", rand.Uint64()))
	_, err := p.Put(ctx, transit, bytes.NewReader(content), int64(len(content)), nil)
	if err == nil {
		err = p.Publish(ctx, transit, name)
	}
	isLeft := errors.Is(err, backend.ErrExists) || err != nil && !p.Abilities().Has(backend.StoresObjects)
	if isLeft && !errors.Is(err, fault.Unreachable) {
		_ = p.Place.Remove(ctx, transit) // else it goes with the journal
	}
	return err
}

func (p *place) taken(of history.Name) error {
	return fault.New(backend.ErrExists, "%s was written by an earlier run, and cannot be continued",
		backend.PathOf(p, journal.Name(of))).Keeping("the journal is unchanged").
		Remedy("if backups fail, correct that: the next increment begins a new journal")
}

// Remove implements backend.Place.
func (p *place) Remove(ctx context.Context, names ...string) error {
	others := 0 // the first name that is still to be removed
	for i, name := range names {
		of, ok := entryOf(name)
		if !ok {
			continue
		}
		files, err := p.removable(ctx, of)
		if err != nil {
			return err
		}
		if err := p.Place.Remove(ctx, slices.Concat(names[others:i], files)...); err != nil {
			return err
		}
		others = i + 1
	}
	if others > 0 && others == len(names) {
		return nil
	}
	return p.Place.Remove(ctx, names[others:]...)
}

// removable returns the files of a journal, in the order of their removal.
func (p *place) removable(ctx context.Context, of history.Name) (names []string, err error) {
	if aside, err := p.isAside(ctx, of); aside || err != nil {
		return nil, err
	}
	m, isBucket := p.recall(of), p.Abilities().Has(backend.StoresObjects)
	if p.forget(of); m.isWhole && isBucket {
		for _, at := range slices.Backward(m.written) {
			names = append(names, journal.SegmentName(of, at))
		}
		return names, nil
	}
	files, err := p.files(ctx, of) // with the temporary ones
	for _, f := range slices.Backward(files) {
		names = append(names, journal.Name(of)+"/"+f.Name())
	}
	if !isBucket {
		names = append(names, journal.Name(of))
	}
	return names, err
}
