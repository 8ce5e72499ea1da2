package fscheck

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"syscall"

	"zodbrepl/cmd/zodbrepl/internal/damaged"
	"zodbrepl/cmd/zodbrepl/internal/examination"
	"zodbrepl/cmd/zodbrepl/internal/site"
	"zodbrepl/filestorage"
	"zodbrepl/filestorage/objects"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/finding"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
	"zodbrepl/restore/browse"
)

// Options describe one check of a Data.fs.
type Options struct {
	DB   site.Database
	Data string
	// Objects asks for the examination of the current record of each object, besides the structure.
	Objects bool
	Blobs   string // the blob directory, for Objects; "": no blob file is looked for

	Repository string // the address of the backups, for next steps; "": it is not known
	// OpenBackups is called only if objects are damaged, to find their last whole states. It may be nil.
	OpenBackups func() (backend.Place, error)

	Log *slog.Logger
	// Progress is called before each long step, and returns the functions that follow it; nil: nothing is shown.
	Progress func(step string) (tell backend.Progress, done func())
	// PathProgress follows the search for the paths of damaged objects; nil: there is no search.
	PathProgress damaged.Progress
}

// Result is the outcome of a check, as check-fs prints it in JSON.
type Result struct {
	filestorage.FileReport
	ObjectCheck *objects.Report `json:"object_check,omitempty"`
	Places      []browse.Place  `json:"damaged_objects,omitempty"`
}

// Run checks a Data.fs, and records the result in its findings. Damage gives both a Result and an error. The Result is
// nil if there is nothing to report.
func Run(ctx context.Context, o Options) (*Result, error) {
	o.Log = cmp.Or(o.Log, slog.New(slog.DiscardHandler))
	if o.Progress == nil {
		o.Progress = func(string) (backend.Progress, func()) { return nil, func() {} }
	}
	f, closer, err := filestorage.Open(o.Data)
	if err != nil {
		return nil, o.failed(ctx, err)
	}
	defer closer.Close()
	data, err := filepath.EvalSymlinks(o.Data)
	if err != nil {
		return nil, o.failed(ctx, err)
	}
	defer o.examination().Begin(ctx)()

	record := finding.Open(ctx, data, nil)
	structure, index, err := o.checkStructure(ctx, f)
	if ctx.Err() != nil {
		return nil, err
	}
	if err != nil && !errors.Is(err, fault.Corrupt) {
		err = o.failed(ctx, err)
	}
	err = Explain(o.Data, o.advise(err))
	if repository.StampOf(filepath.Base(data)) != "" {
		record = nil // verify answers for an increment
	} else {
		record.SettleCheck(ctx, o.Log, data, structure, err)
	}
	res := &Result{FileReport: structure}
	var affected damaged.Objects
	if res.IsDamaged() {
		affected.AddReported(nil, data, err)
	}

	if index != nil {
		report, failed := o.checkObjects(ctx, objects.StateOf(f, res.End, index))
		if failed != nil {
			return nil, o.failed(ctx, failed)
		}
		res.ObjectCheck = &report
		for _, p := range report.Problems {
			affected.Add(p.OID)
		}
		if problem := o.settleObjects(ctx, record, data, report); problem != nil {
			res.OK = false
			res.Problem = cmp.Or(res.Problem, problem.Error())
			err = cmp.Or(err, problem)
		}
	}

	res.Places = affected.Places(ctx, o.PathProgress, data, nil)
	return res, err
}

// checkStructure reads every header. The index is nil unless the objects are to be examined, and can be.
func (o Options) checkStructure(ctx context.Context,
	f *filestorage.File) (filestorage.FileReport, *filestorage.Index, error) {
	tell, done := o.Progress("check-fs")
	defer done()
	if o.Objects {
		return f.CheckCurrent(ctx, tell)
	}
	report, err := f.CheckFile(ctx, tell)
	return report, nil, err
}

func (o Options) examination() examination.Examination {
	e := examination.OfData(o.DB, finding.UnfinishedCheckFS, finding.Thorough, o.Data)
	if o.Objects {
		e.Kind = finding.UnfinishedObjectCheck
		if _, err := os.Stat(o.Blobs); errors.Is(err, os.ErrNotExist) { // none is given, or it is mistyped
			e.Depth = finding.Broad
		}
	}
	return e
}

// failed records an error that has kept the check from a result, and returns it with its next step.
func (o Options) failed(ctx context.Context, err error) error {
	err = Explain(o.Data, o.advise(err))
	o.examination().Failed(ctx, o.Log, err)
	if o.isBadSector(err) {
		examination.OfData(o.DB, finding.DamagedData, finding.Broad, o.Data).Failed(ctx, o.Log, err)
	}
	return err
}

// isBadSector reports whether the disk could not read a part of the file.
func (o Options) isBadSector(err error) bool {
	at, ok := errors.AsType[*os.PathError](err)
	return ok && at.Op == "read" && errors.Is(at, syscall.EIO) && site.IsSamePath(at.Path, o.Data)
}
