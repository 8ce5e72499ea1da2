package segments

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"io"
	"io/fs"
	"path"
	"slices"
	"strings"
	"sync"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/journal"
	"zodbrepl/internal/streams"
	"zodbrepl/internal/sys/durable"
)

// atOnce is how many segments a reader fetches at once, if they are small.
const atOnce = 16

// Open implements backend.Source. It fetches the first segment of a journal, and the others when they are read. The
// name of a segment opens its bytes of the journal.
func (p *place) Open(ctx context.Context, name string) (io.ReadCloser, error) {
	if of, ok := entryOf(name); ok {
		b, err := p.first(ctx, of)
		if err != nil {
			return nil, err
		}
		return io.NopCloser(&reader{ctx: ctx, place: p, of: of, unread: b, end: int64(len(b))}), nil
	}
	if stem, n := durable.CutQuarantine(name); n == 1 {
		if of, ok := entryOf(stem); ok {
			return p.openAside(ctx, of)
		}
	}
	of, inJournal := entryOf(path.Dir(name))
	if at, ok := journal.ParseOffset(path.Base(name)); ok && inJournal {
		b, err := p.read(ctx, of, at)
		if err != nil {
			return nil, err
		}
		return io.NopCloser(bytes.NewReader(b)), nil
	}
	return p.Place.Open(ctx, name)
}

// openAside opens a journal that was set aside.
func (p *place) openAside(ctx context.Context, of history.Name) (io.ReadCloser, error) {
	if aside, err := p.isAside(ctx, of); !aside {
		return nil, cmp.Or(err, p.notExist(of))
	}
	b, err := p.read(ctx, of, 0)
	if errors.Is(err, backend.ErrSealed) {
		err = p.sealedError(ctx, of)
	}
	if err != nil {
		return nil, err
	}
	return io.NopCloser(&reader{ctx: ctx, place: p, of: of, unread: b, end: int64(len(b))}), nil
}

// OpenBeginning implements streams.BeginningOpener. A segment is verified as a whole.
func (p *place) OpenBeginning(ctx context.Context, name string, n int64) (io.ReadCloser, error) {
	if strings.HasPrefix(name, journal.Dir+"/") {
		return p.Open(ctx, name)
	}
	return streams.OpenBeginning(ctx, p.Place, name, n)
}

// first returns the first segment of a journal, or why the journal cannot be read. Its absence takes one request.
func (p *place) first(ctx context.Context, of history.Name) ([]byte, error) {
	if p.recall(of).isAside {
		if err := p.refuseAside(ctx, of); err != nil {
			return nil, err
		}
	}
	b, err := p.read(ctx, of, 0)
	if err != nil && !errors.Is(err, backend.ErrSealed) {
		return nil, err
	}
	if err := p.refuseAside(ctx, of); err != nil {
		return nil, err
	}
	if err != nil {
		return nil, p.sealedError(ctx, of)
	}
	return b, nil
}

func (p *place) refuseAside(ctx context.Context, of history.Name) error {
	aside, err := p.isAside(ctx, of)
	if p.note(of, func(m *memo) { m.isAside = aside }); aside {
		return p.notExist(of)
	}
	return err
}

func (p *place) notExist(of history.Name) error {
	return backend.NotExist(p, "open", journal.Name(of))
}

// sealedError returns the error of reading the last segment with writer.key, which has the last transaction.
func (p *place) sealedError(ctx context.Context, of history.Name) error {
	offsets, err := p.offsets(ctx, of)
	if err != nil {
		return err
	}
	for _, at := range slices.Backward(offsets) { // a removal may be under way
		if _, err := p.read(ctx, of, at); !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	return p.notExist(of)
}

// reader reads a journal up to the last segment of one listing.
type reader struct {
	ctx   context.Context
	place *place
	of    history.Name

	unread   []byte
	end      int64   // the offset after unread
	offsets  []int64 // of the listed segments that are still to be fetched
	isListed bool
	err      error // follows unread
}

func (r *reader) Read(b []byte) (int, error) {
	for len(r.unread) == 0 {
		if r.err != nil {
			return 0, r.err
		}
		r.err = r.fill()
	}
	n := copy(b, r.unread)
	r.unread = r.unread[n:]
	return n, nil
}

// fill fetches the next segments.
func (r *reader) fill() (err error) {
	if !r.isListed {
		if r.offsets, err = r.place.offsets(r.ctx, r.of); err != nil {
			return err
		}
		r.isListed = true
	}
	done, _ := slices.BinarySearch(r.offsets, r.end)
	if r.offsets = r.offsets[done:]; len(r.offsets) == 0 {
		return io.EOF
	}
	batch := []int64{r.end} // also if it is not listed: a listing may skip a file that is created meanwhile
	for _, at := range r.offsets[:min(len(r.offsets), atOnce)] {
		if at > r.end && at-r.end <= journal.MaxSegment {
			batch = append(batch, at)
		}
	}
	contents, errs := make([][]byte, len(batch)), make([]error, len(batch))
	var all sync.WaitGroup
	for i, at := range batch {
		all.Go(func() { contents[i], errs[i] = r.place.read(r.ctx, r.of, at) })
	}
	all.Wait()
	for i, at := range batch {
		switch {
		case at != r.end:
		case errors.Is(errs[i], fs.ErrNotExist):
			return r.missing()
		case errs[i] != nil:
			return errs[i]
		default:
			r.unread, r.end = append(r.unread, contents[i]...), r.end+int64(len(contents[i]))
		}
	}
	return nil
}

// missing returns the error for a segment that is not there. Without later ones, the journal is being removed.
func (r *reader) missing() error {
	offsets, err := r.place.offsets(r.ctx, r.of)
	switch {
	case err != nil:
		return err
	case len(offsets) > 0 && slices.Max(offsets) >= r.end:
		return r.place.damaged(journal.SegmentName(r.of, r.end), "is missing")
	}
	return r.place.notExist(r.of)
}

// Tail implements backend.Place. Where the last call has ended, it takes one request to find nothing new. That does
// not show whether the journal was removed since: the caller has to look for the next entry of the log, too.
func (p *place) Tail(ctx context.Context, name string, at int64) (b []byte, err error) {
	of, ok := entryOf(name)
	switch {
	case !ok:
		return p.Place.Tail(ctx, name, at)
	case at == 0 || p.isSealed():
		b, err = p.first(ctx, of)
	case at != p.recall(of).read:
		b, err = p.restOfSegment(ctx, of, at)
	}
	if err != nil {
		return nil, err
	}
	for len(b)+journal.MaxSegment <= backend.MaxTail {
		more, err := p.read(ctx, of, at+int64(len(b)))
		if err != nil && len(b) == 0 && !errors.Is(err, fs.ErrNotExist) {
			return nil, err
		}
		if err != nil { // the next call begins with this segment
			break
		}
		b = append(b, more...)
	}
	p.note(of, func(m *memo) { m.read = at + int64(len(b)) })
	return b, nil
}

// restOfSegment returns the bytes from any offset to the end of a segment.
func (p *place) restOfSegment(ctx context.Context, of history.Name, at int64) ([]byte, error) {
	if err := p.refuseAside(ctx, of); err != nil {
		return nil, err
	}
	offsets, err := p.offsets(ctx, of)
	if err != nil {
		return nil, err
	}
	later, _ := slices.BinarySearch(offsets, at+1)
	if later == 0 {
		return nil, p.notExist(of)
	}
	start := offsets[later-1]
	b, err := p.read(ctx, of, start)
	switch end := start + int64(len(b)); {
	case err != nil:
		return nil, err
	case end <= at && later < len(offsets):
		return nil, p.damaged(journal.SegmentName(of, end), "is missing")
	case end < at:
		return nil, backend.Short(p, journal.Name(of), end, at)
	}
	return b[at-start:], nil
}
