package repository

import (
	"context"
	"errors"
	"io"
	"io/fs"
	"log/slog"
	"os"
	"slices"

	"zodbrepl/filestorage"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/backend/dirlimit"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/journal"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/streams"
)

// LeftJournals are those that earlier live backups have left in a place where something else is written next.
type LeftJournals struct {
	Data  string // path of the live Data.fs; "": it is on another host
	Blobs string // its blob directory, for what a person is told; "": it is not known
	// Repository is the one whose increments come next: it may have what Data.fs has lost. nil: Data.fs comes next.
	Repository backend.Source
	Replaced   bool // what comes next may lack transactions, although no pack explains it
	Log        *slog.Logger
}

// Before settles the journals that continue the head of a place's log, before the next entry is created there. Usually
// there are none, which costs two looks.
func (l LeftJournals) Before(ctx context.Context, p backend.Place, head history.Name) error {
	before := head
	before.Number-- // its journal may continue the head until the next one has begun
	found, opened := l.Replaced, history.Name{}
	for _, of := range []history.Name{head, before} {
		if found {
			break
		}
		err := streams.TryOpen(ctx, p, journal.Name(of))
		if err == nil {
			opened = of
		}
		found = err == nil || errors.Is(err, backend.ErrSealed) || hasSegments(p) && isUndecodable(err)
		if !found && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	if !found {
		return nil
	}
	all, err := UnsettledJournals(ctx, p, head)
	if err != nil {
		return err
	}
	if opened != (history.Name{}) && !hasSegments(p) && !slices.Contains(all, opened) { // the listing is incomplete
		all = append(all, opened)
	}
	return l.Settle(ctx, p, head.Epoch, slices.DeleteFunc(all, func(of history.Name) bool {
		return of.Epoch != head.Epoch
	}))
}

// Settle looks at the journals behind some entries. What comes next has what they brought, with three exceptions:
//
//   - The master was put back to an older copy. That is refused, as ErrWentBack, unless Replaced is set.
//   - The journal is of an earlier epoch: its master went on after this host was promoted.
//   - The journal is damaged, so that its last transaction is not known.
//
// No other copy may be left of those transactions. So such a journal is renamed, or marked if it is in segments,
// and never removed.
func (l LeftJournals) Settle(ctx context.Context, p backend.Place, epoch int, behind []history.Name) error {
	if len(behind) == 0 {
		return nil
	}
	data, closer, err := l.open(ctx)
	switch {
	case err == nil:
		defer closer.Close()
	case l.Repository == nil:
		return err
	default:
		l.Data = ""
	}
	for _, of := range behind {
		end, err := confirmedJournalEnd(ctx, p, of)
		last, lost := end.last, false
		if err == nil && last != 0 {
			lost, err = l.lost(ctx, data, p, epoch, of, last)
		}
		if err == nil && !lost && end.isDamaged {
			err = l.keepDamaged(ctx, p, of)
		}
		if err != nil {
			return err
		}
		if !lost || hasSegments(p) && isInNextDelta(ctx, p, of, last) {
			continue
		}
		if of.Epoch == epoch && !l.Replaced {
			return l.refusal(p, last)
		}
		if hasSegments(p) {
			mark, err := markAside(ctx, p, of)
			if err != nil {
				return err
			}
			l.Log.Warn("a journal has transactions that are not in Data.fs: the journal was set aside", "repository",
				p,
				"file", journal.Name(of), "tid", last, "next", "to recover them, copy the repository; in the copy, "+
					"remove "+mark+", and the entries after "+of.String()+" with their data")
			continue
		}
		aside, err := putAside(ctx, p, journal.Name(of))
		if err != nil {
			return err
		}
		l.Log.Warn("a journal has transactions that are not in Data.fs: the journal was renamed", "repository", p,
			"file", aside, "tid", last, "next", "to recover them, copy the repository; in the copy, remove *.dat and "+
				"the entries after "+of.String()+" with their data, and give the journal its original name")
	}
	return nil
}

// keepDamaged takes a journal out of the history whose readable transactions come next, and whose others are unknown.
// Without a Log, the caller only asks whether transactions are lost, and writes nothing there.
func (l LeftJournals) keepDamaged(ctx context.Context, p backend.Place, of history.Name) (err error) {
	file := journal.Name(of)
	switch {
	case l.Log == nil:
		return nil
	case hasSegments(p):
		_, err = markAside(ctx, p, of)
	default:
		file, err = putAside(ctx, p, file)
	}
	if err == nil {
		l.Log.Warn("a damaged journal may have transactions that are not in Data.fs: the journal was set aside",
			"repository", p, "file", file, "next", "if the site is missing no commit, remove the journal")
	}
	return err
}

// open opens the file that the server commits into: Data.fs, unless that was replaced under it.
func (l LeftJournals) open(ctx context.Context) (*filestorage.File, io.Closer, error) {
	var server filestorage.Server
	var err error
	if l.Data != "" {
		server, err = filestorage.FindServer(ctx, l.Data, filestorage.KnownFile{})
	}
	switch {
	case err != nil:
		return nil, nil, err
	case !server.Astray:
		return filestorage.Open(l.Data)
	case server.File == "":
		return nil, nil, server.Err(l.Data)
	}
	f, err := os.Open(server.File)
	if err != nil {
		return nil, nil, err
	}
	data, err := filestorage.NewFile(filestorage.OSFile{File: f}, l.Data)
	if err != nil {
		f.Close()
	}
	return data, f, err
}

// lost reports whether what comes next lacks the last transaction of a journal, and no pack explains it. data may be
// nil. epoch is that of the place.
func (l LeftJournals) lost(ctx context.Context, data *filestorage.File, p backend.Source, epoch int, of history.Name,
	tid filestorage.TID) (bool, error) {
	if data != nil {
		has, packed, err := Keeps(ctx, data, tid)
		if packed && !isInNextDelta(ctx, p, of, tid) {
			packed, err = l.mayBePacked(ctx, p, epoch, of, tid)
			if packed {
				packed, err = packExplains(ctx, data, p, of)
			}
		}
		if err != nil || has || packed {
			return false, err
		}
	}
	if l.Repository == nil || l.Replaced {
		return true, nil
	}
	_, has, err := FindTransaction(ctx, l.Repository, tid)
	return !has, err
}

// mayBePacked reports whether the history is known to have gone on with the last transaction of a journal, so that a
// pack may have removed it. A promotion may have left it behind, and Replaced announces a rollback.
func (l LeftJournals) mayBePacked(ctx context.Context, p backend.Source, epoch int, of history.Name,
	tid filestorage.TID) (bool, error) {
	switch {
	case l.Replaced:
		return false, nil
	case l.Repository != nil: // it has a promotion before the place does
		p = l.Repository
	case of.Epoch == epoch:
		return true, nil
	}

	log := ReadLog(p)
	sight := log.Sight(ctx, history.Line{}, history.Hint{})
	head := sight.Line().At
	if sight.Err != nil || head.Epoch < epoch {
		return false, sight.Err
	}
	zeros, err := log.Zeros(ctx, head)
	return err == nil && history.LeftBehind(zeros, of.Epoch, tid) == nil, err
}

// packExplains reports whether no object of a journal has an older revision in Data.fs. Where damage or writer.key
// prevents that comparison, the marks of the pack are all the evidence that there is.
func packExplains(ctx context.Context, data *filestorage.File, p backend.Source, of history.Name) (bool, error) {
	j, err := readFrames(ctx, p, of)
	var known RevisionSet
	for i := 0; i < len(j.frames) && err == nil; i++ {
		scan := filestorage.NewChecker(journal.Name(of), j.frames[i].Start)
		scan.OnRecord = func(r filestorage.Record, _ []byte) error { known.Add(r); return nil }
		_, err = scan.Write(j.frames[i].Raw)
	}
	var lost filestorage.TID
	if err == nil {
		lost, err = known.FirstLost(ctx, data)
	}
	if errors.Is(err, backend.ErrSealed) {
		err = nil
	}
	return lost == 0, unlessUnusable(err)
}

func (l LeftJournals) refusal(p backend.Place, lost filestorage.TID) error {
	if l.Data != "" {
		return WentBack(l.Data, p.String(), l.Blobs, lost).Keeping("the journal and the increments are unchanged")
	}
	without := fault.Text("ship to a new, empty target")
	if backend.AbilitiesOf(p).Has(backend.CanRename) {
		without = fault.Stepf("quarantine the target's contents and ship everything again: %s",
			fault.Run("ship", "-r", l.Repository, "--all", "--anew", "--target", p))
	}
	return fault.New(ErrWentBack, "%s is missing transaction %s (%s), which a live backup has copied to %s",
		l.Repository, lost, fault.Time(lost.Time()), p).Keeping("the journal and the increments are unchanged").
		Remedy("to keep the transactions, back up and ship from the master\n"+
			"to continue without the transactions, %s", without)
}

// putAside renames a file of a place to quarantine, and returns its name there.
func putAside(ctx context.Context, p backend.Place, name string) (string, error) {
	if err := backend.Require(p, backend.CanRename, "quarantine"); err != nil {
		return "", err
	}
	aside, err := freeQuarantineName(ctx, p, name, func(string) bool { return false })
	if err != nil {
		return "", err
	}
	if err = p.Rename(ctx, name, aside); errors.Is(err, fs.ErrNotExist) {
		err = nil // somebody was faster
	}
	return aside, err
}

// Journals returns the entries behind which a place has a journal.
func Journals(ctx context.Context, p backend.Source) (behind []history.Name, err error) {
	files, err := dirlimit.ListIfAny(ctx, p, journal.Dir)
	for _, f := range files {
		if of, err := history.ParseName(f.Name()); err == nil {
			behind = append(behind, of)
		}
	}
	return behind, err
}
