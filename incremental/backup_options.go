package incremental

import (
	"context"
	"log/slog"
	"path/filepath"
	"sync"
	"time"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/codec"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/clock"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/nodename"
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
	InFlight     int64 `json:"in_flight_bytes"` // bytes after the boundary that are not committed
	Blobs        int64 `json:"blob_count"`      // that the new increment lists
	BlobBytes    int64 `json:"blob_bytes"`      // of those that the repository has
	// ServerUnexamined: Data.fs is another file than at the last backup, and it is not known which one the server has.
	ServerUnexamined bool `json:"server_unexamined,omitempty"`
	// Damage is the error of a backup that has saved what it could: Data.fs is damaged, or the
	// server commits into another file.
	Damage error `json:"-"`
	// Due is a full that the FullPolicy asks for now. Ship what there is, then make it with another Backup.
	Due DueFull `json:"-"`
}

func (b *backup) prepare() (err error) {
	if b.codec, err = codec.ByName(b.Codec); err != nil {
		return fault.New(fault.Usage, "codec").Because(err)
	}
	if b.Codec != "" || b.Level < 0 {
		if err := codec.CheckLevel(b.codec, b.Level); err != nil {
			return err
		}
	}
	if b.live, err = filepath.Abs(b.Data); err != nil {
		return err
	}
	if b.Blobs.Directory != "" { // a wrong path must not wait for the next blob
		dir, err := openBlobs(b.Blobs.Directory, b.live)
		if err != nil {
			return err
		}
		dir.Close()
	}
	if b.Blobs.Told == nil {
		b.Blobs.Told = new(sync.Once)
	}
	if b.Log == nil {
		b.Log = slog.New(slog.DiscardHandler)
	}
	if b.Progress == nil {
		b.Progress = func(int64, int64) {}
	}
	if b.Moved == nil {
		b.Moved = func() {}
	}
	if b.Version == "" {
		b.Version = "unknown"
	}
	if b.Claim { // two copies of a disk that start in the same second agree in all other fields
		b.Version += "+run." + b.id
	}
	if b.Now != nil {
		b.now = b.Now()
	} else if b.now, err = clock.Now(); err != nil {
		return err
	}
	if b.src.Path, err = ResolveData(b.Data); err != nil {
		return err
	}
	if b.Node.Host, err = nodename.Get(); err != nil {
		return err
	}
	b.Node.Host, b.Node.Path = history.Printable(b.Node.Host), history.Printable(b.src.Path)
	if b.Node.Role == history.UnknownRole {
		b.Node.Role = history.Master
	}
	return nil
}
