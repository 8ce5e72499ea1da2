package transport

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"io/fs"
	"os"
	"slices"
	"sync"
	"time"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/hints"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/repo/layers"
	"zodbrepl/internal/streams"
)

// file is a file on its way to the target.
type file struct {
	name  string
	temp  string // the name on the way
	size  int64  // of a data file; 0 for others, which are not counted
	entry []byte // the content of an entry; nil for a file of the repository
	// check returns nil when a place has the file, whole, and an error of kind fault.Corrupt for other content.
	check    func(context.Context, backend.Source) error
	open     func(context.Context) (*os.File, error)
	replaces bool // the target has the patch of this whole file under its name

	ours          bool // the target has it: an earlier run has published it
	sent, resumed int64
	err           error
}

// named returns a file. Its temporary name contains its hash and names this repository: so other bytes never mix with
// these, also when another host ships to the target at the same time.
func (s *shipment) named(name string, sum history.Hash) *file {
	return &file{name: name, temp: backend.TransitName(name, sum, s.source()),
		open: func(ctx context.Context) (*os.File, error) { return s.Repository.OpenAt(ctx, name) }}
}

func (s *shipment) entryFile(r history.Record) *file {
	f := s.named(r.Name.Path(), r.SHA256)
	f.entry = r.Bytes
	return f
}

// filesOf returns the files of an increment, the data last, if it has some.
func (s *shipment) filesOf(r history.Record) (files []*file) {
	if r.Data == nil {
		return nil
	}
	inc, _ := repository.IncrementOf(r) // gather has checked it
	if list := r.Data.Blobs; list != nil {
		f := s.named(list.File, list.SHA256)
		f.check = func(ctx context.Context, src backend.Source) error {
			return repository.CheckBlobs(ctx, src, inc)
		}
		files = append(files, f)
	}
	if r.Data.Empty() {
		return files
	}
	f := s.named(r.Data.File, r.Data.StoredSHA256)
	f.size = r.Data.StoredSize
	f.check = func(ctx context.Context, src backend.Source) error {
		return inc.VerifyStored(ctx, src)
	}
	return append(files, f)
}

// sendFiles sends the files of a batch, and the entries under temporary names, and publishes those of its increments
// in order. It returns the number of entries that can be created. A full has its line in the .dat before its name:
// repozo -V needs one, and without the full nobody reads it.
func (s *shipment) sendFiles(ctx context.Context, batch []history.Record) (n int, err error) {
	var wg sync.WaitGroup
	files := make([][]*file, len(batch))
	for i, r := range batch {
		files[i] = s.filesOf(r)
		if inc, _ := repository.IncrementOf(r); r.Kind == history.Full && r.Data.Patch != nil { // the first of them
			if s.created().failed() {
				return 0, nil
			} else if err := s.chooseForm(ctx, inc, files[i][len(files[i])-1]); err != nil {
				return 0, err
			}
		}
		files[i] = append(files[i], s.entryFile(r))
		for _, f := range files[i] {
			wg.Go(func() { f.err = s.put(ctx, f, len(batch) == 1) })
		}
	}
	early := s.early()
	if err = s.earlyErr; err == nil {
		err = s.sendBlobs(ctx, slices.DeleteFunc(slices.Clone(batch),
			func(r history.Record) bool { return r.Name == early }))
	}
	wg.Wait()
	s.begun += len(batch)
	for _, f := range slices.Concat(files...) {
		s.res.Sent += f.sent
		s.res.Resumed += f.resumed
	}
	if err = cmp.Or(err, s.settled()); err != nil {
		return 0, err
	}
	for i, r := range batch {
		for _, f := range files[i] {
			if f.err != nil {
				return i, f.err
			}
		}
		if r.Data == nil {
			continue
		}
		if r.Kind == history.Full {
			if s.created().failed() {
				return i, nil
			}
			if err := s.beginDat(ctx, r); err != nil {
				return i, err
			}
		}
		for _, f := range files[i][:len(files[i])-1] {
			if err := s.publish(ctx, f); err != nil {
				return i, err
			}
		}
		if len(batch) > 1 {
			s.report(r.Data.File, r.Data.StoredSize, r.Data.StoredSize)
		}
		s.plan.done(r.Data)
	}
	return len(batch), nil
}

// put brings a file to the target under its temporary name, unless it is there: a run that died may have left the
// files of two batches.
func (s *shipment) put(ctx context.Context, f *file, alone bool) (err error) {
	if f.entry != nil {
		_, err = s.target.Put(ctx, f.temp, bytes.NewReader(f.entry), int64(len(f.entry)), nil)
		return err
	}
	if s.begun < 2*batchEntries && !f.replaces {
		if f.ours, _, err = s.has(ctx, f); err != nil {
			return err
		}
		if f.ours {
			f.resumed = f.size
			return s.target.Remove(ctx, f.temp)
		}
	}
	opened, err := f.open(ctx)
	if err != nil {
		return fault.New(errUnsendable, "").Because(cmp.Or(f.check(ctx, s.Repository), err)) // that has a next step
	}
	defer opened.Close()
	content, err := streams.NewStableFile(opened)
	if err != nil {
		return err
	}
	var progress backend.Progress
	if alone && f.size > 0 {
		progress = func(done, total int64) { s.report(f.name, done, total) }
	}
	sent, err := s.putChecking(ctx, f, content, progress)
	if f.size > 0 {
		f.sent = sent
		if err == nil {
			f.resumed = max(0, f.size-sent) // after a broken connection, some bytes may have been sent twice
		}
	}
	return err
}

// publish gives a file that was sent its name.
func (s *shipment) publish(ctx context.Context, f *file) error {
	rename := func() error { return s.target.Publish(ctx, f.temp, f.name) }
	if f.replaces {
		rename = func() error { return s.replacePatch(ctx, f) }
	}
	for !f.ours {
		err := layers.Resending(rename, func() error {
			f.sent = 0
			err := s.put(ctx, f, false)
			s.res.Sent += f.sent
			return err
		})
		if f.replaces || !errors.Is(err, backend.ErrExists) && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
		ours, other, herr := s.has(ctx, f)
		switch {
		case herr != nil:
			return herr
		case ours:
			return s.target.Remove(ctx, f.temp)
		case other != nil:
			if before := s.created(); before.failed() { // send returns why
				return cmp.Or(before.err, errUnsendable)
			}
			if err := s.makeRoom(ctx, f, other); err != nil {
				return err
			}
		case errors.Is(err, fs.ErrNotExist):
			return fault.New(nil, "another program removed %s from the target before the file was complete", f.name).
				Because(err).Keeping("this repository and the increments in the target are unchanged").
				Remedy("find the program that removes files from the target")
		}
	}
	return nil
}

// has reports whether the target has a file with its content. other says what else has the name, nil for nothing.
func (s *shipment) has(ctx context.Context, f *file) (ours bool, other, err error) {
	there, err := s.target.Open(ctx, f.name)
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil, nil
	}
	if sealed, ok := errors.AsType[*backend.SealedError](err); ok {
		err = s.checkSealed(ctx, f, sealed)
	} else if err == nil {
		there.Close()
		err = f.check(ctx, s.target)
	}
	if errors.Is(err, fault.Corrupt) {
		return false, err, nil
	}
	return err == nil, nil, err
}

// checkSealed is file.check for a file that the key cannot decrypt.
func (s *shipment) checkSealed(ctx context.Context, f *file, sealed *backend.SealedError) error {
	facts, err := s.target.Facts(ctx, f.name)
	if _, sum := backend.FinalName(f.temp); err == nil && (!sealed.Is(sum) || facts.Size != f.size) {
		return fault.New(fault.Corrupt, "%s has other content", backend.PathOf(s.target, f.name))
	}
	return err
}

// errUnsendable is the kind of the error for an increment that cannot be sent: the repository does not have it whole,
// or another one of the same history has its name. A later full may replace it.
var errUnsendable = errors.New("the increment cannot be sent")

// publishing is how long a host may take from the publication of its data to that of the entry. It is more than the
// patience with a broken connection.
const publishing = 10 * time.Minute

// makeRoom renames what has the name of a file to quarantine, unless it belongs to somebody: an entry of the history
// names it, or may do so at any moment.
func (s *shipment) makeRoom(ctx context.Context, f *file, other error) error {
	r, named, err := s.namedBy(ctx, f.name)
	if err != nil {
		return err
	}
	if named {
		return fault.New(errUnsendable, "%s in the target belongs to the entry %s (host %s), and differs from "+
			"this repository's file of the same name", f.name, r.Name, r.Host).Because(other).
			Keeping("the file in the target is unchanged").
			Remedy("make a full backup, which gets another name: %s; then ship again", fault.Run("backup", "--full"))
	}
	if s.checkQuarantine() != nil { // it may be the only copy of a stale master's transactions
		return fault.New(errors.Join(errUnsendable, layers.ErrNameTaken), "%s in the target is a file of another "+
			"host or history, and cannot be renamed there (%v)", f.name, other).
			Keeping("the file in the target is unchanged").
			Remedy("make a full backup, which gets another name: %s; then ship again", fault.Run("backup", "--full"))
	}
	if s.isStaleList(ctx, f.name) {
		return s.quarantine(ctx, f, other)
	}
	note := "taken-" + hashOf(s.where+"/"+f.name)
	h := hints.Read(ctx, s.Repository, note)
	if h.Seen.IsZero() || time.Since(h.Seen) < 0 { // or the clock was ahead
		h.Seen = time.Now().UTC()
		remember(ctx, s.ShipOptions, note, h)
	}
	if time.Since(h.Seen) < publishing {
		// other is no cause: its kind would decide the exit code.
		return fault.New(errors.Join(fault.Busy, layers.ErrNameTaken), "another host is publishing %s in the target, "+
			"or its entry was never written or is lost (%v)", f.name, other).
			Keeping("the file in the target is unchanged").
			Remedy("wait for a later shipment: it quarantines the file if no entry refers to it after 10 minutes")
	}
	if err := s.quarantine(ctx, f, other); err != nil {
		return err
	}
	return s.Repository.Remove(ctx, "hints/"+note)
}

// quarantine renames what has the name of a file.
func (s *shipment) quarantine(ctx context.Context, f *file, other error) error {
	to, err := repository.Quarantine(ctx, s.target, f.name)
	if err == nil {
		s.Log.Warn("quarantined a file in the target: it has the name of an increment, but no entry refers to it",
			"target", s.where, "increment", to, "err", other)
	}
	return err
}

// isStaleList reports whether a file of the target is the blob list of a stale increment. Nobody is publishing that.
func (s *shipment) isStaleList(ctx context.Context, file string) bool {
	if s.hint.Log.Head.Epoch < 2 {
		return false
	}
	repo, err := repository.Open(ctx, s.target)
	if err != nil {
		return false
	}
	past, err := repo.Past(ctx)
	return err == nil && slices.ContainsFunc(past.Stale, func(inc repository.Increment) bool {
		list := inc.Entry.Data.Blobs
		return list != nil && list.File == file && repository.CheckBlobs(ctx, s.target, inc) == nil
	})
}

// namedBy returns the entry of the target's timeline that names a file. The own log has most of these entries, too.
func (s *shipment) namedBy(ctx context.Context, file string) (r history.Record, ok bool, err error) {
	listing, err := s.log.Listing(ctx)
	if err != nil {
		return r, false, err
	}
	timeline, err := s.log.Timeline(ctx, s.hint.Log.Head)
	if err != nil {
		return r, false, err
	}
	next := s.hint.Log.Head
	for _, name := range slices.Backward(listing.Entries) {
		if !timeline.Has(name) {
			continue
		}
		if r, err = s.own.Read(ctx, name); err != nil || r.Ref() != next { // it may have closed the epoch earlier
			r, err = s.log.Read(ctx, name)
		}
		if err != nil {
			return r, false, err
		}
		if r.Data != nil && (r.Data.File == file || r.Data.Blobs != nil && r.Data.Blobs.File == file) {
			return r, true, nil
		}
		if r.Previous != nil {
			next = *r.Previous
		}
	}
	return r, false, nil
}
