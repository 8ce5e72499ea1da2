package restoretest

import (
	"bytes"
	"context"
	"os"

	"github.com/stretchr/testify/require"

	"zodbrepl/filestorage"
	"zodbrepl/incremental"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/blob"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/journal"
	"zodbrepl/incremental/repository"
)

// Journal is what a live backup writes behind the newest increment in the directory that the standby follows.
type Journal struct {
	pair *Pair
	Name string
	end  history.Boundary
}

// Journal begins one.
func (p *Pair) Journal() *Journal {
	j := &Journal{pair: p}
	j.Commit(0)
	return j
}

// Commit lets the master commit so many transactions, and brings them in the journal.
func (j *Journal) Commit(transactions int) {
	j.pair.Grow(transactions)
	j.write()
}

// CommitBlobs lets the master commit a new revision of blobs, and brings it in the journal.
func (j *Journal) CommitBlobs(oids ...filestorage.OID) (tid filestorage.TID) {
	tid = j.pair.CommitBlobs(oids...)
	j.write()
	return tid
}

func (j *Journal) write() {
	p := j.pair
	var ok bool
	j.Name, j.end, ok = WriteJournal(p.T, p.Shipped, p.G.Path(), p.MasterBlobs(), p.Shipped)
	require.True(p.T, ok)
	b, err := os.ReadFile(p.G.Path())
	require.NoError(p.T, err)
	p.At[j.end] = b[:j.end.Position]
}

// Lead ends the journal, and begins the one behind the newest entry of the master's repository, which the directory
// does not have yet.
func (j *Journal) Lead() {
	p := j.pair
	b, err := os.ReadFile(p.Shipped.Path(j.Name))
	require.NoError(p.T, err)
	var dec journal.Decoder
	var enc *journal.Encoder
	var content []byte
	for len(b) > 0 {
		f, n, err := dec.Next(b)
		require.NoError(p.T, err)
		if b = b[n:]; f != nil {
			content = enc.Append(content, *f)
			continue
		}
		enc, content, err = journal.Begin(dec.Header)
		require.NoError(p.T, err)
	}
	next := repository.ReadLog(p.Repo).Sight(context.Background(), history.Line{}, history.Hint{}).Line().At
	content = enc.Append(content, journal.Frame{Start: j.end.Position, End: j.end.Position, Last: j.end.LastTID,
		Next: next})
	require.NoError(p.T, p.Shipped.Extend(context.Background(), j.Name, 0, content))
	_, _, ok := WriteJournal(p.T, p.Repo, p.G.Path(), p.MasterBlobs(), p.Shipped)
	require.True(p.T, ok)
}

// End returns where the journal ends.
func (j *Journal) End() history.Boundary { return j.end }

// WriteJournal brings a directory what a master's Data.fs has behind the newest increment in its repository, as a live
// backup does: one frame for each transaction, and the blobs from that directory before. ok is false when only an
// increment can bring it.
func WriteJournal(t require.TestingT, repo backend.Dir, data, blobs string, to backend.Dir) (name string,
	end history.Boundary, ok bool) {
	ctx := context.Background()
	log := repository.ReadLog(repo)
	head := log.Sight(ctx, history.Line{}, history.Hint{}).Line().At
	r, ok, err := log.NewestIncrement(ctx, head)
	if err != nil || !ok {
		return "", end, false
	}
	b, err := os.ReadFile(data)
	require.NoError(t, err)
	f, closer, err := filestorage.Open(data)
	require.NoError(t, err)
	defer closer.Close()
	end = r.Data.Boundary
	if holds, err := (repository.Boundary{Boundary: end}).Holds(f); err != nil || !holds {
		return "", end, false
	}
	committed, err := f.Committed(ctx, end.Position)
	require.NoError(t, err)
	enc, content, err := journal.Begin(journal.Header{Lineage: r.Lineage, Entry: head, Boundary: end})
	require.NoError(t, err)
	for txn, err := range f.Transactions(end.Position) {
		if err != nil || txn.End() > committed.End {
			break
		}
		named, err := incremental.StoreBlobs(ctx, repo, incremental.BlobOptions{Directory: blobs}, f, txn.Pos,
			txn.End())
		if err != nil {
			return "", end, false
		}
		if to != repo {
			require.NoError(t, to.PutBlobs(ctx, blob.Each(named), repo, nil))
		}
		content = enc.Append(content, journal.Frame{Start: txn.Pos, End: txn.End(), Last: txn.TID,
			Raw: b[txn.Pos:txn.End()], Blobs: named})
		at, err := repository.BoundaryOf(bytes.NewReader(b), txn.End(), txn.TID)
		require.NoError(t, err)
		end = at.Boundary
	}
	name = journal.Name(head.Name)
	require.NoError(t, to.Extend(ctx, name, 0, content))
	return name, end, true
}
