package standby

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"

	"zodbrepl/filestorage"
	"zodbrepl/internal/fault"
	"zodbrepl/restore/node"
)

// dataIndex is the index of Data.fs: in memory, in Data.fs.index, and as the readers see it.
type dataIndex struct {
	data    string  // path of Data.fs
	readers Readers // nil: none
	logger  *slog.Logger

	index *filestorage.Index // of Data.fs up to end; nil until it is needed
	end   int64
	saved int64              // the position of Data.fs.index; 0: it is not known
	shown *filestorage.Index // the index that the readers share; nil: they see no file yet
}

// isLoaded reports whether there is an index in memory.
func (x *dataIndex) isLoaded() bool { return x.index != nil }

// at returns the index in memory if it ends at a position, and otherwise nil.
func (x *dataIndex) at(position int64) *filestorage.Index {
	if x.end != position {
		return nil
	}
	return x.index
}

// objects returns the number of objects in a loaded index.
func (x *dataIndex) objects() int { return x.index.Len() }

// forget drops the index of a Data.fs that is about to be replaced. The readers keep it until the next show.
func (x *dataIndex) forget() {
	x.saved = 0
	x.index = nil
}

// undo tells the readers that the next file is a rollback.
func (x *dataIndex) undo() {
	if x.readers != nil {
		x.readers.Undo()
	}
}

// set takes the index of a new Data.fs that ends at end.
func (x *dataIndex) set(index *filestorage.Index, end int64) {
	x.index = index
	x.end = end
}

// update extends the index to the applied position. Without one in memory, it loads Data.fs.index or builds one.
func (x *dataIndex) update(ctx context.Context, file *filestorage.File, st node.State) error {
	position := st.Applied.Position
	if file == nil || position == 0 || x.index != nil && x.end == position {
		return nil
	}
	index, from := x.index, x.end
	if index == nil {
		var err error
		if index, from, err = file.LoadIndex(x.data + ".index"); err == nil && from <= position {
			x.saved = from
		} else {
			if !errors.Is(err, fs.ErrNotExist) {
				x.logger.Info("rebuilding the index", "data", x.data, "err", err)
			}
			index, from = &filestorage.Index{}, filestorage.MagicSize
		}
	}
	extend := func() error { return file.ExtendIndex(ctx, index, from, position) }
	if x.shown != nil && x.shown == index {
		extend = func() error { return x.readers.Extend(ctx, position) }
	}
	if err := extend(); err != nil {
		if errors.Is(err, fault.Corrupt) { // the bytes were good when they were applied
			return node.Diverged(x.data, st, err.Error())
		}
		return err
	}
	x.set(index, position)
	x.show(ctx, st)
	return nil
}

// save writes Data.fs.index, so that ZEO starts at once, unless it is there.
func (x *dataIndex) save(ctx context.Context, file *filestorage.File, st node.State) error {
	if err := x.update(ctx, file, st); err != nil {
		return err
	}
	if x.index == nil || x.saved == x.end {
		return nil
	}
	if err := filestorage.SaveIndex(x.data+".index", x.index, st.Applied.Position); err != nil {
		return fmt.Errorf("index of %s: %w", x.data, err)
	}
	x.saved = x.end
	return nil
}

// show shows Data.fs to the readers, unless they see it already.
func (x *dataIndex) show(ctx context.Context, st node.State) {
	if x.readers == nil || x.index == nil || x.index == x.shown {
		return
	}
	blobs := ""
	if st.Blobs != nil {
		blobs = st.Blobs.Directory
	}
	if err := x.readers.Show(ctx, x.data, blobs, x.index, x.end); err != nil {
		x.logger.Error("clients cannot read the standby", "data", x.data, "err", err)
		return
	}
	x.shown = x.index
}
