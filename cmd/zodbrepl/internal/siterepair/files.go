package siterepair

import (
	"cmp"
	"context"
	"errors"
	"os"
	"path/filepath"
	"sync"

	"zodbrepl/cmd/zodbrepl/internal/app"
	"zodbrepl/cmd/zodbrepl/internal/examination"
	"zodbrepl/cmd/zodbrepl/internal/service"
	"zodbrepl/cmd/zodbrepl/internal/site"
	"zodbrepl/filestorage"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/copies/heal"
	"zodbrepl/incremental/finding"
	"zodbrepl/incremental/verify"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/sys/timeout"
	"zodbrepl/restore/node"
	"zodbrepl/restore/repair"
)

// repairedFiles is the result of the repair of the repository, Data.fs and its blobs.
type repairedFiles struct {
	repair.Result
	data          string // Options.Data, made absolute if its repair was tried
	hasFinalBytes bool   // Data.fs has all the good bytes that a backup can give
}

// fileRepair restores damaged bytes and files from the copies of a database.
type fileRepair struct {
	Options
	repo      backend.Place
	sources   []backend.Source // the repository, From if it is given, and the other copies
	needsDats func() bool      // the repository is missing lines of a .dat, which its own log has
	tell      backend.Progress
	tellBlobs func(done, total, bytes int64)
}

// repairFiles repairs the repository, which is the first of places, or Data.fs, or both.
func repairFiles(ctx context.Context, o Options, places []backend.Place) (files repairedFiles, err error) {
	r := fileRepair{Options: o, repo: places[0]}
	for _, p := range places {
		r.sources = append(r.sources, p)
	}
	r.needsDats = sync.OnceValue(func() bool { return heal.NeedsDats(ctx, r.repo) })
	canRepairRepository := func() bool { return len(places) > 1 || r.needsDats() }
	if o.Data == "" && !canRepairRepository() {
		return files, fault.New(fault.Usage, "repair: no other copy of %s is known, so --from is required", r.repo).
			Remedy("give a target or another copy with --from\n" +
				"without a copy, the recovery points that need a damaged file stay lost: run backup --full on the " +
				"master\nto repair a Data.fs instead, give it with -f")
	}
	var end func()
	r.tell, r.tellBlobs, end = o.Progress("repair")
	defer end()

	files.data = o.Data
	isRepositoryFirst := r.includesRepository(ctx) && canRepairRepository()
	if isRepositoryFirst {
		files.Result, err = r.repairRepository(ctx)
	}
	_, lost := os.Stat(o.Data)
	if o.Data == "" || ctx.Err() != nil || lost != nil && files.Repository != "" {
		return files, err
	}

	files.data = site.Absolute(o.Data)
	data, failed := r.repairData(ctx, files.data)
	files.hasFinalBytes = data.Repository != "" && !errors.Is(failed, fault.Busy) && !(o.DryRun && data.Bytes > 0)

	// No server waits for this repair, and "nothing needs a repair" must hold for the backups too.
	if failed == nil && data.Bytes+data.FileCount == 0 && !isRepositoryFirst && !o.IsDataTyped {
		files.Result, err = r.repairRepositoryIfDamaged(ctx)
	}
	files.Result = merged(files.Result, data, err == nil)
	files.OK = files.OK && failed == nil
	return files, cmp.Or(failed, err)
}

// merged returns one result for the repairs of the repository and of Data.fs. Either may be zero.
func merged(repo, data repair.Result, isRepositoryOK bool) repair.Result {
	if data.Repository == "" {
		return repo
	}
	data.Files = append(repo.Files, data.Files...)
	data.FileCount += repo.FileCount
	data.Problems = append(repo.Problems, data.Problems...)
	data.OIDs = append(repo.OIDs, data.OIDs...)
	data.OK = data.OK && isRepositoryOK
	return data
}

// includesRepository reports whether the repository is repaired without a verification that shows damage.
func (r fileRepair) includesRepository(ctx context.Context) bool {
	if r.Data == "" {
		return true
	}
	if r.IsDataTyped {
		return false
	}
	_, isDamaged := finding.Open(ctx, "", r.repo).Get(finding.DamagedRepository)
	return isDamaged || r.IsRepositoryTyped
}

func (r fileRepair) repairRepository(ctx context.Context) (repair.Result, error) {
	o := repair.RepositoryOptions{Place: r.repo, Others: r.sources[1:], Local: backend.Dir(r.DB.Repository.Local()),
		DryRun: r.DryRun, Jobs: r.Jobs, Progress: r.tell, BlobProgress: r.tellBlobs, Log: r.Log}
	if r.From != "" {
		o.From = r.sources[1]
		o.Others = r.sources[2:]
	} else if len(r.sources) == 1 { // its own log has the lines of a .dat
		o.From = r.repo
	}
	if dir := r.DB.From.Dir; isBlobDirectory(ctx, dir) {
		o.From = heal.BlobDirectory(dir)
	}
	return repair.Repository(ctx, o)
}

// repairRepositoryIfDamaged verifies the repository, and repairs it if that is needed and possible.
func (r fileRepair) repairRepositoryIfDamaged(ctx context.Context) (repair.Result, error) {
	_, err := verify.Repository(ctx, r.repo, verify.Options{Local: backend.Dir(r.DB.Repository.Local()), Jobs: r.Jobs,
		Progress: r.tell, Record: !r.DryRun, Log: r.Log})
	if fault.IsDamage(err) && len(r.sources) > 1 || err == nil && r.needsDats() {
		return r.repairRepository(ctx)
	}
	return repair.Result{}, err
}

// repairData repairs a Data.fs and its blobs. The service of a standby waits meanwhile: its watch has ZODB's lock.
func (r fileRepair) repairData(ctx context.Context, data string) (repair.Result, error) {
	st, _, _ := node.ReadState(ctx, data) // then the repair refuses the holder of the lock
	if st.Role == node.Standby && !r.DryRun && service.Runs(data) {
		resume, err := service.Pause(ctx, data, "repair")
		if err != nil {
			return repair.Result{}, err
		}
		defer resume()
	}
	return repair.Data(ctx, repair.DataOptions{Path: data, Blobs: site.Absolute(r.Blobs), Sources: r.sources,
		DryRun: r.DryRun, Jobs: r.Jobs, Progress: r.tell, BlobProgress: r.tellBlobs, Log: r.Log})
}

func isBlobDirectory(ctx context.Context, dir string) bool {
	return dir != "" && timeout.Do(ctx, app.Briefly(dir), func() error {
		_, err := os.Stat(filepath.Join(dir, filestorage.BlobLayoutFile))
		return err
	}) == nil && !examination.HasBackups(ctx, backend.Dir(dir))
}
