package standby

import (
	"context"

	"zodbrepl/filestorage"
	"zodbrepl/incremental/history"
	"zodbrepl/restore/node"
)

// Observer is notified of the progress of a watch. The watch calls it from its own goroutine, Moved also from others,
// and waits until the call returns: no method may block.
type Observer interface {
	// Began reports that the guard has let the watch follow, from that state.
	Began(node.State)
	// Polling reports that a poll of the source begins.
	Polling()
	// Listed reports that the source was asked for news. newest is its newest increment, nil when nothing is new.
	Listed(newest *history.Record)
	// Applied reports that some increments are durable in Data.fs, their bytes there, and the state that this led to.
	Applied(st node.State, increments int, bytes int64)
	// Polled reports the end of a poll, and the error that it ended with.
	Polled(node.State, error)
	// Idle reports the beginning (true) and the end of the pause between two polls.
	Idle(bool)
	// Moved reports one step of progress: a read of the source or of Data.fs.
	Moved()
	// Ended reports that the watch ends.
	Ended()
}

// Readers read Data.fs while it is replayed, and share its index. The watch calls all methods from one goroutine.
type Readers interface {
	// Show shows the Data.fs at a path, and the blob directory, "" for none: another file than before, or the first
	// one. It shows it up to the commit boundary end, and index is of that part. Only Extend changes the index from
	// then on.
	Show(ctx context.Context, data, blobs string, index *filestorage.Index, end int64) error
	// Undo announces that the file of the next Show is a rollback: nobody may keep anything of the present one.
	Undo()
	// Extend shows what was appended, up to the commit boundary to.
	Extend(ctx context.Context, to int64) error
	// End ends all. A server has freed its address when it returns.
	End()
}

// unobserved is the Observer of a watch that nobody observes.
type unobserved struct{}

func (unobserved) Began(node.State)               {}
func (unobserved) Polling()                       {}
func (unobserved) Listed(*history.Record)         {}
func (unobserved) Applied(node.State, int, int64) {}
func (unobserved) Polled(node.State, error)       {}
func (unobserved) Idle(bool)                      {}
func (unobserved) Moved()                         {}
func (unobserved) Ended()                         {}

// observedFile reports each read of a Data.fs as a step of progress: comparing or indexing a large one takes long.
type observedFile struct {
	filestorage.Reader
	o Observer
}

func (f observedFile) ReadAt(p []byte, off int64) (int, error) {
	n, err := f.Reader.ReadAt(p, off)
	f.o.Moved()
	return n, err
}
