package incremental

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"reflect"
	"time"

	"zodbrepl/filestorage"
	"zodbrepl/incremental/blob"
	"zodbrepl/incremental/codec"
	"zodbrepl/incremental/finding"
	"zodbrepl/incremental/hints"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/internal/dirstate"
	"zodbrepl/incremental/internal/idlist"
	"zodbrepl/incremental/internal/layout"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/continuity"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/salvage"
)

// backup is one run.
type backup struct {
	BackupOptions
	id     string // random: no other run uses the same temporary names
	codec  codec.Codec
	now    time.Time
	file   *os.File
	data   *filestorage.File
	src    hints.SourceFile
	live   string // the absolute path of Data.fs as it was given; Data may be Data.fs.old or a journal
	magic  string // of Data.fs
	server filestorage.Server

	log      *history.Log
	hint     hints.Hint
	findings *finding.Record
	recalled hints.Hint             // the hint as it was read
	begin    *history.Entry         // of a log that has no entry yet
	head     history.Ref            // the last entry of the log, which this host may continue
	moved    bool                   // another host or path wrote it
	last     *repository.Increment  // the newest increment of the history; nil: none
	files    dirstate.Files         // of the repository's own directory
	repo     *repository.Repository // nil until the directory had to be listed
	broken   string                 // why the newest chain cannot be continued
	missing  string                 // the same, if that is a missing file

	prev     *repository.Increment // that the new one continues; nil for a full
	reason   string                // why a full is made
	unasked  bool                  // Data.fs was packed, or the chain is broken
	damage   error                 // of the last transaction of Data.fs
	old      string                // a delta of Data.fs.old, made before the full
	named    []string              // paths of the new files that have their names
	unstored idlist.List           // blobs of the chain that the repository does not have: see findUnstored
	searched bool                  // by findUnstored
	// journaled is what a live backup has brought behind the last increment.
	journaled   repository.Increment
	held        filestorage.TID        // the last transaction that the repository had when the run began
	judge       *filestorage.BlobJudge // of the records of a journal; nil: that of data
	transformed bool                   // a record of the new increment is
	brought     blob.ID                // one of the blobs that the repository got with the new increment; 0: none
	// oldLists are the paths of lists of blobs that runs before this one have not published.
	oldLists []string

	scrubbing
	inherited    history.Name // see readMark
	misnamed     error        // see foundMisnamed
	header       error        // the first damaged header of Data.fs that is backed up as it is
	keepsDamage  bool         // the increment that is being written may have damaged headers
	isUncompared bool         // a backup could not be read that Data.fs had to be compared with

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
	b := &backup{BackupOptions: o, id: randomID(), scrubbing: scrubbing{likeness: continuity.Unlike}}
	if err := b.prepare(); err != nil {
		return BackupResult{}, err
	}
	b.log = repository.WriteLog(b.Repository, b.Log)
	lock, err := repository.Lock(b.Repository)
	if err != nil {
		return BackupResult{}, err
	}
	defer lock.Close()
	b.announce = lock.Announce
	b.recalled = hints.Read(ctx, b.Repository, layout.OwnHint)
	b.openFindings(ctx)
	b.hint = b.recalled
	if err := b.openData(ctx); err != nil {
		if err = b.withoutData(ctx, err); err != nil {
			return b.withServer(BackupResult{}, err)
		}
	}
	defer func() { b.file.Close() }() // findServer may exchange it
	defer func() { b.report.Close() }()
	res, err := b.run(ctx)
	b.recordDamage(ctx, err)
	if res.Damage = b.damage; err == nil {
		res.Damage = cmp.Or(b.headerError(), b.alteredError(), b.damage, b.misnamed)
	} else if b.report != nil && !errors.Is(err, fault.Diverged) && ctx.Err() == nil {
		err = fault.New(nil, "the backup has failed (%s)", err).Because(b.report.Err()).Keeping("%s", fault.Kept(err))
	}
	if res, err = b.withServer(res, err); err == nil && res.Damage == nil {
		hints.Backups.Succeeded(ctx, b.Repository, b.now, time.Since(started), res.Action != "none")
	}
	return res, err
}

// run makes one backup. Unless somebody else has changed the repository, it reads the hint, the head of the log and
// what is new in Data.fs, however long the history is.
func (b *backup) run(ctx context.Context) (BackupResult, error) {
	for _, step := range []func(context.Context) error{b.settle, b.ownFindings, b.findServer, b.tidy} {
		if err := step(ctx); err != nil {
			return BackupResult{}, err
		}
	}
	res, err := b.save(ctx)
	if b.maybeDamaged(err) {
		b.suspect = true
		return b.save(ctx)
	}
	return res, err
}

// save stores what is new in Data.fs, in a delta or in a full.
func (b *backup) save(ctx context.Context) (BackupResult, error) {
	if err := b.choose(ctx); err != nil {
		return BackupResult{}, err
	}
	b.found(ctx, finding.LostTransactions, finding.Recent, b.live, nil)
	if err := b.recheckHeaders(ctx); err != nil {
		return BackupResult{}, err
	}
	b.settleAstray(ctx)
	b.warnOfServer()
	start := int64(0)
	if b.prev != nil {
		start = b.prev.End
	}
	ext, err := salvage.Committed(ctx, b.data, max(start, filestorage.MagicSize))
	if err != nil {
		return BackupResult{}, b.unreadable(err)
	}
	torn := ""
	var incomplete error
	switch ext.Tail {
	case filestorage.TailDamaged:
		b.damage = fault.New(fault.Corrupt, "%s: the last transaction, at offset %d, is damaged: %s", b.Data, ext.End,
			ext.Reason).
			Keeping("all earlier transactions are backed up").Remedy("%s", b.data.TailRemedy(ext))
	case filestorage.TailTorn:
		torn = fmt.Sprint(ext.End)
		incomplete = fault.New(nil, "%s: the bytes after the last commit, from offset %d, are not a transaction: %s",
			b.Data, ext.End, ext.Reason).Remedy("%s", b.data.TailRemedy(ext))
	}
	b.found(ctx, finding.IncompleteEnd, finding.Recent, b.live, incomplete)
	b.hint.Warn(b.Log, "tail", torn, "bytes after the last commit are not a transaction; FileStorage will truncate "+
		"them when it opens the file for writing",
		"data", b.Data, "position", ext.End, "bytes", ext.InFlight, "reason", ext.Reason)
	if b.Blobs.Directory != "" || b.Blobs.None {
		b.found(ctx, finding.BlobsLeftOut, finding.Recent, b.Repository.String(), nil)
	}
	res := BackupResult{Action: "none", Lineage: b.Node.Lineage, Epoch: b.head.Epoch, Start: start,
		InFlight: ext.InFlight}
	if b.prev != nil {
		if err := b.findUnstored(ctx); err != nil {
			return BackupResult{}, err
		}
	}
	// Only an entry makes this host the writer.
	if b.prev != nil && ext.End == start && b.unstored.Len() == 0 && !b.moved && !b.Claim {
		res.Boundary = b.prev.Boundary()
		res.Due = b.findDue(ctx)
		b.bringEarlier(ctx)
		b.lookAtBlobs(ctx)
		b.lookAtStore(ctx)
		b.remember(ctx)
		return res, nil
	}
	ext.Start = start
	inc, err := b.writeAll(ctx, ext)
	if err != nil {
		return BackupResult{}, err
	}
	res.Due = b.findDue(ctx)
	b.bringEarlier(ctx)
	b.lookAtBlobs(ctx)
	b.lookAtStore(ctx)
	b.remember(ctx)
	d := inc.Entry.Data
	if b.KillOld && inc.Kind == history.Full {
		if err := b.killOld(ctx, inc); err != nil {
			return BackupResult{}, err
		}
	}
	res.Action, res.Reason, res.File, res.OldFile, res.Unasked = string(inc.Kind), d.Reason, d.File, b.old, b.unasked
	res.Start, res.Boundary, res.Transactions, res.StoredSize = d.Start, inc.Boundary(), d.Transactions, d.StoredSize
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
		b.Log.Info("cannot write the hint file: the next run takes longer", "repository", b.Repository, "err", err)
	}
}

// list lists the repository, again after a change. After an error the earlier listing stays.
func (b *backup) list(ctx context.Context) error {
	repo, err := repository.Open(ctx, b.Repository)
	if err == nil {
		b.repo, repo.Jobs = repo, b.Jobs
	}
	return err
}
