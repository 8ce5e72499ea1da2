package restore

import (
	"cmp"
	"context"
	"io"
	"iter"
	"slices"

	"zodbrepl/filestorage"
	"zodbrepl/filestorage/salvage"
	"zodbrepl/incremental/catalog"
	"zodbrepl/incremental/repository"
)

// surplus is what an old output has, and what no other copy is known to have. It begins as the whole file, and only
// evidence makes it smaller.
type surplus struct {
	tids []filestorage.TID // of committed transactions, sorted
	// doubt is why other bytes may be the last copy of something; "" if none are.
	doubt string
	// unread is the failure to read an increment that may have some of the tids.
	unread error

	omitsEmpty bool // transactions that change no object
}

const (
	doubtOfOutput = "it has damaged bytes, which may be from commits that no backup has"
	doubtOfBackup = "its backup has damaged records, which may be intact in it"
	doubtOfOrigin = "no backup has some of its commits: probably a pack has removed them, but they may be its own"
)

// surplusOf compares an old output with the verified result of the recovery, and then with the other increments.
func (r *recovery) surplusOf(ctx context.Context, old, result *filestorage.File) (s surplus, err error) {
	s.omitsEmpty = r.InPlace
	size, err := old.Size()
	if err != nil {
		return s, err
	}
	if r.inherited() != nil {
		if same, err := addsNothing(ctx, old, result, 0, size); same || err != nil {
			return s, err
		}
		s.doubt = doubtOfBackup
	}
	if err := s.compare(ctx, old, size, result); err != nil || len(s.tids) == 0 {
		return s, err
	}
	verified, err := result.Size()
	if err != nil {
		return s, err
	}
	if r.reused.chain != "" { // the result is not from the repository alone
		verified = 0
	}
	for _, c := range slices.Backward(r.catalog.Chains) {
		last := c.Last().Entry
		if len(s.tids) == 0 || r.catalog.Repo.IsAbridged(c.Stamp) && last != nil && s.tids[0] > last.Data.LastTID {
			continue
		}
		if c, err = r.catalog.Whole(ctx, c); err != nil {
			return s, err
		}
		// A journal is no lasting copy.
		incs := slices.DeleteFunc(slices.Clone(c.Increments), catalog.IsJournal)
		for c.Stamp == r.res.Chain && len(incs) > 0 && incs[0].End <= verified {
			incs = incs[1:]
		}
		s.subtractChain(ctx, r.catalog.Repo, incs)
	}
	return s, ctx.Err()
}

// compare accounts for every byte of old, which has that size. Both files are read at the same time: their headers,
// and the bytes between the transactions of old.
func (s *surplus) compare(ctx context.Context, old *filestorage.File, size int64, result *filestorage.File) error {
	doubtUnlessKnown := func(from, to int64) error {
		isKnown, err := addsNothing(ctx, old, result, afterShared(old, result, from, to), to)
		if !isKnown {
			s.doubt = doubtOfOutput
		}
		return err
	}
	next, stop := iter.Pull2(salvage.Transactions(result, result.First()))
	defer stop()
	at, err, more := next()
	end, last, isOrdered := int64(filestorage.MagicSize), filestorage.TID(0), true
	for t, oerr := range salvage.Transactions(old, old.First()) {
		for more && err == nil && at.TID < t.TID {
			at, err, more = next()
		}
		if err = cmp.Or(err, oerr, ctx.Err()); err != nil {
			return err
		}
		isShared := more && at.TID == t.TID
		if !isShared && !(s.omitsEmpty && t.IsEmpty()) {
			s.tids = append(s.tids, t.TID)
		}
		// A transaction at the same position in both files has the same past.
		if t.Pos > end && !(isShared && at.Pos == t.Pos) {
			if err := doubtUnlessKnown(end, t.Pos); err != nil {
				return err
			}
		}
		end, last, isOrdered = t.End(), t.TID, isOrdered && t.TID > last
	}
	if !isOrdered { // by a clock or by damage: the merge has passed over common transactions
		slices.Sort(s.tids)
		var found []filestorage.TID
		for t, err := range salvage.Transactions(result, result.First()) {
			if err != nil {
				return err
			}
			if s.has(t.TID) {
				found = append(found, t.TID)
			}
		}
		s.subtract(found)
	}
	if size-end <= filestorage.TxnHeaderSize || isVote(old, end, size) {
		return nil
	}
	return doubtUnlessKnown(end, size)
}

// afterShared passes over the transactions from a commit boundary up to the position to that are damaged in old, but
// whose header or first record still has the tid of the transaction that result has there.
func afterShared(old, result *filestorage.File, pos, to int64) int64 {
	for pos < to {
		t, err := result.TransactionAt(pos)
		if err != nil {
			break
		}
		header, _ := old.TransactionAt(pos) // both return what they have read, also if it is invalid
		record, _ := old.RecordAt(pos + t.HeaderLen())
		if header.TID != t.TID && record.TID != t.TID {
			break
		}
		pos = t.End()
	}
	return pos
}

// isVote reports whether the bytes from a commit boundary to the end of a file are known to be one transaction that
// was never committed.
func isVote(f *filestorage.File, pos, size int64) bool {
	var b [filestorage.TxnHeaderSize]byte
	if n, _ := f.ReadAt(b[:], pos); n < len(b) {
		return false
	}
	var h filestorage.TxnHeader
	h.Decode(b[:])
	const largestFile = 1 << 48
	return h.Status == filestorage.StatusVoted && h.Length < largestFile && pos+h.RecordLen() >= size
}

// addsNothing reports whether each byte of old between two positions is zero, or is the byte that result has there.
func addsNothing(ctx context.Context, old, result io.ReaderAt, from, to int64) (bool, error) {
	const piece = 64 << 10
	mine, theirs := make([]byte, piece), make([]byte, piece)
	for ; from < to; from += piece {
		mine = mine[:min(piece, to-from)]
		if n, err := old.ReadAt(mine, from); n < len(mine) || ctx.Err() != nil {
			return false, cmp.Or(ctx.Err(), err)
		}
		n, _ := result.ReadAt(theirs, from) // it may end before old does
		for i, b := range mine {
			if b != 0 && (i >= n || b != theirs[i]) {
				return false, nil
			}
		}
	}
	return true, nil
}

// subtractChain removes the tids that can be recovered from a chain: the increment that has one is verified, and so
// is each before it.
func (s *surplus) subtractChain(ctx context.Context, repo catalog.Reader, incs []repository.Increment) {
	for len(incs) > 0 && !s.mayBeIn(incs[len(incs)-1]) {
		incs = incs[:len(incs)-1]
	}
	for _, inc := range incs {
		if len(s.tids) == 0 {
			return
		}
		found, err := catalog.Fold(ctx, repo, inc, s.find)
		if err != nil {
			s.unread = cmp.Or(s.unread, err)
			return
		}
		if _, isDamaged := inc.GoodChain(); isDamaged && len(found) > 0 {
			s.doubt = doubtOfBackup
		}
		s.subtract(found)
	}
}

// find is the visitor of the tids that an increment has.
func (s *surplus) find(scan *filestorage.Checker) func() []filestorage.TID {
	var found []filestorage.TID
	scan.OnTransaction = func(_ int64, h filestorage.TxnHeader) error {
		if s.has(h.TID) {
			found = append(found, h.TID)
		}
		return nil
	}
	return func() []filestorage.TID { return found }
}

func (s *surplus) has(tid filestorage.TID) bool {
	_, ok := slices.BinarySearch(s.tids, tid)
	return ok
}

func (s *surplus) subtract(found []filestorage.TID) {
	for len(found) > 0 && len(s.tids) > 0 && found[0] == s.tids[0] { // a rollback over many increments stays linear
		found, s.tids = found[1:], s.tids[1:]
	}
	if len(found) > 0 {
		slices.Sort(found)
		s.tids = slices.DeleteFunc(s.tids, (&surplus{tids: found}).has)
	}
}

// mayBeIn reports whether one of the tids lies between the first and the last transaction of an increment.
func (s *surplus) mayBeIn(inc repository.Increment) bool {
	if inc.Entry == nil {
		return true
	}
	i, _ := slices.BinarySearch(s.tids, inc.Entry.Data.FirstTID)
	return i < len(s.tids) && s.tids[i] <= inc.Entry.Data.LastTID
}
