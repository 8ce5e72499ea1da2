package blob

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"io"
	"iter"
	"os/exec"
	"runtime"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/filestorage"
	"zodbrepl/internal/testing/testkit"
)

// some returns blobs with the oids, all of one transaction.
func some(oids ...int) (blobs []Blob) {
	for _, oid := range oids {
		b := Blob{ID: ID{filestorage.OID(oid), 7}, Size: int64(oid)}
		b.SHA256 = sha256.Sum256([]byte{byte(oid)})
		blobs = append(blobs, b)
	}
	return blobs
}

func collect(list iter.Seq2[Blob, error]) (blobs []Blob, err error) {
	for b, err := range list {
		if err != nil {
			return blobs, err
		}
		blobs = append(blobs, b)
	}
	return blobs, nil
}

func written(t *testing.T, blobs ...Blob) []byte {
	t.Helper()
	var out bytes.Buffer
	w := NewWriter(&out)
	for _, b := range blobs {
		require.NoError(t, w.Write(b))
	}
	require.NoError(t, w.Close())
	require.EqualValues(t, len(blobs), w.Count)
	return out.Bytes()
}

func TestAListIsTextForEveryGzip(t *testing.T) {
	blobs := append(some(1, 258), Blob{ID: ID{259, 1}, State: Packed}, Blob{ID: ID{259, 2}, State: Missing},
		Blob{ID: ID{259, 3}, State: Elsewhere})
	list := written(t, blobs...)
	cmd := exec.Command("gzip", "-dc")
	cmd.Stdin = bytes.NewReader(list)
	text, err := cmd.Output()
	require.NoError(t, err)
	require.Equal(t, `
0000000000000001 0000000000000007 1 4bf5122f344554c53bde2ebb8cd2b7e3d1600ad631c385a5d7cce23c7785459a
0000000000000102 0000000000000007 258 dbc1b4c900ffe48d575b5da5c638040125f65db0fe3e24494b76ea986457d986
0000000000000103 0000000000000001 packed
0000000000000103 0000000000000002 missing
0000000000000103 0000000000000003 elsewhere
`, "\n"+string(text))
	got, err := collect(Read(bytes.NewReader(list)))
	require.NoError(t, err)
	require.Equal(t, blobs, got)
	got, err = collect(Read(bytes.NewReader(nil)))
	require.NoError(t, err)
	require.Empty(t, got)
}

func TestAListThatWasCutIsGoodUpToItsLastMember(t *testing.T) {
	var out bytes.Buffer
	w := NewWriter(&out)
	require.NoError(t, w.Write(some(1)[0]))
	require.NoError(t, w.Flush())
	first := out.Len()
	require.NoError(t, w.Write(some(2)[0]))
	require.NoError(t, w.Close())
	whole := out.Bytes()
	for n := first + 1; n < len(whole); n++ {
		got, err := collect(Read(bytes.NewReader(whole[:n])))
		require.Error(t, err)
		require.Equal(t, some(1), got)
	}
	for i := first; i < len(whole); i++ { // no line of an altered member is believed
		altered := bytes.Clone(whole)
		altered[i] ^= 0x10
		if got, err := collect(Read(bytes.NewReader(altered))); err != nil {
			require.Equal(t, some(1), got)
		} else {
			require.Equal(t, some(1, 2), got, "the byte %d means nothing", i)
		}
	}
}

func TestOnlyTheFormOfTheWriterIsRead(t *testing.T) {
	id := "0000000000000001 0000000000000007 "
	sum := strings.Repeat("ab", 32)
	for name, text := range map[string]string{
		"no line feed at the end":      id + "missing",
		"an unknown state":             id + "lost\n",
		"no hash":                      id + "12\n",
		"a short hash":                 id + "12 abcd\n",
		"a negative size":              id + "-1 " + sum + "\n",
		"no hexadecimal digits":        id + "1 " + strings.Repeat("xy", 32) + "\n",
		"an oid that is too short":     "1 0000000000000007 missing\n",
		"one blob twice":               id + "missing\n" + id + "missing\n",
		"an order that is not that":    id + "missing\n0000000000000000 0000000000000007 missing\n",
		"text behind the hash":         id + "1 " + sum + " x\n",
		"an empty line":                "\n",
		"a line of more than a member": id + strings.Repeat("x", maxMember) + "\n",
	} {
		t.Run(name, func(t *testing.T) {
			var out bytes.Buffer
			w := NewWriter(&out)
			w.text = []byte(text)
			require.NoError(t, w.Close())
			_, err := collect(Read(&out))
			require.Error(t, err)
		})
	}
	w := NewWriter(io.Discard)
	require.NoError(t, w.Write(some(2)[0]))
	require.Error(t, w.Write(some(2)[0]), "it does not write what it would not read")
}

func TestManyBlobsAreNotHeldInMemory(t *testing.T) {
	many := testkit.Size(100_000, 300_000)
	all := func(yield func(Blob, error) bool) {
		for i := range many {
			if !yield(Blob{ID: ID{filestorage.OID(i), 1}, Size: 1}, nil) {
				return
			}
		}
	}
	r, w := io.Pipe()
	go func() {
		out := NewWriter(w)
		for b := range Merge(all, all) {
			_ = out.Write(b)
		}
		w.CloseWithError(out.Close())
	}()
	heap := func() uint64 {
		var m runtime.MemStats
		runtime.GC()
		runtime.ReadMemStats(&m)
		return m.HeapAlloc
	}
	base, most, n := heap(), uint64(0), 0
	for _, err := range Read(r) {
		require.NoError(t, err)
		if n++; n%(many/10) == 0 {
			most = max(most, heap())
		}
	}
	require.Equal(t, many, n)
	require.Less(t, most, base+4<<20)
}

func TestMergedListsHaveEachBlobOnce(t *testing.T) {
	unknown := func(b Blob, s State) Blob { return Blob{ID: b.ID, State: s} }
	stream := func(blobs ...Blob) iter.Seq2[Blob, error] { return Each(blobs) }
	b := some(1, 2, 3, 4)
	got, err := collect(Merge(
		stream(unknown(b[0], Elsewhere), b[1], unknown(b[3], Missing)),
		stream(),
		stream(b[0], b[2]),
		stream(b[2], unknown(b[3], Packed)),
	))
	require.NoError(t, err)
	require.Equal(t, []Blob{b[0], b[1], b[2], unknown(b[3], Packed)}, got)

	boom := errors.New("boom")
	_, err = collect(Merge(Each(b), func(yield func(Blob, error) bool) { yield(Blob{}, boom) }))
	require.ErrorIs(t, err, boom)
	for range Merge(Each(b), Each(b)) {
		break
	}
	got, err = collect(Merge())
	require.NoError(t, err)
	require.Empty(t, got)
}
