package diskusage

import (
	"bytes"
	"context"

	"zodbrepl/filestorage"
	"zodbrepl/incremental/blob"
	"zodbrepl/restore/browse"
	"zodbrepl/restore/browse/graph"
)

// fate is what a pack does with some bytes.
type fate uint8

const (
	current fate = iota
	old
	garbage
)

func (f fate) space(size int64) Space {
	s := Space{Size: size}
	*[...]*int64{&s.Current, &s.Old, &s.Garbage}[f] = size
	return s
}

// blobBatch is how many sizes of blobs are looked up at once.
const blobBatch = 100_000

// tally reads the headers of a file.
type tally struct {
	*usage
	// add gets the space of each record, of each blob, and with the slot 0 of each transaction header.
	add func(s graph.Slot, user uint32, space Space)

	header int64 // the bytes of the transaction that are no record; 0: they do not count
	fate   fate  // of those
	user   uint32
	end    int64             // of the transaction
	inTxn  filestorage.Index // its objects whose blob is counted
	ids    []blob.ID
	blobs  []pendingBlob
}

type pendingBlob struct {
	slot graph.Slot
	user uint32
	fate fate
}

func (u *usage) scan(ctx context.Context, add func(graph.Slot, uint32, Space)) error {
	t, check := &tally{usage: u, add: add}, filestorage.NewChecker(u.file.Scan.Name(), filestorage.MagicSize)
	u.Unsized, u.named = 0, u.named[:0]
	check.OnTransaction = func(pos int64, h filestorage.TxnHeader) error {
		t.end, t.inTxn = pos+h.RecordLen(), filestorage.Index{}
		if t.endTransaction(); h.TID > u.Since && u.isBelow == nil {
			if t.header, t.fate = h.RecordLen(), old; pos == filestorage.MagicSize {
				t.header += pos
			}
		}
		return nil
	}
	if u.By == ByUser {
		check.OnMeta = func(user, _, _ []byte) error {
			t.user = u.number(bytes.TrimSpace(user[:min(len(user), browse.MaxMeta)]))
			return nil
		}
	}
	check.OnRecord = func(r filestorage.Record, _ []byte) error {
		t.record(ctx, r)
		return nil
	}
	err := u.search.Feed(ctx, u.file.Scan, check, u.m.End())
	t.endTransaction()
	t.addBlobs(ctx)
	return err
}

func (t *tally) endTransaction() {
	if t.header > 0 {
		t.add(0, t.user, t.fate.space(t.header))
	}
	t.header = 0
}

func (t *tally) record(ctx context.Context, r filestorage.Record) {
	s, last := t.m.Slot(r.OID), t.m.Indexed(r.OID)
	t.isUnindexed = t.isUnindexed || last < r.Pos
	if r.TID <= t.Since || t.isBelow != nil && !t.isBelow[s] {
		return
	}
	ofBlob := garbage
	if t.m.Roles[s] >= graph.Part {
		if ofBlob = old; r.Pos == last {
			ofBlob, t.fate = current, current
		}
	}
	ofRecord := ofBlob
	if holder, ok := t.undone.Get(r.OID); ok && ofBlob != garbage { // a pack copies the data to the current record
		if ofRecord = old; r.Pos == holder {
			ofRecord = current
		}
	}
	space := ofRecord.space(r.RecordLen())
	space.Records, space.Data, t.header = 1, int64(r.DataLen), t.header-space.Size
	t.add(s, t.user, space)
	if t.isBlob[s] && (r.DataLen > 0 || t.file.File().NamesBlob(r)) {
		if ofBlob == old && last < t.end {
			ofBlob = current
		}
		t.blob(ctx, r, pendingBlob{s, t.user, ofBlob})
	}
}

// blob counts the file of a record. ZEO writes two records for each file, in one transaction.
func (t *tally) blob(ctx context.Context, r filestorage.Record, b pendingBlob) {
	if _, isCounted := t.inTxn.Get(r.OID); isCounted {
		return
	}
	t.inTxn.Set(r.OID, r.Pos)
	t.ids, t.blobs = append(t.ids, blob.ID{OID: r.OID, TID: r.TID}), append(t.blobs, b)
	if len(t.ids) == blobBatch {
		t.addBlobs(ctx)
	}
}

func (t *tally) addBlobs(ctx context.Context) {
	if len(t.sizes) < len(t.named)+len(t.ids) { // else an earlier scan has asked
		more, err := t.file.Sizes(ctx, t.ids)
		t.AddProblem("the sizes of blobs", err)
		t.sizes = append(t.sizes[:len(t.named)], more...)
	}
	sizes := t.sizes[len(t.named):]
	for i, b := range t.blobs {
		if sizes[i] < 0 {
			t.Unsized++
			continue
		}
		space := b.fate.space(sizes[i])
		space.Blobs = sizes[i]
		t.add(b.slot, b.user, space)
	}
	t.named = append(t.named, t.ids...)
	t.ids, t.blobs = t.ids[:0], t.blobs[:0]
}
