package transport

import (
	"cmp"
	"context"
	"errors"
	"io/fs"
	"sync"

	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
)

// The files of a batch travel at once. Its size bounds the memory, and how long a slow line delays the first entry.
const (
	batchEntries = 32
	batchBytes   = 4 << 20 // a larger increment travels alone
)

// gather reads the entries of the next batch, from name on. end is nil when others follow, else it returns the result
// of send.
func (s *shipment) gather(ctx context.Context, name, last history.Name) (batch []history.Record,
	end func() (all bool, err error)) {
	at := s.from.Line().At.Name
	for size := int64(0); ; name = name.Next() {
		r, err := s.own.Read(ctx, name)
		if errors.Is(err, fs.ErrNotExist) || err == nil && r.Kind == history.Closed {
			return batch, func() (bool, error) { return name.Compare(at) > 0, nil }
		}
		if err == nil && r.Data != nil {
			size += r.Data.StoredSize
			if len(batch) > 0 && (size > batchBytes || r.Kind == history.Full) {
				return batch, nil
			}
			_, err = repository.IncrementOf(r)
		}
		if err != nil {
			return batch, func() (bool, error) { return false, s.lack(ctx, name, err) }
		}
		batch = append(batch, r)
		if name == last && name.Epoch < at.Epoch {
			return batch, func() (bool, error) { return false, nil }
		}
		if len(batch) == batchEntries {
			return batch, nil
		}
	}
}

// sendFiles sends the files of a batch, and the entries under temporary names, and publishes those of its increments
// in order. It returns the number of entries that can be created. A full has its line in the .dat before its name:
// repozo -V needs one, and without the full nobody reads it.
func (s *shipment) sendFiles(ctx context.Context, batch []history.Record) (n int, err error) {
	var wg sync.WaitGroup
	files := make([][]*file, len(batch))
	for i, r := range batch {
		files[i] = s.files.filesOf(r)
		if inc, _ := repository.IncrementOf(r); r.Kind == history.Full && r.Data.Patch != nil { // the first of them
			if s.created().failed() {
				return 0, nil
			} else if err := s.patches.chooseForm(ctx, inc, files[i][len(files[i])-1]); err != nil {
				return 0, err
			}
		}
		files[i] = append(files[i], s.files.entryFile(r))
		for _, f := range files[i] {
			wg.Go(func() { f.err = s.files.put(ctx, f, len(batch) == 1) })
		}
	}
	err = s.blobs.sendBatch(ctx, batch)
	wg.Wait()
	s.files.countBatch(files)
	journalsErr := s.settled()
	if err = cmp.Or(err, journalsErr); err != nil {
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
			if err := s.dat.begin(ctx, r); err != nil {
				return i, err
			}
		}
		for _, f := range files[i][:len(files[i])-1] {
			if err := s.publish(ctx, f); err != nil {
				return i, err
			}
		}
		if len(batch) > 1 {
			s.progress.report(r.Data.File, r.Data.StoredSize, r.Data.StoredSize)
		}
		s.progress.finishPlanned(r.Data.StoredSize)
	}
	return len(batch), nil
}

// publish renames a file that was sent into place. If another file has the name, it waits for the entries that are
// being created, since one of them may refer to that file, and then tries to quarantine it.
func (s *shipment) publish(ctx context.Context, f *file) error {
	for {
		other, err := s.files.publish(ctx, f)
		if other == nil {
			return err
		}
		if before := s.created(); before.failed() { // send returns why
			return cmp.Or(before.err, errUnsendable)
		}
		conflict := nameConflict{route: s.route(), own: s.own, log: s.log, head: s.hint.Log.Head}
		if err := conflict.makeRoom(ctx, f, other); err != nil {
			return err
		}
	}
}
