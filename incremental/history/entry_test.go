package history

import (
	"bytes"
	"encoding/json"
	"flag"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"zodbrepl/internal/fault"
	"zodbrepl/internal/testing/testkit"
)

var update = flag.Bool("update", false, "write the golden files again")

const (
	lineageA = "ca0ac5c6-e11b-4f0e-9f5e-0d5a3b1a7c11"
	nodeA    = "f3c0a1de-0f0a-4f4c-8d3a-8a9f6c1d2e3f"
	nodeB    = "0b1c2d3e-4f50-4617-8899-aabbccddeeff"
	promoP   = "11111111-2222-4333-8444-555555555555"
	acceptB  = "99999999-8888-4777-8666-555555555555"
)

// someHash is a hash that no entry has.
func someHash(b byte) Hash { return Hash{b, 0xff} }

// good returns a valid entry of the kind.
func good(kind Kind) *Entry {
	e := &Entry{
		Format: Format, Lineage: lineageA, Name: Name{1, 42}, Kind: kind, Host: "bms1", Path: "/srv/zeo/Data.fs",
		Node: nodeA, Created: time.Date(2024, 3, 1, 10, 30, 0, 0, time.UTC), Version: "0.1.0",
		Previous: &Ref{Name{1, 41}, someHash(1)},
	}
	data := &Data{
		Chain: Name{1, 1}, File: "2024-03-01-10-30-00.deltafsz", Codec: "gzip", Start: 551252,
		Boundary: Boundary{659109, 0x040d, someHash(2)}, FirstTID: 0x040c, Transactions: 10,
		MD5: strings.Repeat("0f", 16), RawTreeSHA256: someHash(3), StoredSize: 41882, ChainStored: 530041,
		ChainBlobs: 8192, StoredSHA256: someHash(4),
		Source: &Source{2049, 1<<64 - 1},
	}
	switch kind {
	case Begin:
		e.Name, e.Previous = Name{1, 0}, nil
	case Full:
		e.Data, data.Chain, data.Start, data.File, data.Codec = data, e.Name, 0, "2024-03-01-10-30-00.fs", "none"
		data.Reason = `Data.fs was packed: "a" \ <b> & é`
		data.Blobs = &BlobList{"2024-03-01-10-30-00.blobs", someHash(5), 3, 4096}
		e.Adopted = true
		data.Sum(nil)
	case Delta:
		e.Data = data
	case Offered:
		e.Offer = &Offer{nodeB, "bms2", acceptB, "/mnt/zodb"}
	case Taken, Closed:
		e.Promotion = &Promotion{ID: promoP}
	case Promoted:
		e.Name = Name{3, 0}
		e.Previous = &Ref{Name{2, 41}, someHash(1)}
		e.Promotion = &Promotion{ID: promoP, Boundary: &Boundary{659109, 0x040d, someHash(2)}, Drained: true,
			NewestStamp: "2024-03-01-10-29-58",
			Led:         []Ref{{Name{2, 0}, someHash(6)}}}
	}
	return e
}

var kinds = []Kind{Begin, Full, Delta, Offered, Withdrawn, Taken, Closed, Promoted}

func TestEveryKindHasTheEncodingOfTheGoldenFiles(t *testing.T) {
	for _, kind := range kinds {
		e := good(kind)
		b, err := e.Encode()
		require.NoError(t, err)
		file := filepath.Join("testdata", "entries", string(kind)+".json")
		if *update {
			require.NoError(t, os.MkdirAll(filepath.Dir(file), 0o755))
			require.NoError(t, os.WriteFile(file, b, 0o644))
		}
		golden, err := os.ReadFile(file)
		require.NoError(t, err)
		require.Equal(t, string(golden), string(b))
		got, err := Decode(e.Name, golden)
		require.NoError(t, err)
		require.Equal(t, e, got)
	}
}

func TestAnEntryHasOneEncoding(t *testing.T) {
	b, err := good(Full).Encode()
	require.NoError(t, err)
	for name, change := range map[string][2]string{
		"other white space":        {`"format": 1`, `"format":  1`},
		"another order":            {"\"format\": 1,\n  \"lineage\"", "\"lineage\""},
		"an escape too many":       {"é", `\u00e9`},
		"an escape of HTML":        {"<b>", `\u003cb\u003e`},
		"upper-case hexadecimal":   {`"01ff`, `"01FF`},
		"an empty optional member": {`"adopted": true`, `"adopted": false`},
		"a fraction of a second":   {"10:30:00Z", "10:30:00.000Z"},
		"a zone":                   {"10:30:00Z", "10:30:00+00:00"},
		"a number with zeros":      {`"device": "2049"`, `"device": "02049"`},
		"a tid with a prefix":      {`"last_tid": "`, `"last_tid": "0x`},
		"bytes behind it":          {"}\n", "}\n\n"},
		"a member twice":           {`"format": 1,`, `"format": 1, "format": 1,`},
		"an unknown member":        {`"format": 1,`, `"format": 1, "age": 1,`},
		"null":                     {`"format": 1,`, `"format": 1, "offer": null,`},
	} {
		t.Run(name, func(t *testing.T) {
			bad := []byte(strings.Replace(string(b), change[0], change[1], 1))
			require.NotEqual(t, b, bad)
			_, err := Decode(Name{1, 42}, bad)
			require.ErrorIs(t, err, fault.Corrupt)
			require.Contains(t, err.Error(), "log/00001-0000000042")
			require.NotEmpty(t, fault.Next(err))
		})
	}
}

func TestEntriesThatContradictThemselvesAreRefused(t *testing.T) {
	for _, c := range []struct {
		name   string
		kind   Kind
		change func(e *Entry)
		want   string
	}{
		{"a later format", Delta, func(e *Entry) { e.Format = 3 }, "format 3"},
		{"no lineage", Delta, func(e *Entry) { e.Lineage = "" }, "lineage"},
		{"a lineage in another form", Delta, func(e *Entry) { e.Lineage = "{" + lineageA + "}" }, "lineage"},
		{"a lineage with control characters", Delta, func(e *Entry) { e.Lineage = "\x1b[2J" }, "lineage"},
		{"epoch 0", Delta, func(e *Entry) { e.Epoch = 0 }, "epoch 0"},
		{"an epoch that overflows", Delta, func(e *Entry) { e.Epoch = 1<<63 - 1 }, "epochs count"},
		{"an epoch that leaps", Promoted, func(e *Entry) { e.Epoch = 1003 }, "epoch 1003 after epoch 2"},
		{"an epoch that falls", Promoted, func(e *Entry) { e.Epoch = 2 }, "epoch 2 after epoch 2"},
		{"a number beyond ten digits", Delta, func(e *Entry) { e.Number = 1e10 }, "numbers count"},
		{"a number below 0", Delta, func(e *Entry) { e.Number = -1 }, "numbers count"},
		{"another number than the one that follows", Delta, func(e *Entry) { e.Number = 43 }, "follows"},
		{"no hash of the previous entry", Delta, func(e *Entry) { e.Previous.SHA256 = Hash{} }, "no hash"},
		{"no previous entry", Delta, func(e *Entry) { e.Previous = nil }, "no previous"},
		{"a begin that follows", Begin, func(e *Entry) { e.Previous = good(Delta).Previous }, "begin"},
		{"a begin of epoch 2", Begin, func(e *Entry) { e.Epoch = 2 }, "begin"},
		{"a promoted entry elsewhere", Promoted, func(e *Entry) { e.Number = 1 }, "number 0"},
		{"a delta at number 0", Delta, func(e *Entry) { e.Number = 0 }, "number 0"},
		{"an unknown kind", Withdrawn, func(e *Entry) { e.Kind = "manifest" }, "not known"},
		{"a control character in the host", Delta, func(e *Entry) { e.Host = "a\x1b[2J" }, "host"},
		{"a line separator in the path", Delta, func(e *Entry) { e.Path = "/a\u2028b" }, "path"},
		{"bytes that are no UTF-8", Delta, func(e *Entry) { e.Path = "/a\xff" }, "path"},
		{"a path without end", Delta, func(e *Entry) { e.Path = strings.Repeat("/a", 9999) }, "longer than"},
		{"a time with nanoseconds", Delta, func(e *Entry) { e.Created = e.Created.Add(1) }, "created"},
		{"no data", Delta, func(e *Entry) { e.Data = nil }, "data:"},
		{"the data of another kind", Closed, func(e *Entry) { e.Data = good(Delta).Data }, "data:"},
		{"no offer", Offered, func(e *Entry) { e.Offer = nil }, "offer:"},
		{"no promotion", Taken, func(e *Entry) { e.Promotion = nil }, "promotion:"},
		{"a closed entry with a boundary", Closed, func(e *Entry) { e.Promotion = good(Promoted).Promotion },
			"only the id of the promotion"},
		{"a promotion without boundary", Promoted, func(e *Entry) { e.Promotion.Boundary = nil }, "boundary"},
		{"promotions out of order", Promoted, func(e *Entry) { e.Promotion.Led[0].Epoch = 3 }, "does not lead"},
		{"a file elsewhere", Delta, func(e *Entry) { e.Data.File = "../" + e.Data.File }, "want a stamp"},
		{"a file of another kind", Delta, func(e *Entry) { e.Data.File = "2024-03-01-10-30-00.fsz" }, "want a stamp"},
		{"a file of no day", Delta, func(e *Entry) { e.Data.File = "2024-02-31-10-30-00.deltafsz" }, "want a stamp"},
		{"an unknown codec", Delta, func(e *Entry) { e.Data.Codec = "xz" }, "codec"},
		{"a full that starts later", Full, func(e *Entry) { e.Data.Start = 4 }, "starts at 0"},
		{"a full in another chain", Full, func(e *Entry) { e.Data.Chain.Number = 1 }, "begins its chain"},
		{"a delta that begins a chain", Delta, func(e *Entry) { e.Data.Chain = e.Name }, "continues"},
		{"a delta with a reason", Delta, func(e *Entry) { e.Data.Reason = "packed" }, "reason"},
		{"a delta without transactions", Delta, func(e *Entry) { e.Data.Transactions = 0 }, "continues"},
		{"an empty delta that tells nothing", Delta, func(e *Entry) {
			e.Data.Transactions, e.Data.FirstTID, e.Data.Position = 0, 0, e.Data.Start
		}, "must list blobs or be adopted"},
		{"an increment that goes back", Delta, func(e *Entry) { e.Data.Position = 551252 }, "after start"},
		{"a position that overflows", Delta, func(e *Entry) { e.Data.Position = 1 << 62 }, "position"},
		{"more transactions than bytes", Delta, func(e *Entry) { e.Data.Transactions = 1 << 62 }, "transactions"},
		{"no last tid", Delta, func(e *Entry) { e.Data.LastTID = 0 }, "transactions"},
		{"no stored bytes", Delta, func(e *Entry) { e.Data.StoredSize = 0 }, "stored_bytes"},
		{"stored bytes that overflow", Delta, func(e *Entry) { e.Data.StoredSize = 1 << 62 }, "stored_bytes"},
		{"a chain that has less than its delta", Delta, func(e *Entry) { e.Data.ChainStored = 41881 }, "chain_stored"},
		{"a chain that has more than its full", Full, func(e *Entry) { e.Data.ChainBlobs++ }, "chain_blob"},
		{"a chain without end", Delta, func(e *Entry) { e.Data.ChainBlobs = 1 << 62 }, "chain_blob"},
		{"half an md5", Delta, func(e *Entry) { e.Data.MD5 = "0f" }, "md5"},
		{"no hash of the raw bytes", Delta, func(e *Entry) { e.Data.RawTreeSHA256 = Hash{} }, "no hash"},
		{"no end hash", Delta, func(e *Entry) { e.Data.EndHash = Hash{} }, "no end hash"},
		{"blobs of another stamp", Full, func(e *Entry) { e.Data.Blobs.File = "a.blobs" }, "blobs"},
		{"a list of no blobs", Full, func(e *Entry) { e.Data.Blobs.Count = 0 }, "blobs"},
		{"blobs without end", Full, func(e *Entry) { e.Data.Blobs.Count = 1 << 62 }, "blobs"},
	} {
		t.Run(c.name, func(t *testing.T) {
			e := good(c.kind)
			c.change(e)
			_, err := e.Encode()
			require.ErrorContains(t, err, c.want)
			b, err := encode(e)
			require.NoError(t, err)
			_, err = Decode(e.Name, b)
			require.ErrorIs(t, err, fault.Corrupt)
		})
	}
}

func TestAnEntryOfAnotherNameIsRefused(t *testing.T) {
	b, err := good(Delta).Encode()
	require.NoError(t, err)
	_, err = Decode(Name{1, 41}, b)
	require.ErrorIs(t, err, fault.Corrupt)
	require.ErrorContains(t, err, "log/00001-0000000041 is damaged: not an entry: it says that it is 00001-0000000042")
}

func TestAnEntryOfALaterFormatNamesTheWayOn(t *testing.T) {
	_, err := Decode(Name{1, 42}, []byte(`{"format": 3, "seal": {}}`))
	require.ErrorIs(t, err, fault.Corrupt)
	require.Contains(t, fault.Next(err), "newer")
}

func TestAnEntryIsBounded(t *testing.T) {
	e := good(Promoted)
	long := strings.Repeat("a", maxText)
	e.Version, e.Host, e.Path = long, long, long
	e.Epoch, e.Previous.Epoch, e.Promotion.Led = 99, 98, nil
	for n := range maxLed {
		e.Promotion.Led = append(e.Promotion.Led, Ref{Name{n + 2, 0}, someHash(1)})
	}
	b, err := e.Encode()
	require.NoError(t, err, "what is within the bounds of its members is within that of an entry")
	require.Less(t, len(b), MaxEntry/2)
	_, err = Decode(e.Name, append(b, bytes.Repeat([]byte(" "), MaxEntry)...))
	require.ErrorContains(t, err, "larger than 65536 bytes")
}

func TestPrintableIsWhatAnEntryMayHold(t *testing.T) {
	for in, want := range map[string]string{
		"/srv/zeo/Data.fs": "/srv/zeo/Data.fs", "/é ü/日本": "/é ü/日本", "a\x1b[2J": `a\x1b[2J`, "a\xffb": `a\xffb`,
		"a\u2028b": `a\xe280a8b`, "a\u202eb": `a\xe280aeb`, "\n": `\x0a`, "": "",
	} {
		require.Equal(t, want, Printable(in))
	}
	require.Len(t, Printable(strings.Repeat("é", maxText)), maxText)
}

func TestNamesHaveOneForm(t *testing.T) {
	for _, n := range []Name{{1, 0}, {1, 42}, {MaxEpoch, MaxNumber}} {
		got, err := ParseName(n.String())
		require.NoError(t, err)
		require.Equal(t, n, got)
	}
	require.Equal(t, "log/00001-0000000042", Name{1, 42}.Path())
	for _, bad := range []string{"", "00001", "1-42", "00001-42", "00000-0000000042", "00001-0000000042.tmp",
		"00001_0000000042", "+0001-0000000042", "00001--000000042", "000010000000042", "00001-00000000042",
		"0000a-0000000042", "00001-000000004 ", "٠٠٠٠١-0000000042", "00001-0000000042\x00", "-0001-0000000042"} {
		_, err := ParseName(bad)
		require.Error(t, err, bad)
	}
}

func FuzzDecode(f *testing.F) {
	for _, kind := range kinds {
		b, err := good(kind).Encode()
		require.NoError(f, err)
		f.Add(good(kind).String(), b)
		f.Add(good(kind).String(), b[:len(b)/2])
	}
	f.Add("00001-0000000000", []byte("{}"))
	f.Fuzz(func(t *testing.T, file string, b []byte) {
		name, err := ParseName(file)
		if err != nil {
			return
		}
		require.Equal(t, file, name.String())
		e, err := Decode(name, b)
		if err != nil {
			require.ErrorIs(t, err, fault.Corrupt)
			return
		}
		again, err := e.Encode()
		require.NoError(t, err)
		require.Equal(t, string(b), string(again))
		require.Equal(t, name, e.Name)
	})
}

func TestTheFormatIsDocumentedByARealEntry(t *testing.T) {
	page, err := os.ReadFile("../../docs/format.md")
	require.NoError(t, err)
	entry, err := os.ReadFile("testdata/entries/delta.json")
	require.NoError(t, err)
	indented := "    " + strings.ReplaceAll(strings.TrimSpace(string(entry)), "\n", "\n    ")
	require.Contains(t, string(page), indented)
	for _, part := range []any{Entry{}, Data{}, Offer{}, Promotion{}, BlobList{}} {
		for _, f := range reflect.VisibleFields(reflect.TypeOf(part)) {
			if name, _, _ := strings.Cut(f.Tag.Get("json"), ","); name != "" {
				require.Contains(t, string(page), "`"+name+"`", "%T", part)
			}
		}
	}
}

// Package json and the quick way must never disagree about an entry.
func requireScannedAsDecoded(t testing.TB, b []byte) bool {
	got, ok := scanIncrement(b)
	if !ok || got.Validate() != nil {
		return false
	}
	var want Entry
	require.NoError(t, json.Unmarshal(b, &want))
	require.Equal(t, &want, got)
	require.True(t, want.encodes(b))
	return true
}

func TestAUsualIncrementIsDecodedTheQuickWay(t *testing.T) {
	plain, blobs := good(Delta), good(Delta)
	plain.Data.Source = nil
	blobs.Data.Blobs = &BlobList{"2024-03-01-10-30-00.blobs", someHash(5), 3, 4096}
	for n, e := range []*Entry{good(Delta), plain, blobs} {
		b, err := e.Encode()
		require.NoError(t, err)
		require.True(t, requireScannedAsDecoded(t, b))
		for i := testkit.Size(n, 0); i < len(b); i += testkit.Size(9, 1) {
			for _, c := range []byte("0a A\"\\,\n{}+-_.\xff") {
				bad := bytes.Clone(b)
				bad[i] = c
				requireScannedAsDecoded(t, bad)
				requireScannedAsDecoded(t, slices.Insert(bytes.Clone(b), i, c))
			}
			require.False(t, requireScannedAsDecoded(t, b[:i]))
			requireScannedAsDecoded(t, slices.Delete(bytes.Clone(b), i, i+1))
		}
	}
}
