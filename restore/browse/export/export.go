package export

import (
	"cmp"
	"context"
	"log/slog"
	"time"

	"zodbrepl/filestorage"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/catalog"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
	"zodbrepl/restore"
	"zodbrepl/restore/browse"
	"zodbrepl/restore/browse/timeline"
)

// Options say what to export, from where and to where. They need Source or Data; Path, OID or RemovedIn; and Output
// unless DryRun is set. The end of a Data.fs that rejoin has saved may need both: Source has its beginning.
//
// With any other Data.fs, Source has its backups. They are preferred, because they are verified. Data is read only for
// an object, a change of it or its removal that they do not have yet.
type Options struct {
	Source  backend.Source // a repository
	Scratch string         // the directory that gets a temporary Data.fs of Source
	Data    string         // the path of a Data.fs, which a server may be using
	// Blobs is the blob directory of Data. With Source it has the blobs that are missing there. May be empty.
	Blobs string
	// BlobStore has the blobs of Data, and is not searched. It takes the place of Source.
	BlobStore backend.Source

	// Path has names between slashes. It begins at the root's Application, or at the root if there is none.
	Path string
	OID  *filestorage.OID
	// RemovedIn selects the object that this transaction removed, anywhere within Path, as it was just before.
	RemovedIn filestorage.TID
	// At is the moment; nil: the newest one that has the object.
	At *catalog.Moment

	Output string
	// WithParents exports an object that refers to one of its containers, and so to all that they contain.
	WithParents bool
	// CutParents exports such an object alone, with None in place of the references that lead to a container.
	CutParents bool
	// SkipMissingBlobs exports a blob that is missing or damaged as an empty one.
	SkipMissingBlobs bool
	DryRun           bool
	Jobs             int // at most this many pieces are decoded at once; 0: one per core

	Log      *slog.Logger
	Progress backend.Progress
	// Tell receives what a waiting person should know: the scratch space, and how far the search is. May be nil.
	Tell func(line string)

	// Seen, unless it is nil, skips the chains that were searched in another copy of the repository.
	Seen *restore.Seen
	// Others, unless it is nil, are searched together with Source.
	Others catalog.OtherCopies
}

// Result describes the export that was written, or with DryRun would be written. Its records are from Data if that is
// set; Repository and Chain then are the backups that have verified them, if any.
type Result struct {
	Output     string           `json:"output,omitempty"`
	Repository string           `json:"repository,omitempty"`
	Chain      repository.Stamp `json:"chain,omitempty"`
	Data       string           `json:"data,omitempty"`
	Path       string           `json:"path,omitempty"`
	OID        filestorage.OID  `json:"oid"`
	Class      string           `json:"class,omitempty"`
	// LaterPath is the path that was asked for, if that has names which the folders got after the moment. The export
	// must then be imported into the container of LaterPath, and not into that of Path.
	LaterPath string `json:"-"`
	// IsPloneContent reports that the object is an item in a Plone of Python 3. The script restore_item.py can put
	// such an item back with its relations and versions, which an import does not restore.
	IsPloneContent bool `json:"-"`
	// LastTID is the last transaction of the moment that was exported.
	LastTID  filestorage.TID `json:"last_tid"`
	LastTime time.Time       `json:"last_time"`
	// Removal is nil if a moment was given, or if the newest moment has the object.
	Removal *Removal `json:"removal,omitempty"`
	// EarlierRemoval has removed another object from a path that the newest moment has, after the last pack.
	EarlierRemoval *Change `json:"earlier_removal,omitempty"`
	// LastChange wrote the newest record of an export by oid without a moment. An object keeps its oid after it was
	// deleted, and Plone changes it then: that transaction may be its deletion.
	LastChange *Change `json:"last_change,omitempty"`
	// Cut is nil unless references were cut.
	Cut *Cut `json:"cut,omitempty"`

	Size      int64 `json:"size_bytes"` // with DryRun without the blobs whose size no list has
	Objects   int64 `json:"object_count"`
	Blobs     int64 `json:"blob_count"`
	BlobBytes int64 `json:"blob_bytes"`
	// LackingBlobs counts those of the blobs that were exported empty.
	LackingBlobs int64 `json:"lacking_blob_count,omitempty"`
	// VerifiedObjects and VerifiedBlobs count those that match the backups. Only Data.fs had the others.
	VerifiedObjects int64 `json:"verified_object_count"`
	VerifiedBlobs   int64 `json:"verified_blob_count"`
	// MissingObjects counts the objects that are referred to and that the database did not have.
	MissingObjects int64 `json:"missing_object_count,omitempty"`
	// Unimportable counts the weak references and those to other databases, at which ZODB's import fails.
	Unimportable int64 `json:"unimportable_reference_count,omitempty"`
	IsZope       bool  `json:"is_zope"`
	IsPython2    bool  `json:"is_python2"`
	DryRun       bool  `json:"dry_run,omitempty"`
	// IsPartial and Problems are those of a browse.Answer.
	IsPartial bool     `json:"is_partial"`
	Problems  []string `json:"problems"`
}

// Change is a transaction.
type Change struct {
	TID         filestorage.TID `json:"tid,omitzero"`
	Time        time.Time       `json:"time,omitzero"`
	User        string          `json:"user,omitempty"`
	Description string          `json:"description,omitempty"`
}

// Removal is how an object has left its path. The Change is zero if no backup has that transaction.
type Removal struct {
	Change
	// MovedTo is the path that the object had after it.
	MovedTo string `json:"moved_to,omitempty"`
	// Container is the outermost container of the object that the newest moment does not have either.
	Container string `json:"missing_container,omitempty"`
}

// ErrNotFound is matched by the error about an object that no moment of the search has.
var ErrNotFound = timeline.ErrNotFound

// Run finds an object and exports it. The output is unchanged after an error, unless the result IsPartial: then the
// export is written, but may be outdated, may have damaged records (the error is of kind Corrupt), or cannot be
// imported.
//
// Other errors match ErrNotFound, or are those of restore.Recover.
func Run(ctx context.Context, o Options) (Result, error) {
	o.Log = cmp.Or(o.Log, slog.New(slog.DiscardHandler))
	if o.Tell == nil {
		o.Tell = func(string) {}
	}

	request := o.request()
	o.Source = cmp.Or(request.Repository, request.BlobStore)
	e := &exporter{Options: o}
	var found *browse.Answer
	err := cmp.Or(backend.RequireUnsealed(o.Source), e.checkOutput())
	if err == nil {
		found, err = browse.Retrieve(ctx, request, o.RemovedIn, func(m browse.Retrieved) error {
			e = newExporter(o, m)
			e.prefersTrees = request.BlobStore != nil
			return e.export(ctx)
		})
	}
	if err != nil {
		return Result{}, fault.New(nil, "").Because(err).Keeping("nothing was written")
	}
	return e.conclude(found)
}

// conclude adds the problems of the export to those of its search, and returns the result.
func (e *exporter) conclude(a *browse.Answer) (Result, error) {
	if e.match.Backup != nil && e.backup.Damage != nil { // the search has read only Data.fs
		a.AddProblem("", fault.New(fault.Corrupt, "the export may have damaged records: the chain %s was made of a "+
			"damaged Data.fs", e.backup.Chain).
			Remedy("to be sure, export from an earlier chain with --at: %s", fault.Run("list", "-r", e.Source)))
	}
	a.AddProblem("", e.unimportable)

	e.res.IsPartial, e.res.Problems = a.IsPartial, a.Problems
	if !a.IsPartial {
		return e.res, nil
	}
	kept := "the export was written nevertheless"
	if e.DryRun {
		kept = "nothing was written"
	}
	return e.res, fault.New(nil, "").Because(a.Err()).Keeping("%s", kept)
}

// request returns the search for the object.
func (o Options) request() browse.Request {
	r := browse.Request{Path: o.Path, OID: o.OID, Source: timeline.Source{Data: o.Data, Blobs: o.Blobs,
		Repository: o.Source, Scratch: o.Scratch, Jobs: o.Jobs, Seen: o.Seen, Others: o.Others, Log: o.Log,
		Progress: o.Progress, Tell: o.Tell}}
	if o.BlobStore != nil {
		r.Repository, r.BlobStore = nil, o.BlobStore
	}
	r.UsesIndex = r.Repository != nil && !o.CutParents // a Data.fs beside its backups mostly has nothing to add
	if o.RemovedIn != 0 {
		r.At, r.IsExact = catalog.Moment{TID: o.RemovedIn, Time: o.RemovedIn.Time(), Named: true}, true
	} else if o.At != nil {
		r.At, r.IsExact = *o.At, true
	}
	return r
}

// exporter writes the object that a search has found. Its Source is the copy that has the blobs; nil: none does.
type exporter struct {
	Options
	match  browse.Retrieved
	backup *timeline.File // the chain that verifies the export; without one, the file of the match
	res    Result
	// prefersTrees: a blob that the blob directory has is read from there first.
	prefersTrees bool
	unimportable error // why ZODB cannot import the export
}

func newExporter(o Options, m browse.Retrieved) *exporter {
	e := &exporter{Options: o, match: m, backup: cmp.Or(m.Backup, m.File)}
	e.Source = e.backup.Repository
	e.res = Result{Output: o.Output, DryRun: o.DryRun, LaterPath: m.Name.LaterPath}
	return e
}

func (e *exporter) export(ctx context.Context) error {
	for _, note := range e.match.Notes {
		e.Tell("note: " + note)
	}

	p, err := e.makePlan(ctx, e.match.Found)
	if err != nil {
		return err
	}
	if err := e.describe(ctx, e.match.Found, p); err != nil {
		return err
	}
	if err := e.verify(ctx, p); err != nil {
		return err
	}
	blobs, err := e.findBlobs(ctx, e.backup, p.blobs)
	if err != nil {
		return err
	}

	e.res.Size = p.size + e.res.BlobBytes
	if e.DryRun {
		return nil
	}
	return e.write(ctx, p, blobs)
}
