package heal

import (
	"context"
	"io"

	"zodbrepl/incremental/backend"
	"zodbrepl/internal/streams"
	"zodbrepl/internal/sys/durable"
)

// stage writes and checks the copy of a file on the disk of Local, without a name and so without the lock: a full
// backup takes minutes, and no backup should wait for that. It returns nil where that is unnecessary or impossible.
func (r *Run) stage(ctx context.Context, name string, content *streams.StableFile,
	check func(backend.Source) error) (*durable.Staged, error) {
	if r.Local == "" || !isPlainDirectory(r.Place) {
		return nil, nil
	}
	staged, err := durable.Stage(string(r.Local))
	if err != nil {
		return nil, nil // the copy under the lock reports a cause that matters
	}
	err = r.fill(ctx, staged, content)
	if err == nil {
		stored := streams.StableFileOf(staged, content.Size(), name)
		err = checkArrival(name, fetched{r.Place, stored}, check)
	}
	if err != nil {
		staged.Close()
		return nil, err
	}
	return staged, nil
}

func (r *Run) fill(ctx context.Context, staged *durable.Staged, content *streams.StableFile) error {
	in := &streams.Meter{Ctx: ctx, R: io.NewSectionReader(content, 0, content.Size())}
	if r.Progress != nil {
		in.Report = func(n int64) { r.Progress(n, content.Size()) }
	}
	_, err := io.Copy(staged.File, in)
	if in.Err != nil {
		return in.Err
	}
	if err == nil {
		err = staged.Sync()
	}
	return r.Local.ExplainWrite(err)
}
