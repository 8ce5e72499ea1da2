package incremental

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"reflect"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"zodbrepl/filestorage"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/blob"
	"zodbrepl/incremental/codec"
	"zodbrepl/incremental/hints"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/internal/dirstate"
	"zodbrepl/incremental/internal/idlist"
	"zodbrepl/incremental/internal/layout"
	"zodbrepl/incremental/repository"
	"zodbrepl/incremental/retention"
	"zodbrepl/internal/clock"
	"zodbrepl/internal/crashpoint"
	"zodbrepl/internal/durable"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/gentle"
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
	Replaced  bool // back up a Data.fs that lacks backed-up transactions, although no pack explains it

	// Node is this host by its own state; the zero Node is a master that never was a standby. Its Host and Path are
	// set by Backup. Zeros led to a promoted node.
	Node  history.Node
	Zeros history.Zeros
	// Adopt continues the history of another host or path: this one was renamed or moved.
	Adopt bool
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
	// Damage is the error of a backup that has everything but the last transaction of Data.fs, which is damaged.
	Damage error `json:"-"`
	// Due is a full that the FullPolicy asks for now. Ship what there is, then make it with another Backup.
	Due DueFull `json:"-"`
}

// backup is one run.
type backup struct {
	BackupOptions
	id    string // random: no other run uses the same temporary names
	codec codec.Codec
	now   time.Time
	file  *os.File
	data  *filestorage.File
	src   hints.SourceFile
	live  string // the absolute path of Data.fs as it was given; Data may be Data.fs.old or a journal

	log      *history.Log
	hint     hints.Hint
	recalled hints.Hint             // the hint as it was read
	begin    *history.Entry         // of a log that has no entry yet
	head     history.Ref            // the last entry of the log, which this host may continue
	moved    bool                   // another host or path wrote it
	last     *repository.Increment  // the newest increment of the history; nil: none
	files    dirstate.Files         // of the repository's own directory
	repo     *repository.Repository // nil until the directory had to be listed
	broken   string                 // why the newest chain cannot be continued

	prev     *repository.Increment // that the new one continues; nil for a full
	reason   string                // why a full is made
	unasked  bool                  // Data.fs was packed, or the chain is broken
	damage   error                 // of the last transaction of Data.fs
	old      string                // a delta of Data.fs.old, made before the full
	named    []string              // paths of the new files that have their names
	unstored idlist.List           // blobs of the chain that the repository does not have: see findUnstored
	searched bool                  // by findUnstored
	// journaled is what a live backup has brought behind the last increment.
	journaled repository.Increment
	held      filestorage.TID    // the last transaction that the repository had when the run began
	known     *filestorage.Index // objects that are blobs; nil: data tells
	brought   blob.ID            // one of the blobs that the repository got with the new increment; 0: none
	// oldLists are the paths of lists of blobs that runs before this one have not published.
	oldLists []string

	announce func() // of the lock, before the first change
}

// Backup writes what was committed to Data.fs since the last increment into the repository. Without a change it
// writes nothing. It takes no lock on Data.fs: a ZEO server may be writing to it.
//
// Errors are of the kind Busy when another run holds the repository, Refused when another host was promoted or writes
// there, Corrupt for damage in Data.fs or the repository, Diverged for a repository of another database, and for a
// Data.fs that was replaced or went back.
func Backup(ctx context.Context, o BackupOptions) (BackupResult, error) {
	res, err := backupLocked(ctx, o)
	if !errors.Is(err, errNoLog) {
		return res, err
	}
	if err := o.RestoreLog(ctx); err != nil {
		return BackupResult{}, err
	}
	o.RestoreLog = nil
	return backupLocked(ctx, o)
}

// errNoLog ends a run that must ask RestoreLog before it begins a history.
var errNoLog = errors.New("the repository has no log")

// backupLocked is one attempt of Backup, under the lock of the repository.
func backupLocked(ctx context.Context, o BackupOptions) (BackupResult, error) {
	started := time.Now()
	b := &backup{BackupOptions: o, id: randomID(), log: repository.Log(o.Repository)}
	if err := b.prepare(); err != nil {
		return BackupResult{}, err
	}
	lock, err := repository.Lock(b.Repository)
	if err != nil {
		return BackupResult{}, err
	}
	defer lock.Close()
	b.announce = lock.Announce
	if err := b.openData(ctx); err != nil {
		return BackupResult{}, err
	}
	defer b.file.Close()
	b.recalled = hints.Read(ctx, b.Repository, layout.OwnHint)
	b.hint = b.recalled
	res, err := b.run(ctx)
	if res.Damage = b.damage; err == nil && res.Damage == nil {
		hints.Backups.Succeeded(ctx, b.Repository, b.now, time.Since(started), res.Action != "none")
	}
	return res, err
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
	if b.Now != nil {
		b.now = b.Now()
	} else if b.now, err = clock.Now(); err != nil {
		return err
	}
	if b.src.Path, err = ResolveData(b.Data); err != nil {
		return err
	}
	if b.Node.Host, err = os.Hostname(); err != nil {
		return err
	}
	b.Node.Host, b.Node.Path = history.Printable(b.Node.Host), history.Printable(b.src.Path)
	if b.Node.Role == history.UnknownRole {
		b.Node.Role = history.Master
	}
	return nil
}

// ResolveData returns the path by which a log and a state know a Data.fs: the same through every link to its
// directory. Data.fs itself may be a link as well, which the first pack replaces by a file. So that is not resolved.
func ResolveData(data string) (string, error) {
	path, err := filepath.Abs(data)
	if dir, err := filepath.EvalSymlinks(filepath.Dir(path)); err == nil {
		path = filepath.Join(dir, filepath.Base(path))
	}
	return path, err
}

// Between the two renames of a pack there is no Data.fs.
const (
	packPause = 20 * time.Millisecond
	packTries = 100
)

// openLive opens a Data.fs, and waits while a pack exchanges it.
func openLive(ctx context.Context, path string, moved func()) (f *os.File, data *filestorage.File, err error) {
	for range packTries {
		f, err = durable.Open(path, os.O_RDONLY, 0)
		if !errors.Is(err, fs.ErrNotExist) || !exists(path+".old") {
			break
		}
		if err := clock.Sleep(ctx, packPause); err != nil {
			return nil, nil, err
		}
	}
	if err != nil {
		return nil, nil, fault.New(nil, "Data.fs cannot be read").Because(err).
			Keeping("nothing was written to the repository").
			Remedy("check the path given with --data and the rights of this user")
	}
	r := observedReader{crashpoint.Wrap[filestorage.Reader](ctx, gentle.Open(f)), moved}
	if data, err = filestorage.NewFile(r, path); err != nil {
		f.Close()
	}
	return f, data, err
}

// observedReader reports each read.
type observedReader struct {
	filestorage.Reader
	moved func()
}

func (m observedReader) ReadAt(p []byte, at int64) (int, error) {
	defer m.moved()
	return m.Reader.ReadAt(p, at)
}

func (b *backup) openData(ctx context.Context) (err error) {
	if b.file, b.data, err = openLive(ctx, b.Data, b.Moved); err != nil {
		return err
	}
	var st unix.Stat_t
	if err := unix.Fstat(int(b.file.Fd()), &st); err != nil {
		b.file.Close()
		return fmt.Errorf("%s: %w", b.Data, err)
	}
	b.src.Device, b.src.Inode = uint64(st.Dev), st.Ino
	return nil
}

func exists(path string) bool {
	_, err := os.Lstat(path)
	return err == nil
}

// run makes one backup. Unless somebody else has changed the repository, it reads the hint, the head of the log and
// what is new in Data.fs, however long the history is.
func (b *backup) run(ctx context.Context) (BackupResult, error) {
	for _, step := range []func(context.Context) error{b.settle, b.tidy, b.choose} {
		if err := step(ctx); err != nil {
			return BackupResult{}, err
		}
	}
	b.hint.SetReason(layout.AboutLost, "")
	start := int64(0)
	if b.prev != nil {
		start = b.prev.End
	}
	ext, err := b.data.Committed(ctx, max(start, filestorage.MagicSize))
	if err != nil {
		return BackupResult{}, b.unreadable(err)
	}
	torn := ""
	switch ext.Tail {
	case filestorage.TailDamaged:
		b.damage = fault.New(fault.Corrupt, "%s: the last transaction, at offset %d, is damaged: %s", b.Data, ext.End,
			ext.Reason).
			Keeping("everything before it is backed up").Remedy("%s", b.data.TailRemedy(ext))
	case filestorage.TailTorn:
		torn = fmt.Sprintf("%s at %d", ext.Reason, ext.End)
	}
	b.hint.Warn(b.Log, "tail", torn, "bytes after the last commit are no transaction; FileStorage will cut them off "+
		"when it opens the file for writing",
		"data", b.Data, "position", ext.End, "bytes", ext.InFlight, "reason", ext.Reason)
	if b.Blobs.Directory != "" || b.Blobs.None {
		b.hint.SetReason(layout.AboutBlobs, "")
	}
	res := BackupResult{Action: "none", Lineage: b.Node.Lineage, Epoch: b.head.Epoch, Start: start,
		InFlight: ext.InFlight}
	if b.prev != nil {
		if err := b.findUnstored(ctx); err != nil {
			return BackupResult{}, err
		}
	}
	// Only an entry makes this host the writer.
	if b.prev != nil && ext.End == start && b.unstored.Len() == 0 && !b.moved {
		res.Boundary = b.prev.Boundary()
		res.Due = b.findDue(ctx)
		b.bringEarlier(ctx)
		b.lookAtBlobs(ctx)
		b.lookAtStore()
		b.remember(ctx)
		return res, nil
	}
	ext.Start = start
	inc, err := b.write(ctx, ext)
	if err != nil {
		return BackupResult{}, err
	}
	res.Due = b.findDue(ctx)
	b.bringEarlier(ctx)
	b.lookAtBlobs(ctx)
	b.lookAtStore()
	b.remember(ctx)
	d := inc.Entry.Data
	if b.KillOld && inc.Kind == history.Full {
		if err := retention.RemoveBefore(ctx, b.Repository, inc, b.Log); err != nil {
			return BackupResult{}, fmt.Errorf("the full %s was made, but the chains before it could not be removed: "+
				"%w", inc.File, err)
		}
	}
	res.Action, res.Reason, res.File, res.OldFile, res.Unasked = string(inc.Kind), d.Reason, d.File, b.old, b.unasked
	res.Start, res.Boundary, res.Transactions, res.StoredSize = start, inc.Boundary(), d.Transactions, d.StoredSize
	if d.Blobs != nil {
		res.Blobs, res.BlobBytes = d.Blobs.Count, d.Blobs.Bytes
	}
	return res, nil
}

// remember records the hint when it has changed.
func (b *backup) remember(ctx context.Context) {
	if b.hint.Tidy = b.files; b.files.State == (dirstate.State{}) {
		b.hint.Tidy = dirstate.Files{}
	}
	if reflect.DeepEqual(b.hint, b.recalled) {
		return
	}
	b.announce()
	if err := hints.Write(ctx, b.Repository, layout.OwnHint, b.hint); err != nil {
		b.Log.Info("the hint could not be recorded: the next run takes longer", "repository", b.Repository, "err", err)
	}
}

// list lists the repository, again after a change.
func (b *backup) list(ctx context.Context) (err error) {
	if b.repo, err = repository.Open(ctx, b.Repository); err == nil {
		b.repo.Jobs = b.Jobs
	}
	return err
}

func (b *backup) unreadable(err error) error {
	if err == nil {
		return nil
	}
	var corrupt *filestorage.CorruptError
	var shrunk *filestorage.ShrunkError
	e := fault.New(nil, "backup of %s", b.Data).Because(err).Keeping("the repository is unchanged")
	switch {
	case errors.As(err, &corrupt):
		return e.Remedy("look at it with: %s; every backup so far can still be recovered",
			fault.Run("check-fs", "-f", b.Data))
	case errors.As(err, &shrunk):
		return e.Remedy("something cut the file while it was read; run the backup again")
	}
	return e
}
