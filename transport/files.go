package transport

import (
	"context"
	"errors"
	"os"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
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
func (u *uploader) named(name string, sum history.Hash) *file {
	return &file{name: name, temp: backend.TransitName(name, sum, u.route.source()),
		open: func(ctx context.Context) (*os.File, error) { return u.route.repo.OpenAt(ctx, name) }}
}

func (u *uploader) entryFile(r history.Record) *file {
	f := u.named(r.Name.Path(), r.SHA256)
	f.entry = r.Bytes
	return f
}

// filesOf returns the files of an increment, the data last, if it has some.
func (u *uploader) filesOf(r history.Record) (files []*file) {
	if r.Data == nil {
		return nil
	}
	inc, _ := repository.IncrementOf(r) // gather has checked it
	if list := r.Data.Blobs; list != nil {
		f := u.named(list.File, list.SHA256)
		f.check = func(ctx context.Context, src backend.Source) error {
			return repository.CheckBlobs(ctx, src, inc)
		}
		files = append(files, f)
	}
	if r.Data.Empty() {
		return files
	}
	f := u.named(r.Data.File, r.Data.StoredSHA256)
	f.size = r.Data.StoredSize
	f.check = func(ctx context.Context, src backend.Source) error {
		return inc.VerifyStored(ctx, src)
	}
	return append(files, f)
}

// errUnsendable is the kind of the error for an increment that cannot be sent: the repository does not have it whole,
// or another one of the same history has its name. A later full may replace it.
var errUnsendable = errors.New("the increment cannot be sent")
