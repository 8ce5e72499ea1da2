package backend

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"regexp"
	"sync"
	"time"

	"zodbrepl/internal/sys/clock"
	"zodbrepl/internal/sys/diskspace"
	"zodbrepl/internal/sys/durable"
)

// Facts are what a place tells about one of its files, its disk and its server.
type Facts struct {
	Written time.Time // when the file was last written, by the clock of the place
	Size    int64     // of the file, in bytes
	// Apart: the file has another group than the repository. An account that reads the repository as a member of its
	// group cannot read the file.
	Apart bool
	Free  int64 // bytes on the disk, or on that of the blobs if it has less; -1: not known
	Files int64 // that can still be made there; -1: there is no limit, or it is not known
	// Lacks names the extensions and abilities that zodbrepl uses and the SFTP server does not have.
	Lacks []string
}

// Facts implements Place.
func (d Dir) Facts(_ context.Context, name string) (Facts, error) {
	f := Facts{Free: -1, Files: -1}
	for _, dir := range []string{"", "blobs"} { // which may be on a disk of their own
		disk, err := diskspace.At(d.Path(dir))
		if dir != "" && errors.Is(err, fs.ErrNotExist) {
			break
		}
		if err != nil {
			return Facts{}, d.explain(err)
		}
		if f.Free < 0 || disk.Lacks(f.Free) {
			f.Free = disk.Free
		}
		if disk.Files >= 0 && (f.Files < 0 || disk.Files < f.Files) {
			f.Files = disk.Files
		}
	}
	root, err := os.Stat(string(d))
	if err != nil {
		return Facts{}, d.explain(err)
	}
	file, err := os.Lstat(d.Path(name))
	if err != nil {
		return Facts{}, err
	}
	f.Written, f.Size, f.Apart = file.ModTime(), file.Size(), ownerOf(file).Gid != ownerOf(root).Gid
	return f, nil
}

// oldProbe is the age after which no run uses a probe any more.
const oldProbe = 10 * time.Minute

// probes matches the names of probes, and their temporary names.
var probes = sync.OnceValue(func() *regexp.Regexp {
	return regexp.MustCompile(`^zodbrepl\.[0-9a-f]{16}\.probe(\.[0-9a-f]{16}\.new\` + durable.TempSuffix + `)?$`)
})

// IsOldProbe reports whether a file of that name and age is a probe that an interrupted run has left.
func IsOldProbe(name string, age time.Duration) bool {
	return age > oldProbe && probes().MatchString(name)
}

// Probe is ProveExclusive, and returns the facts about the probe, and by how much the clock of the place is ahead of
// that of this host. It removes the probes that killed runs have left.
func Probe(ctx context.Context, p Place) (f Facts, ahead time.Duration, err error) {
	began := clock.Now(ctx)
	err = prove(ctx, p, func(probe string) error {
		ended := clock.Now(ctx)
		if f, err = p.Facts(ctx, probe); err != nil {
			return err
		}
		if AbilitiesOf(p).Has(StoresObjects) { // its probe is old, and it refuses the requests of a wrong clock
			return nil
		}
		switch { // SFTP has whole seconds
		case f.Written.Before(began.Truncate(time.Second)):
			ahead = f.Written.Sub(began)
		case f.Written.After(ended):
			ahead = f.Written.Sub(ended)
		}
		return removeProbes(ctx, p, probe, f.Written)
	})
	return f, ahead, err
}

// removeProbes removes the old probes. own is that of this run, which was written now.
func removeProbes(ctx context.Context, p Place, own string, now time.Time) error {
	entries, err := p.List(ctx, "")
	if err != nil {
		return err
	}
	for _, e := range entries {
		if e.Name() == own || !probes().MatchString(e.Name()) {
			continue
		}
		if fi, err := e.Info(); err == nil && IsOldProbe(e.Name(), clock.FileAge(ctx, fi.ModTime(), now)) {
			if err := p.Remove(ctx, e.Name()); err != nil {
				return err
			}
		}
	}
	return nil
}
