package encrypted

import (
	"context"
	"errors"
	"io/fs"
	"path"
	"slices"
	"strings"

	"golang.org/x/sync/errgroup"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/backend/dirlimit"
	"zodbrepl/incremental/history"
	"zodbrepl/internal/sys/durable"
)

// headersAtOnce is the number of files that List verifies in parallel.
const headersAtOnce = 16

// fewNames: a target with more is not new, so an empty log misleads nobody, and listing the log may take long.
const fewNames = 32

func (p *place) List(ctx context.Context, dir string) ([]fs.DirEntry, error) {
	return p.ListAtLeast(ctx, dirlimit.Part{Dir: dir})
}

// ListAtLeast implements dirlimit.PartLister.
func (p *place) ListAtLeast(ctx context.Context, part dirlimit.Part) ([]fs.DirEntry, error) {
	dir := part.Dir
	if isReserved(dir) {
		return nil, p.explainAbsence(ctx, backend.NotExist(p, "open", dir))
	}
	stored, err := dirlimit.ListAtLeast(ctx, p.inner, part)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	isMarker := func(e fs.DirEntry) bool { return e.Name() == markerName }
	emptied := dir == "" && !slices.ContainsFunc(stored, isMarker) ||
		dir == history.Dir && (len(stored) == 0 || isOnlyGuard(stored))
	k, refused := p.learn(ctx, func(k *knowledge) bool { return k.isMarked() && !emptied })
	if refused != nil {
		return nil, refused
	}
	if err != nil {
		return nil, err
	}
	if dir == history.Dir && isOnlyGuard(stored) {
		return nil, backend.NotExist(p, "open", dir)
	}
	entries := make([]fs.DirEntry, len(stored))
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(headersAtOnce)
	for i, e := range stored {
		switch name := path.Join(dir, e.Name()); {
		case isReserved(name), name == metaDir:
		case name == history.Dir && len(stored) < fewNames && p.hasNoLog(ctx):
		case countsByName(name):
			g.Go(func() error {
				err := p.verifyName(ctx, name, k.target)
				if errors.Is(err, fs.ErrNotExist) { // removed since the listing
					return nil
				}
				entries[i] = plainEntry{e, e.Name()}
				return err
			})
		case strings.HasSuffix(name, durable.TempSuffix):
			entries[i] = plainEntry{e, p.key.mask(e.Name())}
		default:
			entries[i] = plainEntry{e, e.Name()}
		}
	}
	if err := g.Wait(); err != nil {
		return nil, err
	}
	return slices.DeleteFunc(entries, func(e fs.DirEntry) bool { return e == nil }), nil
}

// hasNoLog reports whether the directory of the log exists only for the guard.
func (p *place) hasNoLog(ctx context.Context) bool {
	if p.storesObjects() {
		return false
	}
	log, err := p.inner.List(ctx, history.Dir)
	return err == nil && isOnlyGuard(log)
}

func isOnlyGuard(log []fs.DirEntry) bool {
	return len(log) == 1 && log[0].Name() == path.Base(logGuard)
}

// verifyName verifies that a holder of the key has made a file of that name in the target. That stays true.
func (p *place) verifyName(ctx context.Context, name, target string) error {
	if in, _ := p.authentic.Load(name); in == target {
		return nil
	}
	f, err := p.open(ctx, name, headerSize)
	if err != nil {
		return err
	}
	f.Close()
	p.authentic.Store(name, f.target)
	return nil
}

// plainEntry shows the plain size of a file, and the sender of a temporary one.
type plainEntry struct {
	fs.DirEntry
	name string
}

func (e plainEntry) Name() string { return e.name }

func (e plainEntry) Info() (fs.FileInfo, error) {
	fi, err := e.DirEntry.Info()
	if err != nil || !fi.Mode().IsRegular() {
		return fi, err
	}
	return plainInfo{fi}, nil
}

type plainInfo struct{ fs.FileInfo }

func (fi plainInfo) Size() int64 { return plainSize(fi.FileInfo.Size()) }
