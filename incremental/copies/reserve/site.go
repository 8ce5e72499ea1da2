package reserve

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"time"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/hints"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/sys/diskspace"
	"zodbrepl/internal/sys/timeout"
)

// Site is what this host has of a database. Any field may be unknown.
type Site struct {
	MinFree     *int64         // see Uses
	Data, Blobs string         // without Data, the path in the newest entry counts
	Newest      backend.Source // a copy whose log shows the size of the next full backup
	Copies      []string       // the directories of the repository and the targets on this host
}

// Disk names the file system of a write. The zero value is one that reports no free space.
type Disk struct {
	Where  string // the copy or directory, as errors name it
	dir    string
	isCopy bool
	remote remoteDisk
}

// remoteDisk is a storage on another host that reports its disk.
type remoteDisk interface {
	Disk(context.Context) (diskspace.Disk, error)
}

// Dir returns the disk of a directory of this host that is no copy.
func Dir(dir string) Disk { return Disk{Where: dir, dir: dir} }

// Copy returns the disk of a repository or a target. dir is its directory on this host, or "".
func Copy(place backend.Place, dir string) Disk {
	remote, _ := backend.StorageOf(place).(remoteDisk)
	return Disk{Where: place.String(), dir: dir, isCopy: true, remote: remote}
}

// OfBlobs returns the disk of the blobs of a copy, which may be a file system of their own.
func (d Disk) OfBlobs() Disk {
	if d.dir != "" {
		d.dir = filepath.Join(d.dir, "blobs")
	}
	return d
}

// The times in which a file system must respond.
const (
	writtenLimit = time.Minute     // the one of a write
	otherLimit   = 5 * time.Second // any other: it is then taken for another disk
)

// measure returns the zero value for a disk that reports no free space.
func (d Disk) measure(ctx context.Context) (diskspace.Disk, error) {
	switch {
	case d.remote != nil:
		return d.remote.Disk(ctx)
	case d.dir == "":
		return diskspace.Unknown(), nil
	}
	disk, err := measureDir(ctx, d.dir, writtenLimit)
	if errors.Is(err, fs.ErrNotExist) { // the write creates it
		return measureDir(ctx, filepath.Dir(d.dir), writtenLimit)
	}
	return disk, err
}

func measureDir(ctx context.Context, dir string, limit time.Duration) (diskspace.Disk, error) {
	return timeout.Get(ctx, timeout.Limit{Where: timeout.Path(dir), After: limit},
		func() (diskspace.Disk, error) { return diskspace.At(dir) }, nil)
}

// layout is where the parts of a site are, and how large.
type layout struct {
	minFree    *int64
	full, data int64
	dataDevice []uint64          // none or one
	used       []uint64          // the devices of Data.fs and the blob directory
	copies     map[string]uint64 // the device of each directory
}

func (s Site) layout(ctx context.Context) layout {
	l := layout{minFree: s.MinFree, copies: map[string]uint64{}}
	devices := func(path string) []uint64 {
		disk, err := measureDir(ctx, path, otherLimit)
		if err != nil {
			return nil
		}
		return []uint64{disk.Device}
	}

	newest, isLogged := s.newestIncrement(ctx)
	data := s.Data
	if data == "" && isLogged {
		data = newest.Entry.Path
	}
	if l.dataDevice = devices(data); l.dataDevice != nil {
		if fi, err := os.Stat(data); err == nil {
			l.data = fi.Size()
		}
	}
	l.full = l.data
	if isLogged { // a new full backup takes about as much as the chain before it
		l.full = newest.Data.ChainStored
	}

	l.used = slices.Concat(l.dataDevice, devices(s.Blobs))
	for _, dir := range s.Copies {
		for _, device := range devices(dir) {
			l.copies[dir] = device
		}
	}
	return l
}

func (s Site) newestIncrement(ctx context.Context) (history.Record, bool) {
	if s.Newest == nil {
		return history.Record{}, false
	}
	log := repository.ReadLog(s.Newest)
	head := log.Sight(ctx, history.Line{}, hints.ReadOwn(ctx, s.Newest).Log).Hint().Head
	if head == (history.Ref{}) {
		return history.Record{}, false
	}
	newest, ok, err := log.NewestIncrement(ctx, head)
	return newest, ok && err == nil
}

// uses returns what the site has on the file system of a write.
func (l layout) uses(d Disk, state diskspace.Disk) Uses {
	u := Uses{DiskSize: state.Size, MinFree: l.minFree, Full: l.full}
	if d.remote == nil {
		for _, device := range l.copies {
			if device == state.Device {
				u.Copies++
			}
		}
		if slices.Contains(l.dataDevice, state.Device) {
			u.Data = l.data
		}
		u.IsUsed = u.Copies > 0 || slices.Contains(l.used, state.Device)
	}
	if d.isCopy {
		u.IsUsed = true
		u.Copies = max(u.Copies, 1)
	}
	return u
}

// At returns the reserve of the file system of a directory.
func (s Site) At(ctx context.Context, dir string) (Reserve, error) {
	d := Dir(dir)
	state, err := d.measure(ctx)
	if err != nil {
		return Reserve{}, err
	}
	return Of(s.layout(ctx).uses(d, state)), nil
}
