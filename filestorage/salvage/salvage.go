// Package salvage reads past damaged headers in a Data.fs, so that they keep no other transaction from being backed up
// or recovered. A server does not read the headers of earlier transactions again, and goes on committing after them.
//
// Nothing that it reads is evidence that a file is sound, or that a transaction is missing.
package salvage

import (
	"context"
	"errors"
	"iter"

	"zodbrepl/filestorage"
	"zodbrepl/internal/fault"
)

// Damage is the first damaged header of a stream.
type Damage struct {
	Err error // a *filestorage.CorruptError; nil: there is none
	// Before is the last whole transaction before it in the stream; 0: there is none.
	Before filestorage.TID
}

// Continue makes a Checker continue after damage, and returns where it notes the first. It sets OnDamage and OnEnd.
func Continue(check *filestorage.Checker) *Damage {
	d := &Damage{}
	check.OnEnd = func(int64) error {
		if d.Err == nil {
			d.Before = check.Extent().Last
		}
		return nil
	}
	check.OnDamage = func(e *filestorage.CorruptError) error {
		if d.Err == nil {
			d.Err = e
		}
		return nil
	}
	return d
}

// IsDamage reports whether an error is about a damaged header of the file with that name.
func IsDamage(err error, name string) bool {
	corrupt, ok := errors.AsType[*filestorage.CorruptError](err)
	return ok && corrupt.File == name
}

// Confirm calls read again if it finds a damaged header in the file with that name. One faulty read looks the same,
// and must not mark a backup as damaged.
func Confirm(name string, read func() error) error {
	if err := read(); !IsDamage(err, name) {
		return err
	}
	return read()
}

// Committed is File.Committed up to the last commit, also if that follows damage.
func Committed(ctx context.Context, f *filestorage.File, from int64) (filestorage.Extent, error) {
	all, err := f.Committed(ctx, from)
	for err != nil {
		var next int64
		if next, err = skip(f, all.End, err); err != nil {
			break
		}
		before := all
		all, err = f.Committed(ctx, next)
		if all.Start, all.Transactions = from, all.Transactions+before.Transactions; before.First != 0 {
			all.First = before.First
		}
	}
	return all, err
}

// Transactions is File.Transactions without those that damage hides. The records of the others may be damaged.
func Transactions(f *filestorage.File, from int64) iter.Seq2[filestorage.Transaction, error] {
	return func(yield func(filestorage.Transaction, error) bool) {
		size, err := f.Size()
		if err != nil {
			yield(filestorage.Transaction{}, err)
			return
		}
		for end := from; end < size; {
			for t, err := range f.Transactions(end) {
				if IsDamage(err, f.Name()) {
					break
				}
				if !yield(t, err) || err != nil {
					return
				}
				end = t.End()
			}
			t, found, err := f.FindCommitted(end, size) // damage may also look like the end of the commits
			if !found && err == nil || !yield(t, err) || err != nil {
				return
			}
			end = t.End()
		}
	}
}

// skip returns the position of the next whole transaction, if a scan has failed at pos because of damage.
func skip(f *filestorage.File, pos int64, failure error) (int64, error) {
	if !IsDamage(failure, f.Name()) {
		return 0, failure
	}
	size, err := f.Size()
	if err != nil {
		return 0, err
	}
	t, ok, err := f.FindCommitted(pos+1, size)
	if !ok && err == nil {
		err = failure
	}
	return t.Pos, err
}

// Step returns the next step for the Data.fs at the path data, whose damaged headers no backup can repair.
func Step(data string) fault.Step {
	at := func(ext string) fault.Step { return fault.Text(fault.Quote(data + ext)) }
	return fault.Stepf("do not pack this file or start a ZEO server on it: the server may truncate it at the damage\n"+
		"to keep all transactions but the damaged ones, stop the server, and run as its user, with its Python: "+
		"python -m ZODB.fsrecover %s %s && ln %s %s && rm -f %s && mv %s %s\n"+
		"then check the objects: %s\nif this is the Data.fs of the master, begin a new chain: %s\n"+
		"if the damaged transactions were backed up before a pack, see \"Damage after a pack\" in the manual first",
		at(""), at(".new"), at(""), at(".damaged"), at(".index"), at(".new"), at(""),
		fault.Run("check-fs", "-f", data, "--objects"), fault.Run("backup", "--replaced"))
}
