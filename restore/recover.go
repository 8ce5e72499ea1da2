package restore

import (
	"cmp"
	"context"
	"errors"
	"io"
	"iter"
	"log/slog"
	"time"

	"zodbrepl/filestorage"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/blob"
	"zodbrepl/incremental/catalog"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/streams"
)

// RecoverOptions are the source, the moment and the destination of a recovery. Source is required. Output or Stdout
// is required unless DryRun is set, or a blob directory: then only the blobs that it lacks are recovered.
type RecoverOptions struct {
	Source backend.Source
	Output string    // path of the Data.fs to create
	Stdout io.Writer // receives the raw bytes instead of Output
	At     catalog.Moment
	// Until replaces At when it is set: whole increments up to this stamp are taken, like repozo's -D.
	Until repository.Stamp
	// Discard replaces an output that has committed transactions which the repository does not have.
	Discard bool
	// IfMissing leaves an output as it is unless it is missing or empty, and creates missing directories.
	IfMissing bool
	// QueueSize is the number of empty transactions that follow the result of IfMissing: see clientcache.QueueSize.
	QueueSize int
	// Unverified writes a new Output even if its chain fails verification, from whole files as repozo does. The error
	// is Corrupt then, too.
	Unverified bool
	// InPlace takes back the Data.fs whose backups Source has. The caller holds ZODB's lock on Output, so that no
	// server commits between its last backup and the recovery. An obsolete blob is removed instead of moved if Source
	// has the same bytes. Empty transactions are no work: they never cause a refusal, and an output that has only such
	// transactions after the moment keeps them.
	InPlace bool
	// KeepOld is a reason to keep an output that is replaced as <output>.replaced, whatever it has; "": none.
	KeepOld string
	Blobs   BlobOptions
	DryRun  bool
	Jobs    int // at most this many pieces are decoded at once; 0: one per core

	Log      *slog.Logger
	Progress backend.Progress
	// KeepsBlobs is asked before blobs are moved out of Blobs.Directory, and gets Source. It returns true if another
	// Data.fs may need them there; nil: none does.
	KeepsBlobs func(context.Context, backend.Source) bool
}

// RecoverResult describes the recovery that was made, or with DryRun would be made.
type RecoverResult struct {
	Output       string             `json:"output,omitempty"`
	Repository   string             `json:"repository,omitempty"` // that was read
	Chain        repository.Stamp   `json:"chain"`
	Increments   []repository.Stamp `json:"used_stamps"`
	At           catalog.Moment     `json:"at"`       // requested
	LastTID      filestorage.TID    `json:"last_tid"` // recovered; 0 if a DryRun has not determined it
	LastTime     time.Time          `json:"last_time,omitzero"`
	Size         int64              `json:"size_bytes"` // bytes of Data.fs; with DryRun an upper bound
	Transactions int64              `json:"transaction_count"`
	// Newest reports that nothing later is backed up.
	Newest bool `json:"is_newest"`
	// Appended is the number of bytes added to an earlier recovery; 0 when the file was built anew.
	Appended      int64  `json:"appended_bytes"`
	BlobDirectory string `json:"-"`
	// Blobs counts the blobs that the moment names and the blob directory has; with DryRun, that the repository has.
	Blobs     int64 `json:"blob_count"`
	BlobBytes int64 `json:"blob_bytes"`
	// UnreadBlobs counts those of them that the directory had already, and of which no backup has a hash.
	UnreadBlobs int64 `json:"unread_blob_count,omitempty"`
	// HasUncomparedBlobs is true if InPlace has left blobs unread, since no server could start meanwhile. The caller
	// compares them by a recovery without an output, when it has released the lock.
	HasUncomparedBlobs bool `json:"-"`
	// LackingBlobs counts those that the repository lacks.
	LackingBlobs int64 `json:"lacking_blob_count,omitempty"`
	// ReplacedBlobs counts those that only the old output named, and that were moved to <BlobDirectory>.replaced.
	ReplacedBlobs int64 `json:"replaced_blob_count,omitempty"`
	DryRun        bool  `json:"dry_run,omitempty"`
	// IsLastRead: a dry run has had to read an increment for LastTID.
	IsLastRead bool `json:"-"`
	// Skipped is why nothing was recovered: SkippedExists or SkippedNew.
	Skipped string `json:"skipped,omitempty"`
}

// Recover writes the Data.fs as of a moment, exact to the transaction, and returns its extent. Bytes are verified
// while they are written; the output gets its name and its index only after all were verified. An existing output
// that is a verified prefix of the result, such as an earlier recovery, is extended. Increments whose hashes the
// output has are not read from the repository. The unchanged result of an earlier recovery is replaced by a later
// state of its history, also if no backup has the commits that a pack has removed since.
//
// The error is of kind Gap when the repository does not hold the moment, Corrupt when an increment is damaged, Busy
// when a server holds the lock of the output, Refused when the output is a standby, and Diverged when it has committed
// transactions that the repository does not have. It is Usage when blobs would be left out unasked. In these cases the
// output is unchanged. The error is also Corrupt, after the output was written, if the backup was made of a damaged
// Data.fs.
//
// The blobs that the moment names are in the blob directory before the output names them. Only then those that the
// output does not name any more are moved out, or removed with such an earlier recovery. So the output has all its
// blobs at any time. Last, when a server may start, the blobs that the directory had with the right size are read, and
// replaced if they differ. After an error of that step, the output is recovered.
func Recover(ctx context.Context, o RecoverOptions) (RecoverResult, error) {
	r := newRecovery(o, "")
	err := r.run(ctx)
	if r.failedVerification(err) {
		err = r.rescue(ctx, err)
	}
	before, ok := errors.AsType[*replacedError](err)
	if !ok {
		return r.res, err
	}
	before.warn(r.Log)
	o.At = catalog.MomentAt(before.had)
	res, err := Recover(ctx, o)
	res.At = r.At
	return res, err
}

// run makes the recovery. It begins again if it has failed because a prune removed other chains, whose files it reads
// to find the moment and the hashes of blobs.
func (r *recovery) run(ctx context.Context) error {
	for {
		err := r.attempt(ctx)
		err = r.lease.Explain(ctx, err)
		mayHaveStreamed := r.Stdout != nil && r.lease != nil
		if errors.Is(err, repository.ErrPruned) || mayHaveStreamed || r.catalog == nil ||
			!r.catalog.Repo.PrunedUnder(ctx, err) {
			return err
		}
		r.Log.Info("the repository was pruned meanwhile: starting again", "repository", r.Source)
		*r = recovery{RecoverOptions: r.RecoverOptions, scratch: r.scratch, drill: r.drill}
	}
}

func (r *recovery) attempt(ctx context.Context) (err error) {
	o := r.RecoverOptions
	if o.Output == "" && o.Stdout == nil && o.Blobs.Directory == "" && !o.DryRun {
		return fault.New(fault.Usage, "recover: no output is given").Keeping("nothing was done")
	}
	if o.Blobs.Directory != "" && o.Stdout != nil && !o.DryRun {
		return fault.New(fault.Usage, "recover: --blobs needs --output").Keeping("nothing was done")
	}
	if err := backend.RequireUnsealed(o.Source); err != nil {
		return err
	}
	r.res.BlobDirectory, r.res.Repository = o.Blobs.Directory, o.Source.String()
	if err := r.choose(ctx); err != nil {
		return err
	}
	if err := refuseListedBlobs(ctx, r); err != nil {
		return err
	}
	if r.drill != nil {
		if err := r.drill.admit(r); err != nil {
			return err
		}
	}
	r.lease = repository.NewLease(ctx, o.Source, r.increments...)
	defer r.lease.Release()
	if !r.plan.IsNewest() && !o.DryRun {
		r.lease.Renew(ctx)
	}
	// Only reading shows whether the chain is the right one, and standard output cannot be taken back.
	triesFirst := r.plan.Ended != 0 && (o.DryRun || o.Stdout != nil) || r.plan.Unproven && o.Stdout != nil && !o.DryRun
	defer announceSecondReads(r, triesFirst)()
	if triesFirst {
		if _, err := r.copyTo(ctx, &streams.Sink{W: io.Discard}, &filestorage.Index{}); err != nil {
			return err
		}
	}
	switch {
	case o.DryRun:
		err = r.foresee(ctx)
	case o.Stdout != nil:
		err = r.stream(ctx)
	case o.Output == "":
		err = r.onlyBlobs(ctx)
	default:
		err = r.file(ctx)
	}
	r.res.Newest = r.res.LastTID != 0 && r.res.Size == r.plan.End
	if err == nil && r.At.TID == 0 && r.res.Newest && r.scratch == "" && (r.Output != "" || r.Stdout != nil) {
		r.warnOfFailover()
	}
	if err == nil && r.present != nil {
		return cmp.Or(r.present.finish(ctx), r.reportInherited())
	}
	return cmp.Or(err, r.reportInherited())
}

// warnOfFailover warns if the newest state is the one at a promotion, after which only the former master has backed up
// here. Without such backups, the new master may just have had no commit.
func (r *recovery) warnOfFailover() {
	past, last := r.catalog.Past, r.chain[len(r.chain)-1].Entry
	if last != nil && last.Epoch < past.Head.Epoch && len(past.Stale) > 0 {
		r.Log.Warn("the repository ends at a failover or handover: it has no backup of the new master", "repository",
			r.Source, "next", "for any later transactions, recover from a copy that the new master ships to")
	}
}

// choose sets the chain and the increments that hold the moment.
func (r *recovery) choose(ctx context.Context) (err error) {
	if r.catalog == nil { // the second recovery of a drill has that of the first
		r.catalog, err = catalog.Read(ctx, r.Source, catalog.Options{ByStamp: r.Until != "", Jobs: r.Jobs, Log: r.Log})
	}
	if err != nil {
		return err
	}
	if head := r.catalog.Past.Head; head.Epoch > 1 { // the catalog has read these entries
		if r.zeros, err = r.catalog.Repo.Log().Zeros(ctx, head); err != nil {
			return err
		}
	}

	request := catalog.Request{At: r.At, Until: r.Until}
	if r.Output != "" && r.scratch == "" { // a placeholder must not get the blob directory of another Data.fs
		if request.Output = []any{r.Output}; r.Blobs.Directory != "" {
			request.Output = append(request.Output, "--blobs", r.Blobs.Directory)
		}
	}
	if r.plan, err = r.catalog.Plan(ctx, request); r.plan == nil {
		return err
	}
	r.chain, r.increments = r.plan.Chain, r.plan.Increments
	r.res.At, r.res.Chain, r.res.DryRun, r.res.Output = r.At, r.chain[0].Stamp, r.DryRun, r.Output
	for _, inc := range r.increments {
		if r.res.Size = inc.End; !catalog.IsJournal(inc) {
			r.res.Increments = append(r.res.Increments, inc.Stamp)
		}
	}
	return err
}

type recovery struct {
	RecoverOptions
	catalog    *catalog.Catalog
	zeros      history.Zeros // that led to the head of its log
	plan       *catalog.Plan
	increments []repository.Increment // that are read: those of the plan, or see rescue and Snapshots
	chain      []repository.Increment // that they are the beginning of
	lease      *repository.Lease      // on them

	scratch string                // of the drill that this recovery belongs to; "": it is no trial
	drill   *drill                // that takes the blobs; nil: none does
	onBlob  func(blob.Blob) error // gets each blob that was read intact, in their order; may be nil

	reused reused
	common int64                // position up to which the old output has the bytes of the moment
	named  repository.BlobNames // by what was recovered
	header error                // the first damaged one in what was recovered
	res    RecoverResult

	hadLockFile  bool // before this recovery, so a server may have opened the old output
	removesBlobs bool // that only the old output named, instead of moving them: a pack has given them up

	isCopied   bool  // the increments have passed verification
	unverified error // why they are copied without it; see rescue

	blobCounter *streams.FileCounter // from the beginning of bringBlobs on
	present     *presentBlobs        // nil: no blob was put into a directory
	marksBlobs  bool                 // the blob directory is marked as incomplete while blobs are copied

	lackTID  filestorage.TID             // of the oldest blob that the repository lacks
	lackErr  error                       // why it does
	lost     int64                       // lacking blobs that no pack had removed
	excused  int64                       // lacking blobs that are no reason to fail
	lacking  iter.Seq2[blob.Blob, error] // those that were found before the copy
	uncopied []blob.Blob                 // those that were found by it
}

func newRecovery(o RecoverOptions, scratch string) *recovery {
	if o.Log = cmp.Or(o.Log, slog.New(slog.DiscardHandler)); o.Progress == nil {
		o.Progress = func(int64, int64) {}
	}
	return &recovery{RecoverOptions: o, scratch: scratch}
}
