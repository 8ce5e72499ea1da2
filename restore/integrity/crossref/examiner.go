package crossref

import (
	"cmp"
	"context"
	"log/slog"
	"slices"

	"zodbrepl/filestorage"
	"zodbrepl/filestorage/objects"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/finding"
	"zodbrepl/internal/fault"
)

// The finding about broken references into a database. check-fs records those within it at a lesser depth.
const (
	Kind  = finding.DanglingReferences
	Depth = finding.Thorough
)

// Database is a Data.fs under the name by which other databases refer to it.
type Database struct {
	Name, Data string
	Storage    string // its name in the configuration, for suggested commands; "": the same as Name
	IsStandby  bool
	Err        error // why it must not be read
	// Repository takes the finding if the directory of Data.fs does not. nil: there is none.
	Repository backend.Source
	// FindWhole sets the newest whole state of missing objects, as integrity.FindWhole does. nil: no backups.
	FindWhole func(context.Context, []objects.Problem) error
}

// Examiner examines the databases of a host for one command. It is for one goroutine.
type Examiner struct {
	databases []Database
	outgoing  map[string]Outgoing
}

// NewExaminer returns an examiner that has read nothing yet.
func NewExaminer(databases []Database) *Examiner {
	return &Examiner{databases: databases, outgoing: map[string]Outgoing{}}
}

// Outgoing says where the references of a database lead.
type Outgoing struct {
	Known      []string // the names of other databases of the Examiner
	Unknown    []string // the first few other names
	Unexamined int64    // objects whose references are not known
	Err        error
}

const maxUnknown = 20

// Outgoing reads a database, unless it has done so before.
func (e *Examiner) Outgoing(ctx context.Context, name string) Outgoing {
	out, isRead := e.outgoing[name]
	if !isRead && len(e.databases) > 1 {
		out.Err = e.readOutgoing(ctx, e.database(name), &out)
		e.outgoing[name] = out
	}
	return out
}

func (e *Examiner) readOutgoing(ctx context.Context, db Database, out *Outgoing) error {
	if db.Err != nil {
		return db.Err
	}
	s, err := Open(ctx, db.Data)
	if err != nil {
		return err
	}
	defer s.Close()
	if err := s.Index(ctx); err != nil {
		return err
	}

	out.Unexamined, err = s.Foreign(ctx, func(_ filestorage.OID, to objects.Reference) {
		name := string(to.Database)
		switch {
		case slices.Contains(out.Known, name), slices.Contains(out.Unknown, name):
		case name != db.Name && e.database(name).Data != "": // ZODB names no database in a reference within it
			out.Known = append(out.Known, name)
		case len(out.Unknown) < maxUnknown:
			out.Unknown = append(out.Unknown, name)
		}
	})
	return err
}

// database returns the zero value for an unknown name.
func (e *Examiner) database(name string) Database {
	if i := slices.IndexFunc(e.databases, func(db Database) bool { return db.Name == name }); i >= 0 {
		return e.databases[i]
	}
	return Database{}
}

// sources returns the databases whose references lead into one, directly or through others. unread is the first reason
// why there may be more.
func (e *Examiner) sources(ctx context.Context, to string) (sources []Database, unread error) {
	reached := []string{to}
	for i := 0; i < len(reached); i++ {
		for _, db := range e.databases {
			if slices.Contains(reached, db.Name) {
				continue
			}

			out := e.Outgoing(ctx, db.Name)
			unread = cmp.Or(unread, out.Err)
			if out.Err == nil && slices.Contains(out.Known, reached[i]) {
				reached = append(reached, db.Name)
				sources = append(sources, db)
			}
		}
	}
	return sources, unread
}

// Report is the result for the references into one database.
type Report struct {
	IsReferredTo bool
	// Mendable are the breaks whose objects a backup has, or may have. Lost are the others, which get no finding.
	Mendable, Lost []Break
	// Unread is the first reason why there may be more breaks. Any database that cannot be read may have some.
	Unread error
}

// Examine checks the references into a database, and records or ends its finding.
func (e *Examiner) Examine(ctx context.Context, log *slog.Logger, name string) Report {
	to := e.database(name)
	if to.Err != nil {
		return Report{Unread: to.Err}
	}
	if to.IsStandby {
		return e.examineStandby(ctx, log, to)
	}

	record := to.findings(ctx)
	from, unread := e.sources(ctx, name)
	isStandby := func(db Database) bool { return db.IsStandby }
	if i := slices.IndexFunc(from, isStandby); i >= 0 {
		unread = fault.New(nil, "this host is a standby of %s, and not of %s", from[i].Name, name)
		from = slices.DeleteFunc(from, isStandby)
	}

	mendable, lost, err := confirmedBreaks(ctx, from, to)
	report := Report{IsReferredTo: len(from) > 0, Mendable: mendable, Lost: lost, Unread: cmp.Or(err, unread)}
	if len(mendable) > 0 {
		record.Keep(ctx, log, FindingOf(to, mendable))
	} else if report.Unread == nil {
		end(ctx, log, record)
	}
	return report
}

// examineStandby can only end a finding, which is from the time when this node was the master.
func (e *Examiner) examineStandby(ctx context.Context, log *slog.Logger, to Database) Report {
	if _, hasFinding := Recorded(ctx, to); !hasFinding {
		return Report{}
	}

	_, err := e.Recheck(ctx, log, to.Name)
	return Report{Unread: err}
}

// confirmedBreaks returns the breaks that exist both before and after the search in the backups. A backup has an
// object only after its commit, so one that is still missing after the search does not just wait for that commit.
func confirmedBreaks(ctx context.Context, from []Database, to Database) (mendable, lost []Break, _ error) {
	suspects, err := findBreaks(ctx, from, to)
	if err != nil || len(suspects) == 0 {
		return nil, nil, err
	}

	whole, unsearched := wholeStates(ctx, to, suspects)

	breaks, err := findBreaks(ctx, from, to)
	if err != nil {
		return nil, nil, err
	}
	for _, b := range breaks {
		state, isSuspect := whole[b.OID]
		b.Whole = state
		switch {
		case !isSuspect:
		case state != 0 || unsearched != nil:
			mendable = append(mendable, b)
		default:
			lost = append(lost, b)
		}
	}
	return mendable, lost, nil
}

// wholeStates returns Break.Whole for the object of each break. After an error, a backup may have those with 0.
func wholeStates(ctx context.Context, to Database, breaks []Break) (map[filestorage.OID]filestorage.TID, error) {
	states := map[filestorage.OID]filestorage.TID{}
	var missing []objects.Problem
	for _, b := range breaks {
		if _, isListed := states[b.OID]; !isListed {
			states[b.OID] = 0
			missing = append(missing, objects.Problem{Kind: objects.Missing, OID: b.OID, Class: b.Class})
		}
	}
	if to.FindWhole == nil {
		return states, nil
	}

	err := to.FindWhole(ctx, missing)
	for _, p := range missing {
		states[p.OID] = p.Whole
	}
	return states, err
}

// Breaks returns the breaks into a database. It reads no backup, and changes no finding. With an error there may be
// more.
func (e *Examiner) Breaks(ctx context.Context, name string) ([]Break, error) {
	from, unread := e.sources(ctx, name)
	breaks, err := findBreaks(ctx, from, e.database(name))
	return breaks, cmp.Or(err, unread)
}

// Recheck is Breaks, and ends the finding if there is none.
func (e *Examiner) Recheck(ctx context.Context, log *slog.Logger, name string) ([]Break, error) {
	record := e.database(name).findings(ctx)
	breaks, err := e.Breaks(ctx, name)
	if err == nil && len(breaks) == 0 {
		end(ctx, log, record)
	}
	return breaks, err
}
