package sftp

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"path"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"zodbrepl/incremental/blob"
)

// The commits of a live backup wait for their blobs. So its session keeps empty files open on the server, and a small
// blob takes two round trips:
//
//  1. write, fsync and close an empty file; beside that, open the directory of the blob, and look for the blob
//  2. rename the file, and fsync the directory
//
// The second step is sent only when all answers of the first are there, and the file is whole and durable then. So the
// name is free or that of a whole blob, whatever is refused and whenever the connection breaks. A spare file has a
// name that no other one ever gets. So what a server does late, for a connection that broke, changes no file that
// anybody uses: at most it gives the blob its name once more. Whenever a step fails, putSmall begins again in its
// usual way; a failed fsync of the directory is reported at its end.
const (
	spareFiles = 16
	// spareChannels is on how many channels they are. On one, fsyncs wait for each other; on several they share the
	// flushes of the disk.
	spareChannels = 4
	// staleSpare is the age from which on nobody needs one. A session that does finds it gone, and goes the usual way.
	staleSpare = 24 * time.Hour
)

// spares are the empty files of a session.
type spares struct {
	wanted atomic.Bool // a journal is extended
	begin  sync.Once
	count  atomic.Int64 // of those that are free, or being opened
	free   chan spare
}

// spare is an empty file, open on a further channel.
type spare struct {
	channelFile
	path string
}

// putOnSpare sends a small blob that is most likely new there, and reports whether it is there now, with a durable
// name.
func (t *Target) putOnSpare(ctx context.Context, s *session, name string, content []byte) bool {
	if !s.spares.wanted.Load() {
		return false
	}
	s.spares.begin.Do(func() { go t.openSpares(s) })
	dir, to := t.at(path.Dir(name)), t.at(name)
	h := s.knownDir(dir)
	if !h.named.Load() || t.namesUndurable.Load() {
		return false
	}
	var f spare
	select {
	case f = <-s.spares.free:
		go t.openSpare(s, f.c)
	default:
		return false
	}
	var names channelFile
	err := together(
		func() error { return s.flush(ctx, func() error { return f.finish(content) }) },
		func() (err error) { names, err = f.c.openFile(ctx, dir, openRead); return err },
		func() error {
			_, err := s.lstat(ctx, to)
			if errors.Is(err, fs.ErrNotExist) {
				return nil
			}
			return cmp.Or(err, fs.ErrExist)
		})
	if err == nil {
		err = s.flush(ctx, func() error {
			renamed, synced := f.c.renameDurably(f.path, to, names.handle)
			if synced != nil {
				h.Lock()
				defer h.Unlock()
				h.owe(t.synced(h, dir, s.classify(synced)))
			}
			return cmp.Or(renamed, synced)
		})
	}
	if names.handle != "" {
		s.release(names)
	}
	if err != nil && !isLineError(err) {
		_ = s.remove(ctx, f.path) // or else a later session does it
	}
	return err == nil
}

// openSpares prepares a session for putOnSpare. Where that fails, small blobs go the usual way.
func (t *Target) openSpares(s *session) {
	ctx := context.Background() // requests end with the session
	if !s.fsync || !s.posixRename || t.makeStore(ctx, s) != nil {
		return
	}
	channels := s.openMore(ctx, spareChannels)
	if len(channels) == 0 {
		return
	}
	s.spares.count.Store(spareFiles)
	t.openSpare(s, channels[0])
	for n := range spareFiles - 1 {
		go t.openSpare(s, channels[(n+1)%len(channels)])
	}
	t.sweepSpares(ctx, s)
}

// makeStore finds or makes all directories of blobs at once, with durable names.
func (t *Target) makeStore(ctx context.Context, s *session) error {
	dirs := []string{blob.Store.Temp()}
	if err := t.makeDir(ctx, s, path.Dir(dirs[0])); err != nil {
		return err
	}
	for id := (blob.ID{}); id.OID < 256; id.OID++ {
		dirs = append(dirs, path.Dir(blob.Store.Path(id.OID, id.TID)))
	}
	var requests []func() error
	for _, dir := range dirs {
		requests = append(requests, func() error { return t.makeDir(ctx, s, dir) })
	}
	if err := together(requests...); err != nil {
		return err
	}
	err := t.syncNames(ctx, s, path.Dir(blob.Store.Temp()))
	s.dir(t.at(path.Dir(blob.Store.Temp()))).owe(err)
	for _, dir := range dirs {
		s.dir(t.at(dir)).named.Store(err == nil)
	}
	return err
}

// openSpare adds a spare file, which is counted.
func (t *Target) openSpare(s *session, c *channel) {
	ctx := context.Background()
	name := t.at(path.Join(blob.Store.Temp(), blob.TempName(blob.ID{}, fmt.Sprintf("%016x", rand.Uint64()))))
	f, err := c.openFile(ctx, name, openWrite|openCreate|openExclusive)
	if err == nil {
		err = unlessRefused(s.ask(ctx, f.setMode))
	}
	if err != nil {
		s.spares.count.Add(-1)
		return
	}
	s.spares.free <- spare{f, name} // there are never more than spareFiles
}

// sweepSpares removes the spare files that sessions have left which did not end in order.
func (t *Target) sweepSpares(ctx context.Context, s *session) {
	infos, _ := s.list(ctx, t.at(blob.Store.Temp()))
	var now time.Time // by the clock of the server, which has just made one
	for _, fi := range infos {
		if fi.ModTime().After(now) {
			now = fi.ModTime()
		}
	}
	ours, _, _ := strings.Cut(blob.TempName(blob.ID{}, "/"), "/")
	for _, fi := range infos {
		if strings.HasPrefix(fi.Name(), ours) && now.Sub(fi.ModTime()) > staleSpare {
			_ = s.remove(ctx, t.at(path.Join(blob.Store.Temp(), fi.Name())))
		}
	}
}

// removeSpares removes those that are left at the end of a session.
func (s *session) removeSpares() {
	var requests []func() error
	for ; s.spares.count.Load() > 0; s.spares.count.Add(-1) {
		select {
		case f := <-s.spares.free:
			requests = append(requests, func() error { return s.remove(context.Background(), f.path) })
		case <-s.ctx.Done():
			return
		}
	}
	_ = together(requests...)
}
