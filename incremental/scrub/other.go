package scrub

import (
	"context"
	"errors"
	"fmt"

	"zodbrepl/filestorage"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
)

// Damage destroys transactions, and never makes one: a whole transaction has its position and its tid in each of its
// records, and its length at both ends. So one that the chain does not have in that place shows another file.

func (c *comparison) other(format string, args ...any) error {
	return fmt.Errorf("%w: %s", ErrOther, fmt.Sprintf(format, args...))
}

// holdsLast reports whether Data.fs has the end of the last increment, by its end hash.
func (c *comparison) holdsLast(incs []repository.Increment) (bool, error) {
	if len(incs) == 0 || incs[len(incs)-1].Entry == nil {
		return false, nil
	}
	return incs[len(incs)-1].Boundary().Holds(c.file)
}

// mustBeAligned refuses a file whose headers, up to the first damage, contradict the entries of the chain.
func (c *comparison) mustBeAligned(ctx context.Context) error {
	rest, marked, packedTo := c.Chain, c.Chain[0].Entry != nil, filestorage.TID(0)
	for _, inc := range c.Chain {
		if inc.Entry != nil {
			packedTo = max(packedTo, inc.Entry.Data.PackedTo)
		}
	}
	for t, err := range c.file.Transactions(filestorage.MagicSize) {
		for len(rest) > 0 && (rest[0].End <= t.Pos || rest[0].MD5 == "") {
			rest = rest[1:]
		}
		switch {
		case errors.Is(err, fault.Corrupt), errors.As(err, new(*filestorage.ShrunkError)),
			err == nil && len(rest) == 0:
			return nil
		case err != nil:
			return err
		case ctx.Err() != nil:
			return ctx.Err()
		}
		inc := rest[0]
		marked = marked && t.Status == filestorage.StatusPacked
		switch {
		case t.End() > inc.End:
			return c.other("no transaction ends at position %d", inc.End)
		case marked && t.TID > packedTo && isConsistent(t):
			return c.other("it was packed since")
		case t.End() == inc.End && inc.Entry != nil && t.TID != inc.Entry.Data.LastTID && isConsistent(t):
			return c.other("another transaction, %s, ends at position %d", t.TID, inc.End)
		}
	}
	return nil
}

// isConsistent reports whether a transaction has records, and all of them have its tid.
func isConsistent(t filestorage.Transaction) (ok bool) {
	for r, err := range t.Records() {
		if ok = err == nil && r.TID == t.TID; !ok {
			break
		}
	}
	return ok
}

// mustHaveNoOther refuses a file that has another transaction where the chain has the one with that header.
func (c *comparison) mustHaveNoOther(pos int64, h filestorage.TxnHeader) error {
	for at, end := pos, min(pos+h.RecordLen(), c.End); at < end; {
		t, ok, err := c.file.FindCommitted(at, end)
		if !ok || err != nil {
			return err
		}
		if (t.Pos != pos || t.TID != h.TID || t.Length != h.Length) && isConsistent(t) {
			return c.other("it has transaction %s at position %d", t.TID, t.Pos)
		}
		at = t.Pos + 1
	}
	return nil
}

// mustBeDataFile refuses a file of which nothing shows that it ever was this Data.fs.
func (c *comparison) mustBeDataFile() error {
	var magic [filestorage.MagicSize]byte
	n, _ := c.file.ReadAt(magic[:], 0) // it was read before
	if n == len(magic) && (c.intact || isMagic(magic[:]) || magic == [len(magic)]byte{}) {
		return nil
	}
	return c.other("it is not a FileStorage file")
}

func isMagic(b []byte) bool { return string(b) == "FS30" || string(b) == "FS21" }
