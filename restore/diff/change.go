package diff

import (
	"bytes"
	"fmt"
	"io"
	"slices"
	"time"

	"zodbrepl/filestorage"
	"zodbrepl/internal/fault"
)

// Change describes one transaction and the objects that it wrote.
type Change struct {
	Position    int64             `json:"position"`
	TID         filestorage.TID   `json:"tid"`
	Time        time.Time         `json:"time,omitzero"`
	Length      int64             `json:"length_bytes"`
	User        string            `json:"user"`
	Description string            `json:"description"`
	Records     int64             `json:"record_count"`
	Blobs       int64             `json:"blob_count"` // that the records name
	OIDs        []filestorage.OID `json:"oids"`       // of the records in file order; ChangeOf may limit their number
}

// ChangeOf reads a transaction of a file and returns its Change with at most most oids; 0 means all. Records counts
// every record that FileStorage reads. It returns the error of reading the transaction.
func ChangeOf(f *filestorage.File, t filestorage.Transaction, most int) (Change, error) {
	x, err := read(f, t)
	return x.change(most), err
}

// transaction is one of a Side.
type transaction struct {
	pos        int64
	header     filestorage.TxnHeader
	user, text string
	records    []filestorage.Record
	file       *filestorage.File
	// blobs is of a repository only, without those of back pointers into increments that were not read.
	blobs []filestorage.OID
	sum   dataSum    // of a repository only
	data  []checksum // of a repository only: a checksum of the data of each record, up to the last that has some
}

func read(f *filestorage.File, t filestorage.Transaction) (x transaction, err error) {
	user, text, _, err := t.Meta()
	x = transaction{file: f, pos: t.Pos, header: t.TxnHeader, user: string(user), text: string(text)}
	if err != nil || t.Status == filestorage.StatusUndone {
		return x, err
	}
	for r, err := range t.Records() {
		if err != nil {
			return x, err
		}
		x.records = append(x.records, r)
	}
	return x, nil
}

func (x transaction) change(most int) Change {
	c := Change{
		Position:    x.pos,
		TID:         x.header.TID,
		Time:        x.header.TID.Time(),
		Length:      x.header.RecordLen(),
		User:        x.user,
		Description: x.text,
		Records:     int64(len(x.records)),
		OIDs:        []filestorage.OID{},
	}
	blobs := slices.Clone(x.blobs)
	for i, r := range x.records {
		if most == 0 || i < most {
			c.OIDs = append(c.OIDs, r.OID)
		}
		if x.file != nil && x.file.NamesBlob(r) {
			blobs = append(blobs, r.OID)
		}
	}
	slices.Sort(blobs)
	c.Blobs = int64(len(slices.Compact(blobs))) // ZEO writes two records for a blob
	return c
}

// Print writes the transaction on one line, in the format of zodbrepl inspect, and its oids on the lines below. It
// returns the error of w.
func (c Change) Print(w io.Writer) error {
	var b bytes.Buffer
	fmt.Fprintf(&b, "%12d  %s  %s%s  %9d  %q  %q\n", c.Position, c.TID,
		c.Time.Format("2006-01-02T15:04:05.000000000Z"), fault.LocalTime(c.Time), c.Length, c.User, c.Description)
	if c.Blobs > 0 {
		fmt.Fprintf(&b, "              %s\n", fault.Count(c.Blobs, "blob"))
	}
	for i, oid := range c.OIDs {
		if i%6 == 0 {
			fmt.Fprint(&b, "              oids")
		}
		fmt.Fprintf(&b, " %s", oid)
		if i%6 == 5 || i == len(c.OIDs)-1 {
			fmt.Fprintln(&b)
		}
	}
	if more := c.Records - int64(len(c.OIDs)); more > 0 {
		fmt.Fprintf(&b, "              and %d more\n", more)
	}
	_, err := w.Write(b.Bytes())
	return err
}
