package graph_test

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/filestorage"
	"zodbrepl/fixtures"
	"zodbrepl/internal/testing/testkit"
	"zodbrepl/restore/browse/graph"
	"zodbrepl/restore/browse/graph/graphtest"
)

type countingReader struct {
	*bytes.Reader
	reads atomic.Int64
}

func (r *countingReader) Size() (int64, error) { return r.Reader.Size(), nil }

func (r *countingReader) ReadAt(p []byte, off int64) (int, error) {
	r.reads.Add(1)
	return r.Reader.ReadAt(p, off)
}

const items, objects = 400, 3000

// randomView has a root with items, of which some are large or belong elsewhere, and random references to parts.
func randomView(t *testing.T) (graph.View, *countingReader) {
	random := rand.New(rand.NewPCG(testkit.Seed(t), 0))
	anyPart := func() filestorage.OID { return filestorage.OID(items + 1 + random.IntN(objects-items)) }
	var entries []any
	var records []fixtures.Record
	for id := filestorage.OID(1); id <= objects; id++ {
		state := []any{"_a", anyPart(), "_b", anyPart()}
		if id <= items {
			entries, state = append(entries, int(id), id), append(state, "child", anyPart())
		}
		if id%300 == 0 {
			state = append(state, "text", strings.Repeat("x", 200<<10))
		}
		if id%30 == 0 {
			state = append(state, "__parent__", filestorage.OID(1))
		}
		records = append(records, graphtest.Item(id, state...))
	}

	path := filepath.Join(t.TempDir(), "Data.fs")
	g, err := fixtures.Create(path, fixtures.Options{NoSync: true})
	require.NoError(t, err)
	defer g.Close()
	_, err = g.Commit("", "", append(records, graphtest.Mapping(0, entries...))...)
	require.NoError(t, err)

	all, err := os.ReadFile(path)
	require.NoError(t, err)
	r := &countingReader{Reader: bytes.NewReader(all)}
	f, err := filestorage.NewFile(r, path)
	require.NoError(t, err)
	var index filestorage.Index
	require.NoError(t, f.ExtendIndex(t.Context(), &index, filestorage.MagicSize, g.Size()))
	return graph.NewView(f, &index, g.Size()), r
}

func TestAMapIsTheSameHoweverItsRecordsAreRead(t *testing.T) {
	v, _ := randomView(t)
	shape := func() string {
		m, err := v.Map(t.Context(), graph.MapOptions{})
		require.NoError(t, err)
		require.False(t, m.HasUnread)
		require.Greater(t, len(m.Order), objects/2)
		return fmt.Sprint(m.Order, m.From, m.Roles)
	}
	want := shape()

	defer func(was int64) { *graph.LinkReserve = was }(*graph.LinkReserve)
	*graph.LinkReserve = -5 * objects
	require.Equal(t, want, shape(), "most links find no room")

	v.Scan = filestorage.NewPart(&countingReader{Reader: bytes.NewReader(nil)}, "empty", filestorage.MagicSize)
	require.Equal(t, want, shape(), "each record is loaded by itself")
}

func TestAMapMakesNoReadForEachObject(t *testing.T) {
	v, r := randomView(t)
	r.reads.Store(0)
	_, err := v.Map(t.Context(), graph.MapOptions{NoItems: true})
	require.NoError(t, err)
	require.Less(t, r.reads.Load(), int64(objects/30))
}
