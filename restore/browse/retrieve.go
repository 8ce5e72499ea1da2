package browse

import (
	"context"
	"errors"
	"io/fs"

	"zodbrepl/filestorage"
	"zodbrepl/incremental/catalog"
	"zodbrepl/internal/fault"
	"zodbrepl/restore/browse/graph"
	"zodbrepl/restore/browse/timeline"
)

// Retrieved is the object of a request in the file that has it.
type Retrieved struct {
	*graph.Found
	File *timeline.File
	// Backup is the last chain, if File is the Data.fs and has later transactions; otherwise it is nil.
	Backup *timeline.File
	Name   *graph.Name
	// IsGone reports that a later file does not have the object.
	IsGone bool
	// Notes say how the name was read, and what else it means.
	Notes []string
}

// Retrieve calls use with an object that is to be put back into a site. It finds the state that Show finds, but
// prefers the backups, whose records are verified. It takes the object from Data.fs only in two cases:
//
//   - Data.fs continues the last chain, and has the object after the end of that chain. use gets the chain too, to
//     verify the records that both have. If use fails, it is called again with the object in the chain.
//   - No backup has the object.
//
// Unless removedIn is 0, the object is the one within the path that this transaction has removed. The moment of the
// request must be that transaction. The errors are those of use and of the search. After a success, the answer has
// each reason why the object may be damaged or outdated.
func Retrieve(ctx context.Context, r Request, removedIn filestorage.TID, use func(Retrieved) error) (*Answer, error) {
	x := &retrieval{Request: r, removedIn: removedIn, use: use}
	hasChoice := r.Repository != nil || r.Others != nil && !r.IsExact
	if r.Data == "" || !hasChoice || timeline.IsSavedEnd(r.Data) {
		s := x.newSearch(r)
		return s.Answer, x.run(ctx, s, nil)
	}

	x.backups = x.newSearch(r)
	x.backups.skipsData = true
	isLatest := r.IsExact && r.At.TID == 0 // that is a recovery point of the backups
	if !isLatest {
		x.backups.beforeFirst = x.tryLaterTransactions
	}
	return x.conclude(ctx, x.run(ctx, x.backups, nil))
}

// retrieval is one call of Retrieve.
type retrieval struct {
	Request
	removedIn filestorage.TID
	use       func(Retrieved) error

	backups *Search
	// isDataKnown reports that Data.fs continues the last chain, so that a search in it would find nothing else.
	isDataKnown bool
	isDataAhead bool    // Data.fs has transactions after the last chain
	taken       *Answer // nil unless use has succeeded with the later transactions of Data.fs
	dataFailure error   // why the later transactions of Data.fs were not used
}

// These end a search early.
var (
	errTakenFromData = errors.New("the object was taken from Data.fs")
	errNothingLater  = errors.New("the backups have the state that was asked for")
)

func (x *retrieval) newSearch(r Request) *Search {
	s := NewSearch(r, &Answer{})
	s.GoesOn = true
	s.removedIn = x.removedIn
	s.NotesNamesakes = x.removedIn == 0
	s.maxExpanded = 0 // a record of any size can be written out
	return s
}

// searchOfData returns a search that reads only Data.fs.
func (x *retrieval) searchOfData() *Search {
	r := x.Request
	r.Repository, r.Others = nil, nil
	return x.newSearch(r)
}

// run calls use with the result of a search. With a backup, that must be a state after its end.
func (x *retrieval) run(ctx context.Context, s *Search, backup *timeline.File) error {
	return s.run(ctx, func(f *timeline.File, found *graph.Found) (more bool, _ error) {
		if found == nil {
			return true, nil
		}
		if backup != nil && found.Removal != nil {
			last, _, err := backup.Last()
			if err != nil || found.Removal.TID <= last.TID {
				return false, errors.Join(err, errNothingLater)
			}
		}
		return false, x.use(Retrieved{Found: found, File: f, Backup: backup, Name: s.Name, IsGone: s.read != nil,
			Notes: s.Answer.Warnings})
	})
}

// tryLaterTransactions looks for the object in the transactions that Data.fs has after the end of a chain. It returns
// nil if the search in the backups is to go on.
func (x *retrieval) tryLaterTransactions(ctx context.Context, backup *timeline.File) error {
	end, _, err := backup.Last()
	if err != nil || x.isMomentWithin(ctx, backup) {
		return err
	}

	s := x.searchOfData()
	s.beforeFirst = func(ctx context.Context, data *timeline.File) error {
		s.doubt = data.Doubt // known damage is in records that the chain has too, and use compares those
		last, _, err := data.Last()
		if err == nil {
			x.isDataAhead = last.TID > end.TID
			x.isDataKnown, err = data.Continues(ctx, end.TID)
		}
		if err == nil && last.TID > end.TID { // a folder may have been renamed since the last backup
			x.backups.Name.Learn(ctx, data.View)
		}
		if err == nil && x.isDataKnown && last.TID > end.TID {
			_, _ = data.Locate(ctx, x.backups.Name.Target()) // only for Path.Gone
		}
		if err == nil && (!x.isDataKnown || last.TID <= end.TID) {
			return errNothingLater
		}
		return err
	}

	err = x.run(ctx, s, backup)
	switch {
	case err == nil:
		x.taken = s.Answer
		return errTakenFromData
	case ctx.Err() != nil:
		return ctx.Err()
	case s.isFound && !errors.Is(err, errNothingLater):
		x.backups.GoesOn = false // an earlier chain has only another object of that name
		x.dataFailure = err
	case !isNotThere(err):
		x.dataFailure = err
	}
	return nil
}

// isMomentWithin reports whether the copy of a chain is known to have all transactions up to the moment.
func (x *retrieval) isMomentWithin(ctx context.Context, backup *timeline.File) bool {
	if x.At.TID == 0 {
		return false
	}
	l, err := catalog.Locate(ctx, backup.Repository, x.At)
	return err == nil && !l.Ends
}

// isNotThere reports whether the error of a search in Data.fs says only that the file or the object does not exist.
func isNotThere(err error) bool {
	return errors.Is(err, errNothingLater) || errors.Is(err, timeline.ErrNotFound) || errors.Is(err, fault.Gap) ||
		errors.Is(err, fs.ErrNotExist)
}

// conclude returns the result of the retrieval after the search in the backups has ended with err.
func (x *retrieval) conclude(ctx context.Context, err error) (*Answer, error) {
	isMissing := errors.Is(err, timeline.ErrNotFound)
	switch {
	case x.taken != nil: // whatever has happened to ctx since
		return x.taken, nil
	case err == nil:
		if x.dataFailure == nil && x.isDataAhead && !x.isDataKnown {
			x.dataFailure = fault.New(nil, "%s does not have the last transaction of the backups", x.Data)
		}
		if x.dataFailure != nil {
			x.backups.Answer.AddProblem("", timeline.Unusable(x.dataFailure))
		}
		return x.backups.Answer, nil
	case isMissing && x.isDataKnown && x.dataFailure != nil: // it is about the object, not about opening the file
		return nil, x.dataFailure
	case isMissing && x.dataFailure != nil:
		return nil, fault.New(nil, "%v", timeline.Unusable(x.dataFailure)).Because(err)
	case !isMissing || x.isDataKnown || x.IsExact:
		return nil, err
	}

	s := x.searchOfData()
	failure := x.run(ctx, s, nil)
	if s.isFound || ctx.Err() != nil {
		return s.Answer, failure
	}
	return nil, err
}
