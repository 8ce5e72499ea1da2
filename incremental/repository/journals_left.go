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
	// Own is the master's repository, if Data.fs comes next: it may have what a pack has removed. It may be nil.
	Own      backend.Source
	Replaced bool // what comes next may lack transactions, although no pack explains it
	Log      *slog.Logger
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

// Settle looks at the journals behind some entries. What comes next has what they brought, with four exceptions:
//
//   - The master was put back to an older copy. That is refused, as ErrWentBack, unless Replaced is set.
//   - The journal is of an earlier epoch: its master went on after this host was promoted.
//   - The journal is damaged, so that its last transaction is not known.
//   - A pack has probably removed that transaction, but neither Data.fs.old nor an increment has it.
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
		last, fate := end.last, isObsolete
		if err == nil && last != 0 {
			fate, err = l.fate(ctx, data, p, epoch, of, last)
		}
		if err == nil && fate != isLost && (end.isDamaged || fate == isProbablyPacked) {
			err = l.keepInDoubt(ctx, p, of, end)
		}
		if err != nil {
			return err
		}
		if fate != isLost || hasSegments(p) && isInNextDelta(ctx, p, of, last) {
			continue
		}
		if of.Epoch == epoch && !l.Replaced {
			return l.refusal(p, last)
		}
		file, how := journal.Name(of), "set aside"
		if hasSegments(p) {
			_, err = markAside(ctx, p, of)
		} else {
			how = "renamed"
			file, err = putAside(ctx, p, file)
		}
		if err != nil {
			return err
		}
		l.Log.Warn("a journal has transactions that are not in Data.fs: the journal was "+how, "repository", p,
			"file", file, "tid", last, "next", fault.Stepf("to recover them: %s",
				fault.Run("recover", "-r", p, "--at", last, "-o", "lost.fs", "--blobs", "lost-blobs")))
	}
	return nil
}

// keepInDoubt takes a journal out of the history that is not known to have a lost transaction, nor to have none.
// Without a Log, the caller only asks whether transactions are lost, and writes nothing there.
func (l LeftJournals) keepInDoubt(ctx context.Context, p backend.Place, of history.Name, end journalEnd) (err error) {
	file := journal.Name(of)
	switch {
	case l.Log == nil:
		return nil
	case hasSegments(p):
		_, err = markAside(ctx, p, of)
	default:
		file, err = putAside(ctx, p, file)
	}
	switch {
	case err != nil:
	case !end.isDamaged:
		l.Log.Info("a pack has probably removed the last transaction of a journal: the journal was set aside",
			"repository", p, "file", file, "tid", end.last)
	default:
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
