package export

import (
	"cmp"
	"context"
	"log/slog"
	"time"

	"zodbrepl/filestorage"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/browse/graph"
	"zodbrepl/internal/browse/timeline"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/repo/catalog"
	"zodbrepl/restore"
)

// Options say what to export, from where and to where. They need Source or Data; Path, OID or RemovedIn; and Output
// unless DryRun is set. The end of a Data.fs that rejoin has saved may need both: Source has its beginning.
type Options struct {
	Source  backend.Source // a repository
	Scratch string         // the directory that gets a temporary Data.fs of Source
	Data    string         // the path of a Data.fs, which a server may be using
	// Blobs is the blob directory of Data. With Source it has the blobs that are missing there. May be empty.
	Blobs string

	// Path has names between slashes. It begins at the root's Application, or at the root if there is none.
	Path string
	OID  *filestorage.OID
	// RemovedIn selects the object that this transaction removed, anywhere within Path, as it was just before.
	RemovedIn filestorage.TID
	// At is the moment; nil: the newest one that has the object.
	At *restore.Moment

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

// Result describes the export that was written, or with DryRun would be written.
type Result struct {
	Output     string           `json:"output,omitempty"`
	Repository string           `json:"repository,omitempty"`
	Chain      repository.Stamp `json:"chain,omitempty"`
	Data       string           `json:"data,omitempty"`
	Path       string           `json:"path,omitempty"`
	OID        filestorage.OID  `json:"oid"`
	Class      string           `json:"class,omitempty"`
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
	// MissingObjects counts the objects that are referred to and that the database did not have.
	MissingObjects int64 `json:"missing_object_count,omitempty"`
	// Unimportable counts the weak references and those to other databases, at which ZODB's import fails.
	Unimportable int64 `json:"unimportable_reference_count,omitempty"`
	IsZope       bool  `json:"is_zope"`
	IsPython2    bool  `json:"is_python2"`
	DryRun       bool  `json:"dry_run,omitempty"`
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

// Run finds an object and exports it. The output is unchanged after an error, with one exception: the error is of
// kind Corrupt, and the result is complete, if the chain is known to have been made of a damaged Data.fs, or if a
// saved file differs from its hash.
//
// Other errors match ErrNotFound, or are those of restore.Recover.
func Run(ctx context.Context, o Options) (Result, error) {
	e := &exporter{Options: o, res: Result{Output: o.Output, Data: o.Data, DryRun: o.DryRun}}
	if e.Log == nil {
		e.Log = slog.New(slog.DiscardHandler)
	}
	if e.Tell == nil {
		e.Tell = func(string) {}
	}
	e.name = graph.NewName(o.Path, o.OID)
	err := cmp.Or(backend.RequireUnsealed(o.Source), e.checkOutput())
	if err == nil {
		err = e.search(ctx)
	}
	switch {
	case err != nil:
		return Result{}, fault.New(nil, "").Because(err).Keeping("nothing was written")
	case e.damage != nil:
		return e.res, fault.New(fault.Corrupt, "the export may have damaged records: the chain %s was made of a "+
			"damaged Data.fs", e.res.Chain).Keeping("the export is complete, perhaps with that damage").
			Remedy("to be sure, export from an earlier chain with --at: %s", fault.Run("list", "-r", e.Source))
	case e.altered != nil:
		return e.res, fault.New(nil, "").Because(e.altered).Keeping("the export is complete, perhaps with that damage")
	}
	return e.res, nil
}

// exporter is one run.
type exporter struct {
	Options
	name     *graph.Name
	searched int          // files that did not have the object
	told     int          // of those, how many were reported
	missed   *graph.Found // the object before it was removed, if the given moment does not have it
	damage   error        // of the chain that had it
	altered  error        // see timeline.File
	res      Result
}

// moment returns how far a history is read.
func (e *exporter) moment() restore.Moment {
	if e.RemovedIn != 0 {
		return restore.Moment{TID: e.RemovedIn, Time: e.RemovedIn.Time(), Named: true}
	}
	return *cmp.Or(e.At, &restore.Moment{})
}

func (e *exporter) search(ctx context.Context) error {
	s := timeline.Source{Data: e.Data, Blobs: e.Blobs, Repository: e.Source, At: e.moment(), Scratch: e.Scratch,
		Jobs: e.Jobs, Seen: e.Seen, Others: e.Others, Log: e.Log, Progress: e.Progress, Tell: e.announce}
	if e.Source != nil && !timeline.IsSavedEnd(e.Data) {
		s.Data, e.res.Repository = "", e.Source.String()
	}
	done := false
	err := s.Each(ctx, func(f *timeline.File) (more bool, err error) {
		e.res.Chain, e.damage, e.altered = f.Chain, f.Damage, f.Altered
		e.Source = f.Repository
		done, err = e.exportFrom(ctx, f)
		return !done && e.At == nil && e.RemovedIn == 0, err
	})
	if err == nil && !done {
		return e.notFound(cmp.Or(e.res.Repository, e.Data))
	}
	if e.res.Chain != "" {
		e.res.Repository = e.Source.String()
	}
	return err
}

// exportFrom exports the object if the history has it.
func (e *exporter) exportFrom(ctx context.Context, f *timeline.File) (done bool, err error) {
	found, err := e.find(ctx, f.View)
	if found == nil || err != nil {
		e.searched++
		return false, err
	}
	p, err := e.makePlan(ctx, found)
	if err == nil {
		err = e.describe(ctx, found, p)
	}
	if err != nil {
		return false, err
	}
	blobs, err := e.findBlobs(ctx, f, p.blobs)
	if err != nil {
		return false, err
	}
	if e.res.Size = p.size + e.res.BlobBytes; e.DryRun {
		return true, nil
	}
	return true, e.write(ctx, p, blobs)
}
