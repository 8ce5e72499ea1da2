package repository

import (
	"fmt"
	"time"

	"zodbrepl/filestorage"
	"zodbrepl/incremental/blob"
	"zodbrepl/incremental/codec"
	"zodbrepl/incremental/history"
	"zodbrepl/internal/fault"
)

// Increment is an increment that exists: an entry of the log names it, or repozo listed it in the chain's .dat.
type Increment struct {
	Stamp      Stamp
	Kind       history.Kind // history.Full or history.Delta
	File       string
	Start, End int64  // positions in Data.fs: bytes
	MD5        string // of the raw bytes, hexadecimal
	// Entry is nil when repozo wrote the increment.
	Entry *history.Record

	codec codec.Codec
	raw   []byte // of a journal: see InJournal
	blobs []blob.Blob

	own        *earlier // see Reuse
	form       form
	isUnhashed bool // another hash covers the raw bytes
}

// IncrementOf returns the increment that an entry names. It returns an error when the entry carries no data.
func IncrementOf(r history.Record) (Increment, error) {
	if r.Data == nil {
		return Increment{}, fmt.Errorf("entry %s is not an increment", r.Name)
	}
	inc, _ := ParseFileName(r.Data.File) // the name of an entry is right
	inc.Start, inc.End, inc.MD5, inc.Entry = r.Data.Start, r.Data.Position, r.Data.MD5, &r
	return inc, nil
}

// Made returns when the increment was made, for people: the time of its stamp, unless that is still in the future at
// now. After one backup with a clock that was ahead all stamps are, and only the entry tells.
func (i Increment) Made(now time.Time) time.Time {
	if i.Entry != nil && IsAhead(i.Stamp.Time(), now) {
		return i.Entry.Created
	}
	return i.Stamp.Time()
}

// HasTree reports whether the tree hash of the raw bytes is known. Otherwise only their md5 is.
func (i Increment) HasTree() bool {
	return i.Entry != nil && i.Entry.Data.RawTreeSHA256 != history.Hash{}
}

// Codec returns the name of the increment's codec.
func (i Increment) Codec() string { return i.codec.Name() }

// Family returns the family of the increment's codec.
func (i Increment) Family() codec.Family { return codec.FamilyOf(i.codec) }

// Boundary returns the boundary at the end of an increment that has an entry.
func (i Increment) Boundary() Boundary { return Boundary{i.Entry.Ref(), i.Entry.Data.Boundary} }

// BlobCount returns how many blobs the increment lists, and the size of those that the repository has, in bytes.
func (i Increment) BlobCount() (count, size int64) {
	if i.Entry != nil && i.Entry.Data.Blobs != nil {
		return i.Entry.Data.Blobs.Count, i.Entry.Data.Blobs.Bytes
	}
	for _, b := range i.blobs {
		size += b.Size
	}
	return int64(len(i.blobs)), size
}

// GoodChain returns, for a full backup of a damaged Data.fs, the oldest chain that has good records of it.
func (i Increment) GoodChain() (good history.Name, isDamaged bool) {
	if i.Entry == nil {
		return good, false
	}
	return i.Entry.Data.GoodChain()
}

// Inherited returns, for a full backup of a damaged Data.fs in the repository where, the error about a Data.fs that is
// built from it; otherwise nil.
func (i Increment) Inherited(where, data string) error {
	good, isDamaged := i.GoodChain()
	if !isDamaged {
		return nil
	}
	e := fault.New(fault.Corrupt, "%s has damaged records: the full backup %s was made of a damaged Data.fs", data,
		i.File)
	if good.Number == 0 {
		return e.Remedy("the log has no earlier chain; find the damage: %s",
			fault.Run("check-fs", "-f", data, "--objects"))
	}
	return e.Remedy("restore them from the chain %s; if that is damaged here, add --from with another copy: %s",
		good, fault.Run("repair", "-f", data, "-r", where))
}

// Empty reports whether the increment has no transactions: see history.Data.
func (i Increment) Empty() bool { return i.End == i.Start }

// DatLine returns the increment's line in repozo's .dat.
func (i Increment) DatLine() DatLine {
	return DatLine{File: i.File, Start: i.Start, End: i.End, MD5: i.MD5}
}

// Describes returns nil when the transactions that check has read are those that the entry records, and else an error
// with both. An increment of repozo records none.
func (i Increment) Describes(check *filestorage.Checker) error {
	if i.Entry == nil {
		return nil
	}
	d, ext := i.Entry.Data, check.Extent()
	if d.Transactions != ext.Transactions || d.FirstTID != ext.First ||
		ext.Transactions > 0 && d.LastTID != ext.Last || d.PackedTo != check.LastPacked() {
		return fmt.Errorf("the entry %s records %d transactions from %s to %s, packed to %s; there are %d from %s to "+
			"%s, packed to %s",
			i.Entry.Name, d.Transactions, d.FirstTID, d.LastTID, d.PackedTo, ext.Transactions, ext.First, ext.Last,
			check.LastPacked())
	}
	return nil
}

// Remedy returns NextStep as text.
func (i Increment) Remedy(where string) string { return i.NextStep(where).String() }

// lostFileStep returns the step for any lost file of an increment.
func lostFileStep(where string) fault.Step {
	return fault.Stepf("%s\notherwise make a new full backup on the master: %s", fault.FromCopy(where),
		fault.Run("backup", "--full"))
}

// NextStep returns what to do when the stored increment is damaged or missing. A recovery has its own step.
func (i Increment) NextStep(where string) fault.Step { return lostFileStep(where) }
