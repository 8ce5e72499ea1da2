package timeline

import (
	"cmp"
	"context"
	"errors"
	"io"
	"os"

	"zodbrepl/filestorage"
	"zodbrepl/incremental/catalog"
	"zodbrepl/incremental/finding"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/streams"
	"zodbrepl/internal/sys/durable"
	"zodbrepl/internal/sys/lowimpact"
	"zodbrepl/restore/browse/graph"
)

// openData opens the Data.fs up to the moment. The error is of kind Gap if the file does not have that.
func (s *Source) openData(ctx context.Context) (_ *File, _ io.Closer, err error) {
	file, err := durable.Open(s.Data, os.O_RDONLY, 0)
	if err != nil {
		return nil, nil, err
	}
	defer func() {
		if err != nil {
			file.Close()
		}
	}()
	scan, err := filestorage.NewFile(lowimpact.Open(file), s.Data)
	if err != nil {
		return nil, nil, err
	}
	direct, err := filestorage.NewFile(filestorage.OSFile{File: file}, s.Data)
	if err != nil {
		return nil, nil, err
	}
	backups := s.locate(ctx) // first, because a live backup is never ahead of the file
	witness := catalog.Witness(backups)
	f, err := s.openFile(ctx, direct, scan, witness)
	if err != nil {
		return nil, nil, err
	}
	if s.Repository != nil {
		f.Repository, f.describe = s.Repository, describer(s.Repository)
		f.Fulls = backups.Fulls
	}

	if f.Altered = s.knownDamage(ctx); f.Altered != nil && (s.NeedsIntact || s.IsExact) {
		if last, _, err := f.Last(); err == nil && last.TID <= witness {
			return nil, nil, errBackupIsBetter
		}
	}
	return f, file, nil
}

var errBackupIsBetter = errors.New("the backups have the same transactions without the damage")

// knownDamage returns an error if a verification has found bytes of Data.fs changed, and no repair has followed. The
// finding does not list the records, and damage within a text leaves a valid one.
func (s *Source) knownDamage(ctx context.Context) error {
	known, ok := finding.Open(ctx, s.Data, nil).Get(finding.AlteredData)
	if !ok {
		return nil
	}
	return fault.New(fault.Corrupt, "the records that were read may be damaged: %s", known.Problem).
		Remedy("to read the backups instead, give --at latest and no --data\n%s", fault.NextStep(known.Err()))
}

// openFile is openData for a file that is open. direct and scan have the same bytes.
func (s *Source) openFile(ctx context.Context, direct, scan *filestorage.File,
	witness filestorage.TID) (*File, error) {
	f := &File{}
	committed, err := scan.LastCommit(ctx)
	if err != nil {
		return nil, err
	}
	isTorn := committed.Tail == filestorage.TailTorn && s.saved == nil // a master that dies leaves such an end
	if isTorn || committed.Tail == filestorage.TailDamaged {
		f.Doubt = fault.New(fault.Corrupt, "the end of %s cannot be read, so later changes may be missing: %s", s.Data,
			committed.Reason).Remedy("%s", fault.Run("check-fs", "-f", s.Data))
	}
	switch has, err := hasHistory(ctx, graph.NewView(direct, nil, committed.End), witness); {
	case err != nil:
		return nil, err
	case !has && s.IsExact:
		return nil, fault.New(fault.Gap, "%s does not have the transaction %s", s.Data, witness)
	case !has:
		f.Doubt = fault.New(nil, "%s does not have the last transaction of the backups", s.Data).
			Remedy("to read the backups, add --at latest")
	case s.IsExact:
		s.At.TID = cmp.Or(s.At.TID, witness)
	}
	if s.IsExact && s.At.TID != 0 && s.At.TID <= committed.Last {
		f.Doubt = nil
	}
	if s.UsesIndex {
		if f.View, err = s.byIndexFile(ctx, direct, scan, committed.End); err == nil || errors.Is(err, fault.Gap) {
			return f, err
		}
	}
	index, end, err := s.scan(ctx, scan, committed.End)
	f.View = graph.NewView(direct, index, end)
	f.Scan = scan
	return f, err
}

// locate returns how the backups hold the moment, as far as that is known.
func (s *Source) locate(ctx context.Context) catalog.Location {
	if s.Repository == nil {
		return catalog.Location{}
	}
	l, err := catalog.Locate(ctx, s.Repository, s.At)
	if err != nil && !errors.Is(err, fault.Gap) && ctx.Err() == nil {
		s.Log.Warn("Data.fs is read without a comparison with its backups", "err", err)
	}
	return l
}

// Continues returns false if the file is known to have another history than one that ends with a transaction.
func (f *File) Continues(ctx context.Context, last filestorage.TID) (bool, error) {
	return hasHistory(ctx, f.View, last)
}

// hasHistory returns false if a file does not have a transaction, and no pack explains it: the file was cut or rolled
// back, or is that of a former master, or of a standby that lags.
func hasHistory(ctx context.Context, whole graph.View, witness filestorage.TID) (bool, error) {
	if witness == 0 {
		return true, nil
	}
	upTo, isKept, err := whole.UpTo(ctx, witness)
	if err != nil || !isKept {
		return true, err
	}
	last, _, err := upTo.Last()
	return last.TID == witness, err
}

// byIndexFile reads only the transactions after the index file, and the headers of those after the moment.
func (s *Source) byIndexFile(ctx context.Context, direct, scan *filestorage.File, end int64) (v graph.View,
	err error) {
	index, saved, err := direct.LoadIndex(s.Data + ".index")
	if err == nil && saved < end { // a server may have saved it since
		err = s.extend(ctx, scan, index, filestorage.NewChecker(s.Data, saved), end)
	}
	if err != nil {
		return v, err
	}
	v = graph.NewView(direct, index, end)
	v.Scan = scan
	v.Reindex = func() (*filestorage.Index, error) {
		index, _, err := s.scan(ctx, scan, end)
		return index, err
	}
	if s.At.TID == 0 {
		return v, nil
	}
	v, ok, err := v.UpTo(ctx, s.At.TID)
	if !ok && err == nil {
		err = packedAway(s.Data)
	}
	return v, err
}

// scan reads the headers up to the moment, and returns their index and their end.
func (s *Source) scan(ctx context.Context, f *filestorage.File, end int64) (*filestorage.Index, int64, error) {
	index, check := &filestorage.Index{}, filestorage.NewChecker(f.Name(), filestorage.MagicSize)
	check.OnTransaction = func(pos int64, t filestorage.TxnHeader) error {
		switch {
		case s.At.TID == 0 || t.TID <= s.At.TID:
			return nil
		case t.Status == filestorage.StatusPacked:
			return packedAway(f.Name())
		}
		end = pos
		return streams.ErrEnough
	}
	err := s.extend(ctx, f, index, check, end)
	if errors.Is(err, streams.ErrEnough) {
		err = nil
	}
	return index, end, err
}

func (s *Source) extend(ctx context.Context, f *filestorage.File, index *filestorage.Index,
	check *filestorage.Checker, end int64) error {
	check.OnRecord = func(r filestorage.Record, _ []byte) error {
		index.Set(r.OID, r.Pos)
		return nil
	}
	return s.Feed(ctx, f, check, end)
}

// progressStep is how many bytes are read between two reports of progress.
const progressStep = 32 << 20

// Feed is filestorage.File.Feed without the data of records, and with progress.
func (s *Source) Feed(ctx context.Context, f *filestorage.File, check *filestorage.Checker, end int64) error {
	next := check.Accepted() + progressStep
	if check.NoHeads = true; s.Progress != nil && next < end {
		defer s.Progress(end, end)
		check.OnEnd = func(pos int64) error {
			if pos >= next && pos < end {
				s.Progress(pos, end)
				next = pos + progressStep
			}
			return nil
		}
	}
	return f.Feed(ctx, check, end)
}

func packedAway(where string) error {
	return fault.New(fault.Gap, "a pack has removed that recovery point from %s", where).
		Remedy("read a repository with -r, or the Data.fs.old of that pack with -f")
}
