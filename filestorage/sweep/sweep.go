// Package sweep reads many records of a Data.fs in the order of the file, on all cores. Records that are near each
// other share one read.
//
//	for reached, result := range sweep.Run(ctx, file, end, positions, examine) { ... }
//
// It reads only the usual record: a small one with data of its own. It passes on any other without data, also one that
// cannot be read, so that the caller has one way to read those and to report errors. Its memory does not depend on the
// size of a record, and is at most one byte for each position beyond a fixed amount.
package sweep

import (
	"context"
	"iter"
	"runtime"
	"slices"

	"zodbrepl/filestorage"
	"zodbrepl/internal/streams"
)

// MaxData is the size of the largest data that a sweep reads, in bytes. Zope stores files in parts of 64 KiB.
const MaxData = 128 << 10

// Record is a record at one of the positions. It is valid until the next one.
type Record struct {
	filestorage.Record        // without Data, it has only its position
	Key                uint32 // that came with the position
	Data               []byte // nil: the caller must read the record
}

// Positions yields each position with a key of the caller's choice. A sweep iterates over it several times.
type Positions = iter.Seq2[uint32, int64]

// Sizes in bytes.
const (
	spanSize  = 512 << 10 // one goroutine examines the records that begin in a span of the file
	maxGap    = 16 << 10  // between two positions that share a read: copying more costs more than another read
	usualSize = 4 << 10   // what is read of a record whose size is not known
)

// maxWorkers bounds the memory of a sweep.
const maxWorkers = 6

// sortedAtOnce is how many positions are in memory at least. It is a variable for tests.
var sortedAtOnce = 1 << 20

// Run calls examine with the records of each span of the file, in several goroutines. It yields the results in the
// order of the file, each with the last position of its span. No position may be after end. Run ends early if the
// context does.
func Run[T any](ctx context.Context, f *filestorage.File, end int64, positions Positions,
	examine func(records iter.Seq[Record]) T) iter.Seq2[int64, T] {
	var windows streams.Pool[[]byte]
	work := func(_ context.Context, s span) T {
		r := reader{file: f, span: s, window: windows.Get()}
		defer func() { windows.Put(r.window[:0]) }()
		slices.Sort(s.entries)
		return examine(r.records)
	}
	workers := min(2*runtime.GOMAXPROCS(0), maxWorkers)
	return func(yield func(int64, T) bool) {
		for s, result := range streams.Ahead(ctx, spans(positions, end), workers, work) {
			if ctx.Err() != nil || !yield(s.position(len(s.entries)-1), result) {
				return
			}
		}
	}
}

// span has the positions in a part of the file.
type span struct {
	start   int64
	entries []uint64 // each has the distance from start in its high half, and the key in its low half
}

func (s span) position(i int) int64 { return s.start + int64(s.entries[i]>>32) }

// spans iterates over the spans that have positions. It collects the positions of some spans at a time.
func spans(positions Positions, end int64) iter.Seq[span] {
	return func(yield func(span) bool) {
		counts, total := make([]int, end/spanSize+1), 0
		for _, pos := range positions {
			counts[pos/spanSize]++
			total++
		}

		for first, next := 0, 0; first < len(counts); first = next {
			for n := 0; next < len(counts) && n < max(sortedAtOnce, total/20); next++ {
				n += counts[next]
			}
			for _, s := range collect(positions, first, counts[first:next]) {
				if len(s.entries) > 0 && !yield(s) {
					return
				}
			}
		}
	}
}

// collect returns the spans from the one with the number first on. counts has the number of positions in each.
func collect(positions Positions, first int, counts []int) []span {
	some := make([]span, len(counts))
	for i, n := range counts {
		some[i] = span{start: int64(first+i) * spanSize, entries: make([]uint64, 0, n)}
	}
	for key, pos := range positions {
		if i := uint(int(pos/spanSize) - first); i < uint(len(some)) {
			some[i].entries = append(some[i].entries, uint64(pos%spanSize)<<32|uint64(key))
		}
	}
	return some
}

// reader reads the records of a span whose entries are sorted.
type reader struct {
	span
	file   *filestorage.File
	window []byte // bytes of the file
	offset int64  // of the window
}

func (r *reader) records(yield func(Record) bool) {
	for i, entry := range r.entries {
		record := r.read(i)
		record.Pos, record.Key = r.position(i), uint32(entry)
		if !yield(record) {
			return
		}
	}
}

func (r *reader) read(i int) Record {
	header, ok := filestorage.ParseRecord(r.view(i, filestorage.DataHeaderSize), r.position(i))
	if !ok || header.DataLen > MaxData {
		return Record{}
	}
	whole := r.view(i, header.RecordLen())
	if whole == nil {
		return Record{}
	}
	return Record{Record: header, Data: whole[filestorage.DataHeaderSize:]}
}

// view returns the bytes at the position of an entry, nil if they cannot be read. If it reads, it includes the
// records that follow closely.
func (r *reader) view(i int, size int64) []byte {
	from := r.position(i)
	if from+size > r.offset+int64(len(r.window)) {
		to := from + max(size, usualSize)
		for next := i + 1; next < len(r.entries) && r.position(next) < to+maxGap; next++ {
			to = max(to, r.position(next)+usualSize)
		}
		r.window = slices.Grow(r.window[:0], int(to-from))[:to-from]
		n, _ := r.file.ReadAt(r.window, from) // the file may end within the window
		r.window, r.offset = r.window[:n], from
	}

	start := from - r.offset
	if start+size > int64(len(r.window)) {
		return nil
	}
	return r.window[start : start+size : start+size]
}
