package scrub

import (
	"cmp"
	"context"
	"errors"

	"zodbrepl/filestorage"
	"zodbrepl/incremental/repository"
)

// locate reads an increment, and returns the ranges in which Data.fs differs from it.
func (c *comparison) locate(ctx context.Context, inc repository.Increment) ([]Range, error) {
	var l *locator
	err := c.read(ctx, inc, func() reading {
		l = &locator{comparison: c, differ: differ{data: c.Data, good: c.report.good}, pos: inc.Start,
			check: filestorage.NewChecker(inc.File, inc.Start)}
		l.check.NoHeads = true
		l.check.OnTransaction, l.check.OnRecord, l.check.OnEnd = l.begin, l.record, l.end
		l.check.OnDamage = func(*filestorage.CorruptError) error {
			l.txnPos, l.isDamaged = l.check.Extent().End, true
			return nil
		}
		return l
	})
	if err = cmp.Or(err, l.foreign); err != nil {
		return nil, err
	}
	c.intact = c.intact || l.shared
	return l.ranges, nil
}

// locator compares the stream of an increment with the same positions of Data.fs. What it finds counts only when the
// stream has been verified.
type locator struct {
	*comparison
	differ
	check   *filestorage.Checker
	pos     int64 // of the next byte
	foreign error // see ErrOther
	shared  bool  // a transaction is intact

	isDamaged bool // the stored transaction has a damaged header
	txnPos    int64
	txn       filestorage.TxnHeader
	records   []filestorage.Record
}

func (l *locator) failure() error { return l.err }

func (l *locator) Write(p []byte) (int, error) {
	pos, good := l.pos, p[:max(0, min(int64(len(p)), l.End-l.pos))]
	l.pos += int64(len(p))
	if l.foreign != nil {
		return len(p), nil
	}
	var own [filestorage.MagicSize]byte
	if pos == 0 && len(good) >= len(own) {
		if _, err := l.file.ReadAt(own[:], 0); err == nil && isMagic(own[:]) { // Python 3 rewrites it in place
			pos, good = pos+int64(len(own)), good[len(own):]
		}
	}
	if err := l.compare(pos, good); err != nil {
		return 0, err
	}
	return l.check.Write(p)
}

func (l *locator) Close() error {
	if l.foreign != nil {
		return nil
	}
	return l.check.Close()
}

func (l *locator) begin(pos int64, h filestorage.TxnHeader) error {
	l.txnPos, l.txn, l.records = pos, h, l.records[:0]
	return nil
}

func (l *locator) record(r filestorage.Record, _ []byte) error {
	l.records = append(l.records, r)
	return nil
}

// end names the transaction and its records in the ranges that they lie in.
func (l *locator) end(end int64) error {
	ranges := within(l.ranges, l.txnPos, end)
	if l.isDamaged && len(ranges) > 0 && l.foreign == nil { // the stored bytes must not replace better ones
		l.foreign = l.other("it differs from the damaged transaction that was backed up at position %d", l.txnPos)
	}
	if l.isDamaged = false; len(ranges) == 0 || l.foreign != nil {
		l.shared = l.shared || end <= l.End
		return nil
	}
	if err := l.mustHaveNoOther(l.txnPos, l.txn); errors.Is(err, ErrOther) {
		l.foreign = err
	} else if l.err = err; err != nil {
		return err
	}
	for i := range ranges {
		ranges[i].Add(l.txn.TID)
	}
	for _, r := range l.records {
		hit := within(ranges, r.Pos, r.Pos+r.RecordLen())
		for i := range hit {
			hit[i].Add(l.txn.TID, r.OID)
		}
	}
	return nil
}
