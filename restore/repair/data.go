package repair

import (
	"cmp"
	"context"
	"errors"
	"io"
	"log/slog"
	"os"
	"path/filepath"

	"zodbrepl/filestorage"
	"zodbrepl/filestorage/objects"
	"zodbrepl/filestorage/salvage"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/finding"
	"zodbrepl/incremental/hints"
	"zodbrepl/incremental/repository"
	"zodbrepl/incremental/scrub"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/sys/crashpoint"
	"zodbrepl/internal/sys/durable"
	"zodbrepl/restore/node"
)

// DataOptions say which Data.fs to repair, and from where. Path and Sources are required.
type DataOptions struct {
	Path  string
	Blobs string // its blob directory; "": blobs are not examined
	// Sources are the repository, and the copies of it that are asked for what it cannot give.
	Sources []backend.Source
	DryRun  bool
	Jobs    int // pieces at once; 0: one for each core

	Progress     backend.Progress               // of each pass over Data.fs or an increment; nil: none
	BlobProgress func(done, total, bytes int64) // nil: none
	Log          *slog.Logger                   // nil: discarded
}

// dataRepair is one run of Data.
type dataRepair struct {
	DataOptions
	res      *Result
	findings *finding.Record
	compare  scrub.FileOptions
	busy     error           // why the lock could not be taken
	older    []*scrub.Report // the comparisons with older chains that have given good bytes
}

// Data restores the damaged ranges of a Data.fs, and its missing or damaged blobs. A server may be running if only
// blobs need that; otherwise the error is of the kind fault.Busy. It is fault.Corrupt if damage is left, and
// fault.Diverged for a file that is not the one that was backed up. After any other error the Result is zero.
func Data(ctx context.Context, o DataOptions) (res Result, err error) {
	o.Log = cmp.Or(o.Log, slog.New(slog.DiscardHandler))
	r := &dataRepair{DataOptions: o, res: &Result{Repository: o.Sources[0].String(), DryRun: o.DryRun}}
	if _, err := os.Stat(o.Path); err != nil {
		return res, fault.New(nil, "Data.fs cannot be read").Because(err).
			Remedy("check the path; if the file is lost: %s", fault.Run("recover", "-r", o.Sources[0], "-o", o.Path))
	}
	if !o.DryRun {
		var release func() error
		if release, r.busy = filestorage.HoldLock(o.Path); r.busy == nil {
			defer func() { err = errors.Join(err, release()) }()
		} else if !errors.Is(r.busy, fault.Busy) {
			return res, r.busy
		}
	}
	found, err := r.examine(ctx)
	if err != nil {
		return res, err
	}
	defer found.Close()
	defer func() {
		for _, report := range r.older {
			report.Close()
		}
	}()
	if err = r.run(ctx, found); err != nil && !errors.Is(err, fault.Busy) {
		return res, err
	}
	left := r.res.end()
	r.res.Found, r.res.OK = found.Report, r.res.OK && err == nil
	return *r.res, cmp.Or(err, left)
}

// examine compares Data.fs with its backups, and keeps the good bytes.
func (r *dataRepair) examine(ctx context.Context) (scrub.Result, error) {
	applied, err := node.AppliedTo(ctx, r.Path)
	if err != nil {
		return scrub.Result{}, err
	}
	r.findings = hints.OpenFindings(ctx, r.Path, r.Sources[0])
	r.compare = scrub.FileOptions{Path: r.Path, Applied: applied,
		Options: scrub.Options{Sources: r.Sources, Jobs: r.Jobs, Progress: r.Progress, Scratch: filepath.Dir(r.Path)}}
	if r.DryRun { // it needs no right to write beside Data.fs
		r.compare.Scratch = os.TempDir()
	}
	return scrub.File(ctx, r.compare)
}

func (r *dataRepair) run(ctx context.Context, found scrub.Result) error {
	var ranges []scrub.Range
	for _, damage := range found.All() {
		if damage.Problem == "" {
			ranges = append(ranges, damage)
			continue
		}
		r.res.leave(fault.New(nil, "%s, %s", r.Path, damage).Remedy("%s", r.fromElsewhere()))
	}
	good, ranges, err := r.bestBytes(ctx, found, ranges)
	if err != nil {
		return err
	}
	mended := filestorage.NewPart(good, r.Path, filestorage.MagicSize)
	if found.Gap != nil {
		r.res.leave(found.Gap)
	}
	if found.Behind != nil {
		r.res.leave(found.Behind)
	}
	structure, flaw := mended.CheckFile(ctx, r.Progress)
	if err := r.checkRest(ctx, mended, found.End, structure, flaw); err != nil {
		return err
	}
	switch {
	case found.Problem == "" || found.Count > 0:
	case len(r.older) > 0 && !structure.IsDamaged():
		r.res.leave(fault.New(nil, "an older chain has the damaged bytes, but the other records of %s are not "+
			"compared yet", r.Path).Remedy("back it up; that compares them: %s", fault.Run("backup")))
	default:
		r.res.leave(fault.New(nil, "%s: %s", r.Path, found.Problem).Remedy("%s", r.fromElsewhere()))
	}
	if !r.DryRun {
		found.Settle(ctx, r.Log, r.findings, r.Path)
	}
	if len(ranges) > 0 && r.busy == nil {
		if err := r.restore(ctx, good, ranges, structure); err != nil {
			return err
		}
	}
	if !r.DryRun && (len(ranges) == 0 || r.busy == nil) {
		r.findings.SettleCheck(ctx, r.Log, r.Path, structure, flaw)
	}
	if err := r.blobs(ctx, found, mended, structure); err != nil {
		return err
	}
	if len(ranges) == 0 || r.busy == nil {
		if r.DryRun || r.res.left > 0 {
			return nil
		}
		return r.settleObjects(ctx, mended, structure.End)
	}
	return fault.New(nil, "%s is damaged, and in use", r.Path).Because(r.busy).Keeping("Data.fs is unchanged").
		Remedy("stop the ZEO server (on a standby, a watch outside the service), and do not start it or pack "+
			"before this repair: %s", fault.Run("repair", "-f", r.Path, "-r", r.Sources[0]))
}

func (r *dataRepair) fromElsewhere() fault.Step {
	return fault.Stepf("if a further copy of the repository has the good backup, give that with --from\n"+
		"otherwise find the objects that cannot be loaded, and the recovery points that have them: %s\n"+
		"objects that still load may have wrong content; to accept that, and back up Data.fs as it is: %s",
		fault.Run("check-fs", "-f", r.Path, "-r", r.Sources[0], "--objects"), fault.Run("backup", "--replaced"))
}

// checkRest names the damage after the position end, of which no backup has the bytes. structure and flaw are the
// result of CheckFile.
func (r *dataRepair) checkRest(ctx context.Context, f *filestorage.File, end int64, structure filestorage.FileReport,
	flaw error) error {
	if flaw != nil && !errors.Is(flaw, fault.Corrupt) {
		return flaw
	}
	if corrupt, ok := errors.AsType[*filestorage.CorruptError](flaw); ok && structure.IsDamaged() {
		back := repository.RecoverCommand(r.Sources[0].String(), r.Path, r.Blobs).With("--discard")
		if corrupt.Pos < end { // the last backup has the damage too
			back = back.With("--at", "MOMENT")
		}
		lost := fault.Stepf("%s\nto give up the later transactions instead, recover a state before the damage: %s",
			salvage.Step(r.Path), back)
		if corrupt.Pos >= end || r.res.left == 0 {
			r.res.leave(fault.New(nil, "no backup has these bytes intact").Because(flaw).
				Remedy("%s", cmp.Or(fault.NextStep(flaw), lost)))
		}
	}
	if structure.End <= end {
		return nil
	}

	var broken []scrub.Range
	why := map[int64]error{}
	err := eachBroken(ctx, f, end, structure.End, func(rec filestorage.Record, err error) {
		broken = append(broken, rangeOf(rec))
		why[rec.Pos] = fault.New(nil, "no backup has transaction %s, whose record of oid %s at position %d cannot "+
			"be unpickled", rec.TID, rec.OID, rec.Pos).Because(err).Remedy(storeEarlierState)
	})
	for _, d := range stillLoaded(ctx, f, structure.End, broken) {
		r.res.damaged(d.OIDs[0])
		r.res.leave(why[d.Start])
	}
	return err
}

const storeEarlierState = "only an earlier state can replace that object: the script restore_objects.py stores one"

// rangeOf returns the bytes of a record with data.
func rangeOf(rec filestorage.Record) scrub.Range {
	d := scrub.Range{Start: rec.Pos, End: rec.Pos + filestorage.DataHeaderSize + int64(rec.DataLen)}
	d.Add(rec.TID, rec.OID)
	return d
}

// eachBroken calls found with the records between two commit boundaries that cannot be unpickled.
func eachBroken(ctx context.Context, f *filestorage.File, from, to int64,
	found func(filestorage.Record, error)) error {
	var parser objects.Parser
	check := filestorage.NewChecker(f.Name(), max(from, filestorage.MagicSize))
	objects.Gather(check, hasData, func(rec filestorage.Record, data []byte, _ error) error {
		if _, err := parser.Parse(data, nil); err != nil && data != nil && !errors.Is(err, objects.ErrNotExamined) {
			found(rec, err)
		}
		return nil
	})
	return f.Feed(ctx, check, to)
}

func hasData(r filestorage.Record) bool { return r.DataLen > 0 }

// restore writes the good bytes of some ranges. A crash leaves, at each point:
//
//	saved      Data.fs as it was, and the file of its damaged bytes; before, perhaps a part of that as *.tmp
//	indexed    the same, with the index of the undamaged file
//	writing    some of the good bytes; the next run finds the other ranges, and saves those again
//	repaired   all of them; the next run clears the finding
func (r *dataRepair) restore(ctx context.Context, good filestorage.Reader, ranges []scrub.Range,
	structure filestorage.FileReport) error {
	for _, damage := range ranges {
		r.res.Bytes += damage.End - damage.Start
	}
	if r.DryRun {
		return nil
	}
	f, err := durable.Open(r.Path, os.O_RDWR, 0)
	if err != nil {
		return r.unwritable(r.Path, err)
	}
	defer f.Close()
	if r.res.Saved, err = save(ctx, r.Path, scrub.Tolerant(filestorage.OSFile{File: f}), ranges); err != nil {
		return r.unwritable(r.res.Saved, err).Keeping("Data.fs is unchanged")
	}
	crashpoint.At(ctx, "saved")
	if err := r.reindex(ctx, good, structure); err != nil {
		return r.unwritable(r.Path+".index", err).Keeping("Data.fs is unchanged")
	}
	crashpoint.At(ctx, "indexed")
	buf := make([]byte, 1<<20)
	for _, damage := range ranges {
		out := crashpoint.Writer(ctx, "writing", io.NewOffsetWriter(f, damage.Start))
		_, err := io.CopyBuffer(out, io.NewSectionReader(good, damage.Start, damage.End-damage.Start), buf)
		if err = cmp.Or(err, ctx.Err()); err != nil {
			return r.unwritable(r.Path, err)
		}
	}
	if err := f.Sync(); err != nil {
		return r.unwritable(r.Path, err)
	}
	crashpoint.At(ctx, "repaired")
	if len(r.older) > 0 {
		return r.confirmOlder(f, good, ranges)
	}
	return r.confirm(ctx)
}

// reindex replaces the index, which a server may have made of damaged headers. If damage is left, the index stays:
// without it a server would read that damage, and might cut the file off there.
func (r *dataRepair) reindex(ctx context.Context, good filestorage.Reader, structure filestorage.FileReport) error {
	if _, err := os.Lstat(r.Path + ".index"); err != nil || structure.IsDamaged() {
		return nil
	}
	var index filestorage.Index
	file := filestorage.NewPart(good, r.Path, filestorage.MagicSize)
	if err := file.ExtendIndex(ctx, &index, filestorage.MagicSize, structure.End); err != nil {
		return err
	}
	return filestorage.SaveIndex(r.Path+".index", &index, structure.End)
}

const failingDisk = "the disk or the memory is failing: copy Data.fs to another disk or host, and repair it there"

// confirm compares Data.fs again.
func (r *dataRepair) confirm(ctx context.Context) error {
	now, err := scrub.File(ctx, r.compare)
	if err != nil {
		return fault.New(nil, "the repaired %s cannot be compared", r.Path).Because(err).
			Keeping("the good bytes are written")
	}
	defer now.Close()
	if now.Settle(ctx, r.Log, r.findings, r.Path); now.IsDamaged() && r.res.left == 0 {
		r.res.leave(fault.New(nil, "after the repair").Because(now.Err()).
			Remedy(failingDisk))
	}
	return nil
}

func (r *dataRepair) unwritable(path string, err error) *fault.Error {
	return fault.Unwritable(path, err, "repair again").Keeping("every byte that was written is verified")
}
