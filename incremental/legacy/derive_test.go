package legacy

import (
	"bytes"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"zodbrepl/filestorage"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/blob"
	"zodbrepl/incremental/history"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/testing/testkit"
)

const lineage = "ca0ac5c6-e11b-4f0e-9f5e-0d5a3b1a7c11"

// writer makes the manifests of a history, a second apart.
type writer struct {
	t          require.TestingT
	promotions branch
	at         place
	seconds    int
	docs       map[stamp][]byte
	chains     [][]stamp
	broken     error // of the last derivation
}

func newWriter(t require.TestingT) *writer { return &writer{t: t, docs: map[stamp][]byte{}} }

func (w *writer) add(kind history.Kind, blobs ...string) stamp {
	w.seconds++
	created := time.Date(2024, 3, 1, 10, 0, w.seconds, 5e8, time.UTC)
	s, before := stamp(created.Format(stampLayout)), w.at
	w.at = place{s, before.Position + 100, before.LastTID + 1}
	ext := ".deltafsz"
	if kind == history.Full {
		ext, before, w.chains = ".fsz", place{}, append(w.chains, nil)
	}
	sum := history.HashOf([]byte(s))
	doc, err := json.Marshal(object{"format": 1, "lineage": lineage, "epoch": w.promotions.epoch(),
		"promotions": w.promotions[max(0, len(w.promotions)-maxBranch):],
		"kind":       kind, "stamp": s, "file": string(s) + ext, "codec": "gzip",
		"start": before.Position, "end": w.at.Position, "first_tid": before.LastTID + 1, "last_tid": w.at.LastTID,
		"transactions": 1, "packed_to": filestorage.TID(0), "md5": sum.String()[:32], "stored_size": 50,
		"stored_sha256": sum, "tail": object{"size": 100, "sha256": sum}, "previous": before.Stamp,
		"source":  object{"path": "/srv/zeo/Data.fs", "device": 1, "inode": 2},
		"created": created, "host": "bms1", "version": "0.1", "blobs": append([]string{}, blobs...)})
	require.NoError(w.t, err)
	w.docs[s], w.chains[len(w.chains)-1] = doc, append(w.chains[len(w.chains)-1], s)
	return s
}

func (w *writer) promote(leap int) {
	epoch := w.promotions.epoch() + leap
	w.promotions = append(w.promotions, promotion{Epoch: epoch, ID: idOf(fmt.Sprint(epoch)), Host: "bms2",
		Time: w.at.Stamp.time(), place: w.at})
}

// derive returns the entries of a copy that has the manifests with these stamps.
func (w *writer) derive(stamps []stamp, n notices) map[history.Name]derived {
	var all []found
	for _, s := range stamps {
		f := found{stamp: s}
		if f.manifest, _, f.err = parseManifest(s, bytes.NewReader(w.docs[s])); f.err != nil {
			f.err = damaged(backend.Dir("/repo"), s, f.err)
		}
		all = append(all, f)
	}
	d := derive(backend.Dir("/repo"), all, n)
	w.broken = d.broken
	return d.entries
}

func (w *writer) all() []stamp { return slices.Concat(w.chains...) }

func sorted(entries map[history.Name]derived) []history.Name {
	return slices.SortedFunc(maps.Keys(entries), history.Name.Compare)
}

func kinds(t *testing.T, entries map[history.Name]derived) string {
	var all []string
	for _, name := range sorted(entries) {
		if err := entries[name].err; err != nil {
			require.ErrorIs(t, err, fault.Corrupt)
			all = append(all, "damaged")
			continue
		}
		e, err := history.Decode(name, entries[name].doc)
		require.NoError(t, err)
		all = append(all, string(e.Kind))
	}
	return strings.Join(all, " ")
}

func TestEveryCopyAndTheStateDeriveTheSameEntries(t *testing.T) {
	testkit.Check(t, 100, func(t *rapid.T) {
		w := newWriter(t)
		w.add(history.Full)
		for _, step := range rapid.SliceOfN(rapid.IntRange(0, 5), 0, 20).Draw(t, "steps") {
			switch step {
			case 0:
				w.add(history.Full)
			case 1, 2:
				w.promote(step)
			default:
				w.add(history.Delta, fmt.Sprintf("%016x/%016x", step, w.seconds))
			}
		}
		w.add(history.Delta)
		whole := w.derive(w.all(), notices{})
		require.Len(t, whole, len(w.docs)+len(w.promotions)+1)

		var some []stamp // any of the chains, each up to any increment
		for _, chain := range w.chains {
			some = append(some, chain[:rapid.IntRange(0, len(chain)).Draw(t, "kept")]...)
		}
		if len(some) > 0 {
			for name, e := range w.derive(some, notices{}) {
				require.NoError(t, e.err)
				require.Equal(t, string(whole[name].doc), string(e.doc), name)
			}
		}
		zeros := w.promotions.zeros(lineage)
		require.NoError(t, zeros.Validate())
		require.Equal(t, history.Begin, zeros[0].Kind)
		for i, zero := range zeros {
			require.Equal(t, history.HashOf(whole[zero.Name].doc), zero.Ref().SHA256)
			require.True(t, i == 0 || zero.Previous.Epoch == zeros[i-1].Epoch, "the timeline has a gap")
		}
	})
}

// Hosts with different releases must derive the same bytes, so this hash never changes.
func TestTheDerivedBytesAreFixed(t *testing.T) {
	w := newWriter(t)
	w.add(history.Full, "0000000000000002/0000000000000001", "0000000000000001/0000000000000001")
	w.add(history.Delta)
	w.promote(1)
	w.add(history.Delta)
	last := w.add(history.Full)
	w.promote(1)
	taken := offer{Lineage: lineage, Promotions: w.promotions, Successor: "bms1.0.standby", Stamp: last, isTaken: true}
	entries := w.derive(w.all(), notices{offers: []offer{taken}, fence: fence{Lineage: lineage, Epoch: 4}})
	require.Equal(t, "begin full delta promoted delta full offer taken promoted closed", kinds(t, entries))
	var all []byte
	for _, name := range sorted(entries) {
		all = append(all, entries[name].doc...)
	}
	require.Equal(t, "d2f5a4e74d8e88f1a6c5855dea0deaf191131eb2b249f15dc93b311a8688f164",
		history.HashOf(all).String())
}

func TestForgottenPromotionsKeepEveryEpochOnTheTimeline(t *testing.T) {
	w := newWriter(t)
	w.add(history.Full)
	for range maxBranch + 3 {
		w.promote(1)
		w.add(history.Delta)
	}
	entries := w.derive(w.all(), notices{})
	require.Len(t, entries, 2*len(w.docs))
	for _, zero := range w.promotions.zeros(lineage) {
		require.Equal(t, zero.Ref().SHA256, history.HashOf(entries[zero.Name].doc), zero.Name)
	}
}

func TestWhatTellsOfALaterEpoch(t *testing.T) {
	w := newWriter(t)
	w.add(history.Full)
	fork := w.at
	w.add(history.Delta)
	w.at = fork
	w.promote(1)
	p, leap := w.promotions[0], w.promotions[0]
	leap.Epoch, leap.Stamp = 3, "2025-01-01-00-00-00"
	for name, c := range map[string]struct {
		notices
		want string
	}{
		"nothing":          {notices{}, ""},
		"a fence":          {notices{fence: fence{Lineage: lineage, Epoch: 2}}, " closed"},
		"another database": {notices{fence: fence{Lineage: idOf("other"), Epoch: 2}}, ""},
		"its own fence":    {notices{fence: fence{Lineage: lineage, Epoch: 2, Promotion: &p}}, " promoted"},
		"an answer":        {notices{answers: []answer{{Lineage: lineage, Epoch: 2, Promotion: p}}}, " promoted"},
		"only its epoch":   {notices{answers: []answer{{Lineage: lineage, Epoch: 2}}}, " closed"},
		"after a leap":     {notices{answers: []answer{{Lineage: lineage, Epoch: 3, Promotion: leap}}}, " closed"},
	} {
		t.Run(name, func(t *testing.T) {
			require.Equal(t, "begin full delta"+c.want, kinds(t, w.derive(w.all(), c.notices)))
		})
	}
}

func TestAManifestWithoutAnEntryIsReportedUnlessAFullFollows(t *testing.T) {
	w := newWriter(t)
	full, middle := w.add(history.Full), w.add(history.Delta)
	last := w.add(history.Delta)
	require.Equal(t, "begin full", kinds(t, w.derive([]stamp{full, last}, notices{})))
	require.ErrorContains(t, w.broken, "it continues "+string(middle))
	require.Equal(t, "begin", kinds(t, w.derive([]stamp{middle, last}, notices{})))
	require.ErrorContains(t, w.broken, "it continues "+string(full))

	w.docs[middle] = w.docs[middle][:40]
	require.Equal(t, "begin full", kinds(t, w.derive(w.all(), notices{})))
	require.ErrorContains(t, w.broken, string(middle)+".manifest: not a manifest")
	require.Equal(t, "damaged", kinds(t, w.derive([]stamp{middle}, notices{})), "the lineage is not known")

	w.add(history.Full)
	require.Equal(t, "begin full full", kinds(t, w.derive(w.all(), notices{})))
	require.NoError(t, w.broken)
}

func TestTwoPromotionsToOneEpochAreNotOneHistory(t *testing.T) {
	w := newWriter(t)
	w.add(history.Full)
	w.promote(1)
	w.add(history.Full)
	w.promotions[0].ID = idOf("the other")
	w.add(history.Full)
	require.Equal(t, "begin full promoted full damaged", kinds(t, w.derive(w.all(), notices{})))
}

func TestAChainThatAPromotedNodeHasAdoptedStaysInItsEpoch(t *testing.T) {
	w := newWriter(t)
	adopted := w.add(history.Full)
	w.docs[adopted] = bytes.Replace(w.docs[adopted], []byte(`"epoch":1`), []byte(`"epoch":2`), 1)
	w.promote(1)
	w.add(history.Delta)
	require.Equal(t, "begin promoted full delta", kinds(t, w.derive(w.all(), notices{})))
	require.NoError(t, w.broken)
}

// The standby that was promoted last had applied an increment that the one before it had not.
func TestAPromotionThatLeapsHasTheEntryOfItsOwnState(t *testing.T) {
	w := newWriter(t)
	w.add(history.Full)
	w.promote(1)
	first := w.promotions[0]
	w.promotions = nil
	w.add(history.Delta)
	w.promote(2)
	entries := w.derive(w.all(), notices{answers: []answer{{Lineage: lineage, Epoch: 2, Promotion: first},
		{Lineage: lineage, Epoch: 3, Promotion: w.promotions[0]}}})
	own := w.promotions.zero(lineage).Ref()
	require.Equal(t, own.SHA256, history.HashOf(entries[own.Name].doc))
}

func TestAListOfBlobsIsReadAsAnyOther(t *testing.T) {
	var ids []blob.ID
	for i := range 2*memberLines + 1 {
		ids = append(ids, blob.ID{OID: filestorage.OID(i), TID: 7})
	}
	var list bytes.Buffer
	writeList(&list, ids)
	var got []blob.ID
	for b, err := range blob.Read(&list) {
		require.NoError(t, err)
		require.Equal(t, blob.Elsewhere, b.State)
		got = append(got, b.ID)
	}
	require.Equal(t, ids, got)
}

func FuzzManifest(f *testing.F) {
	w := newWriter(f)
	w.add(history.Full)
	w.promote(1)
	s := w.add(history.Delta, "0000000000000002/0000000000000001")
	f.Add(w.docs[s])
	f.Add(bytes.ReplaceAll(w.docs[s], []byte(lineage), []byte("x")))
	f.Add(bytes.ReplaceAll(w.docs[s], []byte(`"position":100`), []byte(`"position":0`)))
	f.Add(bytes.ReplaceAll(w.docs[s], []byte(`"epoch":2`), []byte(`"epoch":200000`)))
	f.Fuzz(func(t *testing.T, doc []byte) {
		w.docs[s] = doc
		entries := w.derive(w.all(), notices{})
		require.Regexp(t, "(full|delta|damaged)", kinds(t, entries))
	})
}
