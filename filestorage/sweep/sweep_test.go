package sweep

import (
	"bytes"
	"errors"
	"iter"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/filestorage"
	"zodbrepl/fixtures"
)

// countingReader counts reads and their bytes, and fails those that reach a position.
type countingReader struct {
	*bytes.Reader
	reads, bytes atomic.Int64
	broken       int64
}

func (r *countingReader) Size() (int64, error) { return r.Reader.Size(), nil }

func (r *countingReader) ReadAt(p []byte, off int64) (int, error) {
	r.reads.Add(1)
	r.bytes.Add(int64(len(p)))
	if off <= r.broken && r.broken < off+int64(len(p)) {
		n, _ := r.Reader.ReadAt(p[:r.broken-off], off)
		return n, errors.New("a bad sector")
	}
	return r.Reader.ReadAt(p, off)
}

type database struct {
	*countingReader
	file      *filestorage.File
	positions []int64 // by oid
}

func content(oid, size int) []byte { return bytes.Repeat([]byte{byte(oid)}, size) }

// newDatabase has an object for each size, in a random order. One of size 0 is deleted.
func newDatabase(t *testing.T, sizes []int) *database {
	path := filepath.Join(t.TempDir(), "Data.fs")
	g, err := fixtures.Create(path, fixtures.Options{NoSync: true})
	require.NoError(t, err)
	defer g.Close()
	for oids := range slices.Chunk(rand.New(rand.NewPCG(1, 2)).Perm(len(sizes)), 50) {
		var records []fixtures.Record
		for _, oid := range oids {
			data := content(oid, max(sizes[oid], 1))
			records = append(records, fixtures.Record{OID: filestorage.OID(oid), Data: data})
		}
		_, err := g.Commit("", "", records...)
		require.NoError(t, err)
	}
	txn := g.Begin("", "", nil)
	for oid, size := range sizes {
		if size == 0 {
			txn.Delete(filestorage.OID(oid))
		}
	}
	require.NoError(t, txn.Vote())
	_, err = txn.Finish()
	require.NoError(t, err)

	all, err := os.ReadFile(path)
	require.NoError(t, err)
	d := &database{countingReader: &countingReader{Reader: bytes.NewReader(all), broken: -1}}
	d.file, err = filestorage.NewFile(d.countingReader, path)
	require.NoError(t, err)
	var index filestorage.Index
	require.NoError(t, d.file.ExtendIndex(t.Context(), &index, filestorage.MagicSize, g.Size()))
	for _, pos := range index.All() {
		d.positions = append(d.positions, pos)
	}
	d.reads.Store(0)
	d.bytes.Store(0)
	return d
}

// sweep returns the records of every nth object.
func (d *database) sweep(t *testing.T, n int) (all []Record) {
	positions := func(yield func(uint32, int64) bool) {
		for oid := 0; oid < len(d.positions) && yield(uint32(oid), d.positions[oid]); oid += n {
		}
	}
	keep := func(records iter.Seq[Record]) (kept []Record) {
		for r := range records {
			r.Data = bytes.Clone(r.Data)
			kept = append(kept, r)
		}
		return kept
	}
	for reached, some := range Run(t.Context(), d.file, d.Reader.Size(), positions, keep) {
		require.Equal(t, some[len(some)-1].Pos, reached)
		all = append(all, some...)
	}
	return all
}

func TestEachRecordComesOnceInTheOrderOfTheFile(t *testing.T) {
	defer func(n int) { sortedAtOnce = n }(sortedAtOnce)
	sortedAtOnce = 300
	sizes := slices.Repeat([]int{400}, 3000)
	copy(sizes[100:], []int{0, 1, usualSize, 3 * maxGap, MaxData, MaxData + 1, 2 * spanSize})

	d := newDatabase(t, sizes)
	all := d.sweep(t, 1)
	require.Len(t, all, len(sizes))
	for i, r := range all {
		require.Equal(t, d.positions[r.Key], r.Pos)
		require.True(t, i == 0 || all[i-1].Pos < r.Pos)
		if size := sizes[r.Key]; size == 0 || size > MaxData {
			require.Nil(t, r.Data, "%d bytes", size)
		} else {
			require.Equal(t, content(int(r.Key), size), r.Data)
			require.EqualValues(t, r.Key, r.OID)
		}
	}
}

func TestNeighboursShareAReadAndGapsAreNotRead(t *testing.T) {
	d := newDatabase(t, slices.Repeat([]int{400}, 5000))
	d.sweep(t, 1)
	require.LessOrEqual(t, d.reads.Load(), d.Reader.Size()/spanSize+4)

	d.bytes.Store(0)
	d.sweep(t, 500)
	require.Less(t, d.bytes.Load(), d.Reader.Size()/10)
}

func TestARecordThatCannotBeReadIsLeftToTheCaller(t *testing.T) {
	d := newDatabase(t, slices.Repeat([]int{400}, 200))
	d.broken = d.positions[7] + 100
	d.positions[8]++ // as in a damaged index

	var left []uint32
	for _, r := range d.sweep(t, 1) {
		if r.Data == nil {
			left = append(left, r.Key)
		}
	}
	require.ElementsMatch(t, []uint32{7, 8}, left)
}
