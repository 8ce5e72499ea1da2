package incremental

import (
	"cmp"
	"context"
	"errors"
	"io/fs"
	"time"

	"zodbrepl/filestorage"
	"zodbrepl/incremental/hints"
	"zodbrepl/incremental/internal/idlist"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/salvage"
)

// saveOld makes one more delta before the full that follows a pack: of the transactions that were committed after the
// last increment, and of the blobs that findUnstored finds. The pack may have removed both. It returns the name of the
// delta, "" when none was made. The full is made in any case.
//
// Data.fs.old has those transactions, until the next pack begins and removes that file; the open file can be read all
// the same. Then the journal of a live backup has those that it has brought.
//
// A crash leaves the delta as write does, and the journal. The next run publishes the delta or makes it again, and
// then the full. A live backup removes the journal when the full is published.
func (b *backup) saveOld(ctx context.Context) (file string) {
	if has, _ := b.holdsEnd(); has {
		return "" // Data.fs has what follows
	}
	live := *b
	b.now = b.now.Add(-time.Second) // for repozo the full is the state at the time of this run
	defer func() {
		b.Data, b.now, b.file, b.data, b.src, b.judge = live.Data, live.now, live.file, live.data, live.src, nil
		b.prev, b.reason, b.unstored = nil, live.reason, idlist.List{}
		b.report.Close()
		b.scrubbing = live.scrubbing
	}()
	b.scrubbing = scrubbing{}
	b.Data = live.Data + ".old"
	err := b.openData(ctx)
	if err == nil {
		defer b.file.Close()
		var why string
		why, err = b.changed(ctx)
		same := why == ""
		if same && err == nil { // no standby may get other transactions than the journal has brought
			same, err = b.continuesJournal()
		}
		if same && err == nil {
			file = b.writeOld(ctx)
		}
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) && !errors.Is(err, filestorage.ErrNotFileStorage) {
		b.warnOld(err)
	}
	if file == "" && !b.journaled.Empty() {
		b.file, b.src = live.file, hints.SourceFile{}
		if err := b.openJournal(ctx); err != nil {
			b.warnOld(err)
			return ""
		}
		file = b.writeOld(ctx)
	}
	return file
}

// writeOld makes a delta of what b.data has behind the last increment, unless the journal has more.
func (b *backup) writeOld(ctx context.Context) (file string) {
	b.prev, b.reason = b.last, ""
	ext, err := salvage.Committed(ctx, b.data, b.last.End)
	if err == nil && ext.End < b.journaled.End {
		return ""
	}
	if err == nil && b.findUnstored(ctx) != nil {
		b.unstored = idlist.List{} // the transactions count more
	}
	if err == nil && ext.End == b.last.End && b.unstored.Len() == 0 {
		return ""
	}
	if err == nil {
		ext.Start = b.last.End
		var inc repository.Increment
		if inc, err = b.write(ctx, ext); err == nil {
			return inc.File
		}
	}
	// The damage is left out: a recovery would prefer this chain to the full backup, which may have the rest intact.
	if sound, isDamaged := errors.AsType[soundUpTo](err); isDamaged && sound.End > max(b.last.End, b.journaled.End) {
		if inc, err := b.write(ctx, sound.Extent); err == nil {
			file = inc.File
		}
	}
	b.warnOld(err)
	return file
}

func (b *backup) warnOld(err error) {
	b.Log.Warn("the transactions between this tid and the pack are not backed up", "data", b.Data, "tid",
		b.last.Entry.Data.LastTID, "err", err)
}

// openJournal makes b.data a part of a Data.fs: the transactions of the journal, and before them what their end hash
// covers.
func (b *backup) openJournal(ctx context.Context) error {
	b.Data = b.Repository.Path(b.journaled.File)
	chain, missing, err := repository.ChainTo(ctx, b.log, *b.last)
	if err != nil || missing != "" {
		return cmp.Or(err, errors.New(missing))
	}
	tail, judge, err := b.before(ctx, chain)
	if err != nil {
		return err
	}
	b.judge = judge
	b.data = b.journaled.JournalFile(b.Data, tail.Tail())
	return nil
}
