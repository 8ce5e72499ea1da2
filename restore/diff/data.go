package diff

import (
	"cmp"
	"context"
	"errors"
	"hash/crc32"
	"io"
	"slices"

	"zodbrepl/filestorage"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/repository"
	"zodbrepl/incremental/scrub"
	"zodbrepl/internal/streams"
)

// samePrefix reports whether two sides have the same bytes of transactions before a common position, as far as both
// have them. It may report false for two repositories that have.
func samePrefix(ctx context.Context, a, b *Side, end int64) (bool, error) {
	if a.repo != nil {
		a, b = b, a
	}
	switch {
	case a.repo != nil: // the same hashes of the same increments
		isAfter := func(inc repository.Increment) bool { return inc.End > end || inc.Empty() }
		return slices.EqualFunc(slices.DeleteFunc(slices.Clone(a.chain.Increments), isAfter),
			slices.DeleteFunc(slices.Clone(b.chain.Increments), isAfter), func(x, y repository.Increment) bool {
				return x.Start == y.Start && x.End == y.End && x.MD5 == y.MD5
			}), nil
	case b.repo != nil && a.kept != nil:
		return end <= a.file.First(), nil
	case b.repo != nil:
		report, err := scrub.Compare(ctx, scrub.Options{Data: a.file, Name: a.name, End: end,
			Chain: b.chain.Increments, Sources: []backend.Source{b.repo.Source()}, OnlyChain: true})
		if errors.Is(err, scrub.ErrOther) {
			return false, nil
		}
		return err == nil && !report.IsDamaged(), err
	}
	start := max(a.file.First(), b.file.First())
	same := &streams.Comparer{With: b.file, Pos: start, End: end}
	err := same.Compare(&streams.Meter{Ctx: ctx, R: a.file.Section(start, end)})
	return same.Pos == end, err
}

// The checksum of a record's data is two CRCs, which the processor computes: damage is no attack.
var castagnoli = crc32.MakeTable(crc32.Castagnoli)

type checksum uint64

func (c *checksum) Write(p []byte) (int, error) {
	*c = checksum(crc32.Update(uint32(*c>>32), castagnoli, p))<<32 |
		checksum(crc32.Update(uint32(*c), crc32.IEEETable, p))
	return len(p), nil
}

// sumData adds a piece of the data of the last record of a stored transaction.
func (x *transaction) sumData(piece []byte) error {
	x.data = append(x.data, make([]checksum, len(x.records)-len(x.data))...)
	_, err := x.data[len(x.data)-1].Write(piece)
	return err
}

// dataOf returns the checksum of the data of a record.
func (x transaction) dataOf(i int, buf []byte) (sum checksum, err error) {
	if x.file == nil {
		return x.data[i], nil
	}
	_, err = io.CopyBuffer(&sum, x.file.Data(x.records[i]), buf)
	return sum, err
}

var dataBuffers = streams.Pool[[]byte]{Make: func() []byte { return make([]byte, 256<<10) }}

// sameData reports whether two forms of a transaction have the same data for each object of which both have data.
func sameData(x, y transaction) (bool, error) {
	buf := dataBuffers.Get()
	defer dataBuffers.Put(buf)
	others := y.lastRecords()
	for oid, i := range x.lastRecords() {
		k, ok := others[oid]
		if !ok || x.records[i].DataLen == 0 || y.records[k].DataLen == 0 {
			continue
		}
		one, err := x.dataOf(i, buf)
		other, oerr := y.dataOf(k, buf)
		if err = cmp.Or(err, oerr); err != nil || one != other {
			return false, err
		}
	}
	return true, nil
}

// lastRecords returns the index of the record that counts for each object.
func (x transaction) lastRecords() map[filestorage.OID]int {
	last := make(map[filestorage.OID]int, len(x.records))
	for i, r := range x.records {
		last[r.OID] = i
	}
	return last
}
