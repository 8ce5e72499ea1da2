package integrity

import (
	"context"
	"slices"

	"zodbrepl/filestorage"
	"zodbrepl/filestorage/objects"
	"zodbrepl/restore/integrity/crossref"
)

// Database is a Data.fs under the name by which other databases refer to it.
type Database struct{ Name, Path string }

// Fit is the result of CrossReferences.
type Fit struct {
	Checked    int64 // references between the databases
	Broken     int64 // of them: the object is missing
	First      Break
	Unknown    []string // the first few names to which references lead, and that no database has
	Unexamined int64    // objects whose references are not known
}

// Break is a reference into another database whose object is missing there.
type Break struct {
	From, To      string // the databases
	Referrer, OID filestorage.OID
}

const few = 20

// CrossReferences checks the strong references that lead from one database into another, as of the last commit of
// each. It takes 12 to 16 bytes of memory for each of their objects.
func CrossReferences(ctx context.Context, databases []Database) (fit Fit, err error) {
	states := map[string]*crossref.Snapshot{}
	for _, db := range databases {
		state, err := crossref.Open(ctx, db.Path)
		if err != nil {
			return fit, err
		}
		defer state.Close()
		if err := state.Index(ctx); err != nil {
			return fit, err
		}
		states[db.Name] = state
	}

	for _, db := range databases {
		unexamined, err := states[db.Name].Foreign(ctx, func(from filestorage.OID, to objects.Reference) {
			fit.add(db.Name, from, to, states)
		})
		if err != nil {
			return fit, err
		}
		fit.Unexamined += unexamined
	}
	return fit, nil
}

func (f *Fit) add(database string, from filestorage.OID, to objects.Reference, states map[string]*crossref.Snapshot) {
	name := string(to.Database)
	state := states[name]
	if state == nil {
		if len(f.Unknown) < few && !slices.Contains(f.Unknown, name) {
			f.Unknown = append(f.Unknown, name)
		}
		return
	}
	if f.Checked++; state.Has(to.OID) {
		return
	}
	if f.Broken++; f.Broken == 1 {
		f.First = Break{From: database, To: name, Referrer: from, OID: to.OID}
	}
}
