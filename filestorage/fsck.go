package filestorage

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"zodbrepl/internal/fault"
)

// FileReport is the result of CheckFile. Positions and sizes are in bytes.
type FileReport struct {
	File         string `json:"data"`
	Size         int64  `json:"size_bytes"`
	Magic        string `json:"magic"`    // FS30, or FS21, which ZODB 6 does not open
	End          int64  `json:"position"` // the last commit boundary, or the last before damage
	FirstTID     TID    `json:"first_tid"`
	LastTID      TID    `json:"last_tid"`
	Transactions int64  `json:"transaction_count"`
	Packed       int64  `json:"packed_transaction_count"` // transactions with the status 'p'
	Records      int64  `json:"record_count"`             // without those that FileStorage skips (status 'u')
	BackPointers int64  `json:"back_pointer_count"`       // records with a back pointer that is not 0
	Deletions    int64  `json:"deletion_count"`
	Objects      int    `json:"object_count"` // deleted objects included

	Tail       string `json:"tail"`            // after End: see TailState; "" after damage
	InFlight   int64  `json:"in_flight_bytes"` // bytes after End
	TailReason string `json:"tail_reason,omitempty"`

	// PrevMismatches counts the records whose previous record is not the object's last one before. It is a warning: a
	// pack leaves such pointers.
	PrevMismatches int64 `json:"prev_mismatch_count"`
	// PackChanges lists the objects whose current data a pack may change.
	PackChanges []PackChange `json:"pack_changes"`
	// BadPointers counts the back pointers that lead to no record of their object.
	BadPointers int64 `json:"-"`
	// Transactions whose tid is not greater than the one before.
	Reversed int64  `json:"reversed_transaction_count"`
	Problem  string `json:"problem,omitempty"` // the first fault
	OK       bool   `json:"ok"`
}

// IsDamaged reports whether the fault of the report, if it has one, keeps FileStorage from reading a committed
// transaction or an object.
func (r FileReport) IsDamaged() bool {
	return r.Tail == "" || r.Tail == TailDamaged.String() || r.BadPointers > 0
}

// String returns "clean", "in-flight", "torn" or "damaged".
func (s TailState) String() string { return [...]string{"clean", "in-flight", "torn", "damaged"}[s] }

// CheckFile checks all headers up to the last commit (ZODB: checkTxn and checkData in FileStorage/format.py), that
// tids grow, and that back pointers lead to records of the same object. It checks no data. It calls progress, which
// may be nil, with the position and the size about every MiB.
//
// The error is the first fault, a *CorruptError of the kind fault.Corrupt. CheckFile ends at damage. It continues
// after a tid that does not grow and after a bad back pointer. A transaction that is being written at the end is no
// fault. The FileReport describes the file up to the position where CheckFile ended.
func (f *File) CheckFile(ctx context.Context, progress func(pos, size int64)) (FileReport, error) {
	c := &fsck{file: f, doubtful: make(map[OID]bool)}
	return c.check(ctx, progress)
}

// CheckCurrent is CheckFile that also returns the position of every object's current record, which is 0 for a deleted
// object. The Index is nil if the report IsDamaged, and after an error of reading.
func (f *File) CheckCurrent(ctx context.Context, progress func(pos, size int64)) (FileReport, *Index, error) {
	var pointers []int64
	c := &fsck{file: f, doubtful: make(map[OID]bool), onPointer: func(pos int64) { pointers = append(pointers, pos) }}
	report, problem := c.check(ctx, progress)
	if report.IsDamaged() {
		return report, nil, problem
	}
	for _, pos := range pointers {
		r, err := f.recordAt(&c.back, pos)
		exists := true
		if current, _ := c.index.Get(r.OID); err == nil && current == pos {
			_, exists, err = f.Resolve(r)
		}
		if err = cmp.Or(err, ctx.Err()); err != nil {
			return report, nil, err
		}
		if !exists {
			c.index.Set(r.OID, 0)
		}
	}
	return report, &c.index, problem
}

func (c *fsck) check(ctx context.Context, progress func(pos, size int64)) (FileReport, error) {
	err := c.run(ctx, progress)
	err = cmp.Or(err, c.first)
	return c.report(err), err
}

func (c *fsck) report(problem error) FileReport {
	c.Objects = c.index.Len()
	if c.OK = problem == nil; !c.OK {
		c.Problem = problem.Error()
	}
	return c.FileReport
}

type fsck struct {
	FileReport
	file     *File
	index    Index
	first    error // the first fault at which reading continued
	progress func(pos, size int64)
	reported int64        // the position of the last call of progress
	back     window       // where back pointers lead
	indexing bool         // back pointers are not followed
	doubtful map[OID]bool // objects with a back pointer that a pack may move
	again    []again      // in the order of their positions

	onPointer func(pos int64) // gets each record without data; optional

	// The transaction that is being read.
	pos     int64
	txn     TxnHeader
	records []Record
	was     []int64 // per record, the position of the object's record before the transaction
}

func (c *fsck) run(ctx context.Context, progress func(pos, size int64)) (err error) {
	c.File, c.End, c.progress = c.file.name, MagicSize, progress
	c.back = window{r: c.file.r, next: windowMin}
	if c.Size, err = c.file.Size(); err != nil {
		return err
	}
	magic, err := c.file.Magic()
	if err != nil {
		return err
	}
	c.Magic = magic
	// A server may be writing behind the last commit. So damage counts only in a transaction that is committed.
	err = c.stream(ctx, c.Size)
	if err != nil && !isCorrupt(err) && !errors.As(err, new(*ShrunkError)) {
		return err
	}
	for t, err := range c.file.Transactions(c.End) {
		if err == nil {
			err = c.stream(ctx, t.End())
		}
		if err != nil {
			return err
		}
	}
	// Transactions committed since then are left to the next check.
	e, err := c.file.Committed(ctx, c.End)
	if err != nil {
		return err
	}
	if c.first == nil {
		if err := c.packChanges(); err != nil {
			return err
		}
	}
	c.Tail, c.InFlight, c.TailReason = e.Tail.String(), e.InFlight, e.Reason
	if c.Size = e.End + e.InFlight; e.Tail == TailClean {
		c.TailReason = ""
	}
	if e.Tail != TailTorn && e.Tail != TailDamaged {
		return nil
	}
	c.fault(c.file.TailRemedy(e), e.End, 0,
		"the file ends with an incomplete or damaged transaction (%d bytes after the last commit): %s",
		e.InFlight, e.Reason)
	return nil
}

// TailRemedy returns the next step for a file with the torn or damaged tail of e.
func (f *File) TailRemedy(e Extent) string {
	if e.Tail == TailTorn {
		return "keep a copy of the file: a server that opens it for writing truncates these bytes. A crash leaves " +
			"such an end, but so does a file that was cut short. Before you start ZEO, see whether commits are " +
			"lost: zodbrepl verify -f " + fault.Quote(f.name) + " -r REPOSITORY\n" +
			"for REPOSITORY, give the directory or URL of its backups"
	}
	if e.Length > 0 {
		var b strings.Builder
		for shift := 56; shift >= 0; shift -= 8 {
			fmt.Fprintf(&b, `\%03o`, byte(e.Length>>shift))
		}
		// Without a pipe: check cannot print a bar.
		return fmt.Sprintf("do not restart the server: it would discard this transaction. Only the transaction's "+
			"length field is damaged. Keep a copy of the file, then repair it: printf '%s' > %s && "+
			"dd if=%[2]s of=%s bs=1 seek=%d conv=notrunc && rm %[2]s",
			&b, fault.Quote(f.name+".length"), fault.Quote(f.name), e.End+8)
	}
	return fmt.Sprintf("FileStorage does not open such a file, or reads damaged data: stop the server, and keep a "+
		"copy of the file. If it still has %d bytes, truncate it after the last complete transaction, which discards "+
		"the damaged one: truncate -s %d %s", e.End+e.InFlight, e.End, fault.Quote(f.name))
}

// stream checks the bytes from End up to the position to.
func (c *fsck) stream(ctx context.Context, to int64) error {
	check := NewChecker(c.file.name, c.End)
	check.NoHeads = true
	check.OnTransaction = func(pos int64, h TxnHeader) error {
		c.pos, c.txn, c.records, c.was = pos, h, c.records[:0], c.was[:0]
		return nil
	}
	check.OnRecord = func(r Record, _ []byte) error {
		c.records = append(c.records, r)
		return nil
	}
	check.OnEnd = c.transaction
	return c.file.Feed(ctx, check, to)
}

// transaction checks a transaction that was read whole and ends at end.
func (c *fsck) transaction(end int64) error {
	h := c.txn
	if c.Transactions == 0 {
		c.FirstTID = h.TID
	} else if h.TID <= c.LastTID {
		c.Reversed++
		c.fault("nothing is lost, but this file cannot be packed: a clock was set back. Copy the file to a new file "+
			"with ZODB's copyTransactionsFrom",
			c.pos, h.TID, "the tid is not greater than that of the previous transaction, %s", c.LastTID)
	}
	if h.Status == StatusPacked {
		c.Packed++
	}
	for i, r := range c.records {
		c.Records++
		if r.DataLen == 0 {
			if err := c.pointer(r, h.TID); err != nil {
				return err
			}
		}
		c.settle(i, r)
	}
	c.LastTID, c.End = h.TID, end
	c.Transactions++
	if c.progress != nil && c.End-c.reported > 1<<20 {
		c.reported = c.End
		c.progress(c.End, max(c.Size, c.End))
	}
	return nil
}

// settle adds a record to the index, and compares its previous record with the one that was there. A record without a
// previous one in a packed transaction is no mismatch.
func (c *fsck) settle(i int, r Record) {
	was, _ := c.index.swap(r.OID, r.Pos)
	if was >= c.pos { // the second record of the object in this transaction
		k := slices.IndexFunc(c.records, func(first Record) bool { return first.OID == r.OID })
		was = c.was[k]
		if c.records[k].DataLen == 0 {
			c.again = append(c.again, again{r.Pos, c.records[k].Pos})
		}
	}
	c.was = append(c.was, was)
	if uint64(was) != r.Prev && !(c.txn.Status == StatusPacked && r.Prev == 0) {
		c.PrevMismatches++
	}
}

// pointer checks a record without data.
func (c *fsck) pointer(rec Record, tid TID) error {
	if c.onPointer != nil {
		c.onPointer(rec.Pos)
	}
	if rec.Back == 0 {
		c.Deletions++
		return nil
	}
	c.BackPointers++
	if c.indexing {
		return nil
	}
	target, err := c.file.recordAt(&c.back, int64(rec.Back))
	switch {
	case isCorrupt(err):
		c.BadPointers++
		c.fault("", rec.Pos, tid, "oid %s: the back pointer leads to %d, which is not a data record",
			rec.OID, rec.Back)
	case err != nil:
		return err
	case target.OID != rec.OID:
		c.BadPointers++
		c.fault("", rec.Pos, tid, "oid %s: the back pointer leads to %d, a record of oid %s",
			rec.OID, rec.Back, target.OID)
	}
	if _, ok := c.firstOf(int64(rec.Back)); ok {
		c.doubtful[rec.OID] = true
	}
	return nil
}

// fault keeps the first fault at which reading continues, with the next step for the operator.
func (c *fsck) fault(next string, pos int64, tid TID, format string, args ...any) {
	if c.first == nil {
		c.first = fault.New(nil, "").Because(c.file.corrupt(pos, tid, format, args...)).Remedy("%s", fault.Text(next))
	}
}

// Reindex builds the index of the Data.fs at the path data from its transactions, up to the last commit, and saves it
// beside the Data.fs. It holds the lock of the Data.fs. It calls progress, which may be nil, with the position and the
// size about every MiB. A fault in the report is one at which FileStorage makes its index too.
//
// It fails with a *LockedError, of the kind fault.Busy, when another process has the Data.fs open for writing, and
// with a *CorruptError at damage. On failure the existing index is unchanged.
func Reindex(ctx context.Context, data string, progress func(pos, size int64)) (r FileReport, err error) {
	// Opened before the lock, so that no lock file is left beside another file; and after it, when no pack can swap
	// it.
	_, closer, err := Open(data)
	if err != nil {
		return r, err
	}
	closer.Close()
	release, err := HoldLock(data)
	if err != nil {
		return r, err
	}
	defer func() { err = errors.Join(err, release()) }()
	f, closer, err := Open(data)
	if err != nil {
		return r, err
	}
	defer closer.Close()
	c := &fsck{file: f, indexing: true}
	if err := c.run(ctx, progress); err != nil {
		return r, err
	}
	if err := SaveIndex(data+".index", &c.index, c.End); err != nil {
		return r, fault.New(nil, "%s.index", data).Because(err).
			Keeping("the existing index and Data.fs are unchanged").
			Remedy("check the free space and permissions of the directory, then run the command again; a server " +
				"that finds no index scans Data.fs itself")
	}
	return c.report(c.first), nil
}
