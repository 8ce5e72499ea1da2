package incremental

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"time"

	"zodbrepl/filestorage"
	"zodbrepl/filestorage/salvage"
	"zodbrepl/incremental/blob"
)

// saveOld makes one more delta before the full that follows a pack: of the transactions that were committed after the
// last increment, and of the blobs that the repository is missing. The pack may have removed both. It returns the name
// of the delta, "" when none was made. The full is made in any case.
//
// Data.fs.old has those transactions, until the next pack begins and removes that file; the open file can be read all
// the same. Then the journal of a live backup has those that it has brought.
//
// A crash leaves the delta as write does, and the journal. The next run publishes the delta or makes it again, and
// then the full. A live backup removes the journal when the full is published.
func (r *run) saveOld(ctx context.Context, seen observation, live source) (file string) {
	at := seen.tip
	if has, _ := r.holdsEnd(at, live); has {
		return "" // Data.fs has what follows
	}
	// For repozo the full backup is the state at the time of this run.
	p := plan{codec: seen.codec, now: r.now.Add(-time.Second)}
	name := r.Data + ".old"
	old, err := r.open(ctx, name)
	if err == nil {
		defer old.file.Close()
		p.comparison, err = r.compareBytes(ctx, seen, old, false)
		defer p.report.Close()
	}
	same := err == nil && p.noDelta == ""
	if same { // no standby may get other transactions than the journal has brought
		same, err = r.continuesJournal(at, p.source)
	}
	if same && err == nil {
		file, err = r.writeOld(ctx, at, p)
	}
	if err != nil && (same || !errors.Is(err, fs.ErrNotExist) && !errors.Is(err, filestorage.ErrNotFileStorage)) {
		r.warnOld(name, at, err)
	}
	if file != "" || at.journal.Empty() {
		return file
	}
	name, p.comparison = r.Repository.Path(at.journal.File), comparison{}
	if p.source, err = r.openJournal(ctx, at, name, live.file); err == nil {
		file, err = r.writeOld(ctx, at, p)
	}
	if err != nil {
		r.warnOld(name, at, err)
	}
	return file
}

// writeOld makes a delta of what a source has after the last increment, unless the journal has more. After an error
// that may be a part.
func (r *run) writeOld(ctx context.Context, at *tip, p plan) (file string, err error) {
	var news changes
	p.prev = at.last
	if news.Extent, err = salvage.Committed(ctx, p.File, p.prev.End); err != nil || news.End < at.journal.End {
		return "", err
	}
	news.Start = p.prev.End
	if news.unstored, err = r.blobs.FindUnstored(ctx, p.File, *p.prev, p.mayRepeat); err != nil {
		news.unstored = blob.IDList{} // the transactions count more
	}
	if news.isEmpty() {
		return "", nil
	}
	_, err = r.write(ctx, at, p, news, false)
	failed := err
	// The damage is left out: a recovery would prefer this chain to the full backup, which may have the rest intact.
	if sound, isDamaged := errors.AsType[soundUpTo](err); isDamaged && sound.End > max(p.prev.End, at.journal.End) {
		_, failed = r.write(ctx, at, p, changes{sound.Extent, news.unstored}, false)
	}
	if failed != nil {
		return "", err
	}
	return at.last.File, err
}

func (r *run) warnOld(name string, at *tip, err error) {
	r.Log.Warn("the transactions between this tid and the pack are not backed up", "data", name, "tid",
		at.last.Entry.Data.LastTID, "err", err)
}

// openJournal returns a part of the Data.fs that is open as live: the transactions of the journal, and before them
// what their end hash covers.
func (r *run) openJournal(ctx context.Context, at *tip, name string, live *os.File) (source, error) {
	chain, err := r.dir.Chain(ctx, *at.last)
	if err != nil {
		return source{}, err
	}
	tail, judge, err := r.before(ctx, chain)
	if err != nil {
		return source{}, err
	}
	return source{File: at.journal.JournalFile(name, tail.Tail()), file: live, judge: judge}, nil
}
