package transport

import (
	"cmp"
	"context"
	"errors"
	"io"

	"zodbrepl/incremental/backend"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/streams"
)

// checksDuringUpload reports whether a file is verified while it is sent, and not before. A bucket shows nothing
// before Publish. A crash may leave parts of a corrupt file, but only parts that match the content are resumed.
func (s *shipment) checksDuringUpload(ctx context.Context, f *file) bool {
	if f.size <= batchBytes || !s.storesObjects() {
		return false
	}
	facts, err := s.Repository.Facts(ctx, f.name)
	return err == nil && facts.Size == f.size // otherwise the check reports what is wrong
}

// putChecking is Put of the target, and fails with errUnsendable if the content is not that of the file.
func (s *shipment) putChecking(ctx context.Context, f *file, content *streams.StableFile,
	progress backend.Progress) (sent int64, err error) {
	if !s.checksDuringUpload(ctx, f) {
		if err := f.check(ctx, openedFile{s.Repository, content}); err != nil {
			return 0, fault.New(errUnsendable, "").Because(err)
		}
		return s.target.Put(ctx, f.temp, content, content.Size(), progress)
	}
	sending, cancel := context.WithCancel(ctx)
	defer cancel()
	checked := inBackground(func() error {
		err := f.check(sending, openedFile{s.Repository, content})
		if err != nil && sending.Err() == nil {
			err = fault.New(errUnsendable, "").Because(err)
			cancel()
		}
		return err
	})
	if sent, err = s.target.Put(sending, f.temp, content, content.Size(), progress); err != nil {
		cancel()
	}
	problem := checked()
	if errors.Is(problem, errUnsendable) {
		_ = s.target.Remove(ctx, f.temp) // at worst, an unfinished upload remains
		return sent, problem
	}
	return sent, cmp.Or(err, problem)
}

// openedFile makes a check read the file that is being sent, even if a repair has given its name to another one.
type openedFile struct {
	backend.Dir
	content *streams.StableFile
}

func (o openedFile) Open(ctx context.Context, name string) (io.ReadCloser, error) {
	return o.content.Open(ctx, name)
}
