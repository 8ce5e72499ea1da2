package scrub

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"syscall"

	"zodbrepl/filestorage"
	"zodbrepl/incremental/catalog"
	"zodbrepl/incremental/continuity"
	"zodbrepl/incremental/finding"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/sys/nodename"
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
			return c.other("transaction %s has the mark of a later pack", t.TID)
		case t.End() == inc.End && inc.Entry != nil && t.TID != inc.Entry.Data.LastTID && isConsistent(t):
			return c.other("another transaction, %s, ends at position %d", t.TID, inc.End)
		}
	}
	return nil
}

// isConsistent reports whether a transaction has records, and all of them have its tid.
func isConsistent(t filestorage.Transaction) bool { return hasRecordsOf(t, t.TID) }

func hasRecordsOf(t filestorage.Transaction, tid filestorage.TID) (ok bool) {
	for r, err := range t.Records() {
		if ok = err == nil && r.TID == tid; !ok {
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

// explain returns the error about a file that differs from the newest chain for a reason, in the words that a backup
// has for it.
func (o FileOptions) explain(ctx context.Context, newest []repository.Increment, reason error) error {
	repo := o.Sources[0]
	c := continuity.Case{File: filestorage.NewPart(o.Data, o.Path, filestorage.MagicSize), Repository: repo,
		Jobs: o.Jobs}
	lost, _ := finding.Open(ctx, "", repo).Get(finding.LostTransactions)
	c.Bytes, c.Refused.TID, c.IsStranger = continuity.Unlike, lost.TID, true
	if last, ok := lastLogged(newest); ok {
		c.End, c.IsStranger = last.Boundary(), !o.wrote(ctx, last)
	}
	c.Newest.TID = max(c.End.LastTID, newest[len(newest)-1].LastJournalTID())
	if o.MaxTime > 0 {
		c.Budget = continuity.Glance
	}
	var v continuity.Verdict
	_, err := filestorage.NewFile(o.Data, o.Path)
	if err == nil && o.Applied.Position == 0 { // a standby may lag
		v, _ = c.Decide(ctx)
	}
	e := fault.New(fault.Diverged, "%s cannot be compared with %s", o.Path, repo).Because(reason)
	switch {
	case errors.Is(err, filestorage.ErrNotFileStorage) && o.Applied.Position > 0:
		return e.Remedy("%s", o.rejoinStep())
	case errors.Is(err, filestorage.ErrNotFileStorage):
		return e.Remedy("check the path; if this file was the Data.fs, stop the server and recover it: %s",
			fault.Run("recover", "-r", repo, "-o", o.Path))
	case v.Relation == continuity.Foreign && v.IsCertain: // where the two differ is of no interest
		e = v.Refusal(o.Path, repo.String(), "").Keeping("nothing was changed")
		e.Kind = errors.Join(e.Kind, reason)
		return e.Remedy("check both paths: give the repository into which this Data.fs is backed up")
	case v.Relation == continuity.Foreign, v.Relation == continuity.RolledBack && !c.IsStranger:
		return v.Refusal(o.Path, repo.String(), "").Because(reason)
	case v.Relation == continuity.Packed && !c.IsStranger:
		e.Kind = continuity.ErrPacked
		e.What += ", since it was packed or rewritten after the last backup"
		return e.Remedy("back it up; that compares it as well: %s", fault.Run("backup"))
	}
	return e.Remedy("if the master's Data.fs was packed, back it up; that compares it as well: %s\n"+
		"otherwise check the path and the repository, and see how the two differ: %s",
		fault.Run("backup"), fault.Run("diff", o.Path, repo))
}

func (o FileOptions) rejoinStep() fault.Step {
	return fault.Stepf("unless the service runs it, stop watch for this command: %s",
		fault.Run("rejoin", "--data", o.Path, "--from", o.Sources[0]))
}

// lastLogged returns the last increment of a chain that has an entry.
func lastLogged(chain []repository.Increment) (repository.Increment, bool) {
	for _, inc := range slices.Backward(chain) {
		if inc.Entry != nil {
			return inc, true
		}
	}
	return repository.Increment{}, false
}

// wrote reports whether an increment was made of the file at Path, also under another node name.
func (o FileOptions) wrote(ctx context.Context, inc repository.Increment) bool {
	own, err := os.Stat(o.Path)
	written, werr := os.Stat(inc.Entry.Entry.Path)
	if err != nil || werr != nil || !os.SameFile(own, written) {
		return false
	}
	host, _ := nodename.Get(ctx)
	stat, _ := own.Sys().(*syscall.Stat_t)
	read := inc.Entry.Data.Source
	return inc.Entry.Host == history.Printable(host) || read != nil && stat != nil && read.Inode == stat.Ino
}

// behind judges a file that was compared with less than all of the newest chain. The master's must have it all, and
// a standby's what it has applied. Any other may be an earlier recovery point, but none ends inside a transaction.
func (o FileOptions) behind(ctx context.Context, r *Report, newest []repository.Increment) (isEarlier bool, _ error) {
	size, err := o.Data.Size()
	end := newest[len(newest)-1]
	last, isLogged := lastLogged(newest)
	switch isNewest := r.Chain == newest[0].Stamp; {
	case err != nil:
		return false, err
	case size < o.Applied.Position:
		return false, fault.New(continuity.ErrTruncated, "%s is truncated: it has %d bytes, and %d were applied",
			o.Path, size, o.Applied.Position).Remedy("%s", o.rejoinStep())
	case o.Applied.Position > 0, isNewest && r.End >= end.End:
		return false, nil
	case isLogged && o.wrote(ctx, last):
		err := o.explain(ctx, newest, fmt.Errorf("it has the backed-up bytes only up to position %d, and does not "+
			"continue %s", r.End, end.File))
		if isNewest && r.End >= last.End && catalog.IsJournal(end) && !errors.Is(err, repository.ErrWentBack) {
			return false, nil // a pack has changed only what the journal has
		}
		return false, err
	case r.End < size || size <= filestorage.MagicSize || r.IsDamaged():
		return true, nil
	}
	_, isBoundary, err := filestorage.NewPart(o.Data, o.Path, filestorage.MagicSize).LastBefore(size)
	if isBoundary || err != nil {
		return isBoundary, err
	}
	return false, fault.New(continuity.ErrTruncated, "%s is truncated: it ends at position %d, inside a transaction",
		o.Path, size).Remedy("stop any server that uses it, and recover it: %s",
		repository.RecoverCommand(o.Sources[0].String(), o.Path, ""))
}
