package incremental

import (
	"cmp"
	"context"
	"io"
	"log/slog"
	"path/filepath"
	"time"

	"zodbrepl/filestorage"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/codec"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/internal/blobcopy"
	"zodbrepl/incremental/internal/locked"
	"zodbrepl/incremental/repository"
	"zodbrepl/incremental/retention"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/sys/clock"
	"zodbrepl/internal/sys/nodename"
)

// BackupOptions says what to back up and how. Data and Repository are required.
type BackupOptions struct {
	Data         string // path of Data.fs
	Repository   backend.Dir
	Full         bool   // make a full, whatever there is
	Deep         bool   // compare all that is backed up with Data.fs before a delta
	Codec        string // "": the one that the repository has, gzip in an empty one
	codec.Effort        // of the codec
	Blobs        BlobOptions
	Policy       FullPolicy
	Due          DueFull // make this full, which BackupResult.Due of the run before has asked for
	KillOld      bool    // after a full, remove the chains before it
	// Delivered is where that ends which a live backup has brought to others ahead of the increments. If Data.fs does
	// not have it any more, a full is made.
	Delivered history.Boundary
	Replaced  bool // back up a Data.fs that lacks or has altered backed-up transactions, as it is
	Rollback  bool // with Replaced and Full: it is one even if only a standby or a target has the undone commits

	// Node is this host by its own state; the zero Node is a master that never was a standby. Its Host and Path are
	// set by Backup. Zeros led to a promoted node.
	Node  history.Node
	Zeros history.Zeros
	// Adopt continues the history of another host or path: this one was renamed or moved.
	Adopt bool
	// Claim publishes an entry that no other run can write, also if nothing was committed. Of two copies of a master
	// with one name, only the one whose entry a target takes can write the journal after it.
	Claim bool
	// RestoreLog is called, without the lock of the repository, when the backup finds no log there. It may copy the
	// log from a target. Then the backup starts again, and begins a new history if there is still none. nil: at once.
	RestoreLog func(context.Context) error
	// Heal is called likewise when the newest chain has lost a file, before a full backup takes its place. nil: none.
	Heal func(context.Context)
	// Veto is asked, with the lock of the repository, before KillOld removes anything. nil: there is none.
	Veto retention.Veto
	// Targets opens the other copies. A backup reads their entries, increments and blob lists if the repository does
	// not have its own, so that it takes no damaged bytes in place of good ones. nil: none.
	Targets func() []backend.Place
	// OtherCopies opens the copies that the run does not ship to, such as the repository that a promoted node has
	// followed. They are read only for the chain that it has applied, and may be gone for good. nil: none.
	OtherCopies func() []backend.Place
	// Patches is asked after a pack whether the full backup is to have a patch. nil: it has none.
	Patches func(context.Context) bool

	Version  string           // of the program, for the entry
	Now      func() time.Time // nil: the clock, or ZODBREPL_NOW
	Log      *slog.Logger     // nil: discarded
	Progress backend.Progress // nil: none
	// Moved is called, also by several goroutines, whenever a part of Data.fs was read or of a blob was copied. A run
	// that does not call it for long hangs. nil: nobody needs to know.
	Moved func()
}

// BackupResult says what a backup did.
type BackupResult struct {
	Action  string `json:"action"`            // "none", "delta" or "full"
	Reason  string `json:"reason,omitempty"`  // of a full
	Unasked bool   `json:"unasked,omitempty"` // a full replaces a chain that could not be continued
	File    string `json:"file,omitempty"`
	OldFile string `json:"old_file,omitempty"` // a delta before the full, of Data.fs.old: what a pack may have removed
	Lineage string `json:"lineage"`
	Epoch   int    `json:"epoch"`
	Start   int64  `json:"start"`
	repository.Boundary
	Transactions int64 `json:"transaction_count"`
	StoredSize   int64 `json:"stored_bytes"`
	InFlight     int64 `json:"in_flight_bytes"`       // bytes after the boundary that are not committed
	Blobs        int64 `json:"blob_count"`            // that the new increment lists
	BlobBytes    int64 `json:"blob_bytes"`            // of those that the repository has
	PatchSize    int64 `json:"patch_bytes,omitempty"` // of a full backup that has a patch
	// ServerUnexamined: Data.fs is another file than at the last backup, and it is not known which one the server has.
	ServerUnexamined bool `json:"server_unexamined,omitempty"`
	// AfterPack: a pack of an intact Data.fs is the only reason for the full backup. Unasked is set too.
	AfterPack bool `json:"-"`
	// Damage is the error of a backup that has saved what it could: Data.fs is damaged, or the
	// server commits into another file.
	Damage error `json:"-"`
	// LeftOut is the error of a backup that has stored the transactions without their blobs, for want of a blob
	// directory. Unlike Damage, it is no reason to put off a shipment, a full backup or a prune.
	LeftOut error `json:"-"`
	// Due is a full that the FullPolicy asks for now. Ship what there is, then make it with another Backup.
	Due DueFull `json:"-"`
}

// newRun checks and completes the options, and locks the repository.
func newRun(ctx context.Context, o BackupOptions) (r *run, err error) {
	r = &run{BackupOptions: o}
	if err := r.prepare(ctx); err != nil {
		return nil, err
	}
	if r.dir, err = locked.Open(ctx, r.Repository, r.live, r.Log); err != nil {
		return nil, err
	}
	if r.Claim { // two copies of a disk that start in the same second agree in all other fields
		r.Version += "+run." + r.dir.Run
	}
	r.dir.KeepsLists = r.Blobs.Directory != ""
	r.blobs = &blobcopy.Copier{Targets: r.targets,
		Options: blobcopy.Options(r.Blobs), Dir: r.dir, Data: r.Data, Live: r.live,
		Moved: r.Moved, Reopen: func(ctx context.Context) (*filestorage.File, io.Closer, error) {
			src, err := r.open(ctx, r.live)
			return src.File, src.file, err
		}}
	return r, nil
}

func (r *run) prepare(ctx context.Context) error {
	asked, err := codec.ByName(r.Codec)
	if err != nil {
		return fault.New(fault.Usage, "codec").Because(err)
	}
	if r.Codec != "" || r.Level < 0 {
		if err := codec.CheckLevel(asked, r.Level); err != nil {
			return err
		}
	}
	if r.live, err = filepath.Abs(r.Data); err != nil {
		return err
	}
	if err := blobcopy.Options(r.Blobs).Check(); err != nil { // a wrong path must not wait for the next blob
		return err
	}
	r.Log, r.Version = cmp.Or(r.Log, slog.New(slog.DiscardHandler)), cmp.Or(r.Version, "unknown")
	if r.Progress == nil {
		r.Progress = func(int64, int64) {}
	}
	if r.Moved == nil {
		r.Moved = func() {}
	}
	if r.Now != nil {
		r.now = r.Now()
	} else {
		r.now = clock.Now(ctx)
	}
	if r.path, err = ResolveData(r.Data); err != nil {
		return err
	}
	if r.Node.Host, err = nodename.Get(ctx); err != nil {
		return err
	}
	r.Node.Host, r.Node.Path = history.Printable(r.Node.Host), history.Printable(r.path)
	if r.Node.Role == history.UnknownRole {
		r.Node.Role = history.Master
	}
	return nil
}
