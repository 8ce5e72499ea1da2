package monitor

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"golang.org/x/sys/unix"

	"zodbrepl/filestorage"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/blob"
	"zodbrepl/incremental/copies/reserve"
	"zodbrepl/incremental/finding/triage"
	"zodbrepl/incremental/hints"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/streams"
	"zodbrepl/internal/sys/diskspace"
	"zodbrepl/internal/sys/durable"
	"zodbrepl/internal/sys/kernel"
	"zodbrepl/internal/sys/timeout"
	"zodbrepl/internal/text/units"
	"zodbrepl/restore/node"
	"zodbrepl/restore/standby"
)

const (
	// fewInodes is the number of free inodes below which a disk is as good as full: each blob takes one, and up to
	// eight more for its directories.
	fewInodes = 100
	// blobsLimit is the time in which the blob directory must answer.
	blobsLimit = 10 * time.Second
)

// disks is the state of the disks of the node itself.
type disks struct {
	nodeID    string     // see nodeID
	exhausted []string   // directories on a disk with fewInodes
	sized     []siteDisk // those that report their free space
	dir       string     // the blob directory; "": none is known
	blobs     error      // of that

	ofCopies []diskspace.Disk
}

// siteDisk is the disk of the directory of Data.fs, or of the blobs.
type siteDisk struct {
	dir string
	diskspace.Disk
}

// readDisks reads the free space of the node's disks, and calls examine for its blob directory, unless dir is "".
func (s *Status) readDisks(ctx context.Context, dir string, examine func() error) {
	s.disks.nodeID = nodeID(s.Data)
	data, _ := filepath.EvalSymlinks(s.Data) // a new standby has none yet
	s.disks.readSpace(filepath.Dir(cmp.Or(data, s.Data)))
	if s.disks.dir = dir; dir == "" {
		return
	}
	found, err := timeout.Get(ctx, timeout.Limit{Where: timeout.Path(dir), After: blobsLimit}, func() (disks, error) {
		d := disks{blobs: cmp.Or(durable.MustBeMounted(dir), blob.CheckComplete(dir), examine())}
		d.readSpace(dir)
		return d, nil
	}, nil)
	s.disks.blobs, s.disks.exhausted = cmp.Or(err, found.blobs), append(s.disks.exhausted, found.exhausted...)
	s.disks.sized = append(s.disks.sized, found.sized...)
}

// nodeID returns a text that is the same for all processes that see one Data.fs, also in different containers and
// after a pack, and differs for any other Data.fs, also on a clone of the host. A boot changes it.
// It returns "" if that is not known.
func nodeID(data string) string {
	path, err := filepath.EvalSymlinks(data)
	boot := kernel.BootID()
	var dir unix.Stat_t
	if err != nil || boot == "" || unix.Stat(filepath.Dir(path), &dir) != nil {
		return ""
	}
	return fmt.Sprintf("%.8x", sha256.Sum256(fmt.Appendln(nil, boot, dir.Dev, dir.Ino, filepath.Base(path))))
}

func (d *disks) readSpace(dir string) {
	disk, _ := diskspace.At(dir) // the reading of Data.fs, or of the blobs, reports the error
	if disk.Files >= 0 && disk.Files < fewInodes {
		d.exhausted = append(d.exhausted, dir)
	}
	if disk.IsKnown() {
		d.sized = append(d.sized, siteDisk{dir, disk})
	}
}

// assessSiteSpace judges the free space for Data.fs and the blobs. A disk is reported once, also if it has a copy.
func (a *assessment) assessSiteSpace() {
	reported := map[uint64]bool{}
	for _, d := range a.disks.ofCopies {
		reported[d.Device] = d.Lacks(a.limits.Free)
	}
	for _, d := range a.disks.sized {
		uses := reserve.Uses{IsUsed: true, DiskSize: d.Size}
		if !a.limits.IsFreeDefault {
			uses.MinFree = &a.limits.Free
		}
		if d.Lacks(reserve.Of(uses).MinFree) && !reported[d.Device] {
			reported[d.Device] = true
			a.Add(triage.NoSpaceForSite, "", "%s: %s are free", d.dir, units.Bytes(d.Free))
		}
	}
}

// readStandbyDisks is readDisks for a standby.
func (s *Status) readStandbyDisks(ctx context.Context, st node.State) {
	if st.Blobs == nil || st.Blobs.ID == "" { // it has no blob yet
		s.readDisks(ctx, "", nil)
		return
	}
	s.readDisks(ctx, st.Blobs.Directory, func() error { return standby.CheckBlobDirectory(*st.Blobs) })
}

// readMasterDisks is readDisks for a master. It looks for a few blobs that are backed up, the newest among them: so it
// detects a blob directory that is gone, empty or older than Data.fs.
func (s *Status) readMasterDisks(ctx context.Context, places []Place) {
	data, dir := s.Data, s.blobs
	var own Copy
	var sample []blob.ID
	if len(places) > 0 && s.Copies[0].isCounted() {
		hint := hints.ReadOwn(ctx, places[0].Source)
		if own, dir = s.Copies[0], cmp.Or(dir, hint.Look.Directory); dir != "" {
			sample = own.sampleBlobs(ctx, hint.Sample)
		}
	}
	s.readDisks(ctx, dir, func() error { return findBlobs(data, dir, sample, own.Where, own.newest) })
}

// sampleStandbyBlobs looks for a few of the blobs that a standby has got from the repository that it follows.
func (s *Status) sampleStandbyBlobs(ctx context.Context, src backend.Source, st node.State) {
	if st.Blobs == nil || st.Blobs.ID == "" || !st.Blobs.Whole || st.Next != nil || s.disks.blobs != nil {
		return
	}
	applied, ok, err := repository.ReadLog(src).NewestIncrement(ctx, st.Applied.Entry)
	if !ok || err != nil {
		return // its condition reports a repository that cannot be followed
	}
	data, dir := s.Data, st.Blobs.Directory
	sample := recalledBlobs(ctx, src, applied)
	limit := timeout.Limit{Where: timeout.Path(dir), After: blobsLimit}
	_, s.disks.blobs = timeout.Get(ctx, limit, func() (any, error) {
		return nil, findBlobs(data, dir, sample, src.String(), st.Applied.Boundary)
	}, nil)
}

// findBlobs returns an error unless a blob directory has some blobs that a repository has got up to newest.
func findBlobs(data, dir string, sample []blob.ID, repo string, newest repository.Boundary) error {
	first, err := firstMissing(dir, sample)
	next := fault.Text("check the path of the blob directory, and whether its file system is mounted")
	if sample != nil {
		next = repository.RestoreBlobsStep(repo, dir)
	}
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return fault.New(nil, "the blob directory %s does not exist", dir).Remedy("%s", next)
	case err != nil || first == "":
		return err
	case !continues(data, newest) && !blob.IsBare(dir): // a pack replaces Data.fs, then removes blobs
		return nil
	}
	return fault.New(nil, "the blob directory %s is missing blobs that Data.fs refers to, for example %s", dir, first).
		Remedy("%s", next)
}

// sampleBlobs returns some blobs of the newest chain that the repository has got from the blob directory: those of the
// hint, or else the first of the newest increment and of its full backup.
func (c Copy) sampleBlobs(ctx context.Context, hinted hints.BlobSample) []blob.ID {
	newest, err := repository.ReadLog(c.place).Read(ctx, c.newest.Entry.Name)
	if err != nil || newest.Data == nil {
		return nil // measure has read it a moment ago
	}
	if hinted.Covers(newest) {
		return hinted.Blobs
	}
	return firstBlobs(ctx, c.place, newest)
}

// firstBlobWithin is more than the first gzip member of a blob list takes.
const firstBlobWithin = 64 << 10

// listBeginnings is a copy of whose blob lists only the first line is read.
type listBeginnings struct{ backend.Source }

// Open implements backend.Source.
func (l listBeginnings) Open(ctx context.Context, name string) (io.ReadCloser, error) {
	return streams.OpenBeginning(ctx, l.Source, name, firstBlobWithin)
}

// firstBlobs returns the first blob of an increment and that of its full backup, if the repository has them.
func firstBlobs(ctx context.Context, src backend.Source, newest history.Record) (sample []blob.ID) {
	log, records := repository.ReadLog(src), []history.Record{newest}
	if full, ok, err := log.FullOf(ctx, newest); err == nil && ok && full.Name != newest.Name {
		records = append(records, full)
	}
	for _, r := range records {
		inc, err := repository.IncrementOf(r)
		if err != nil {
			continue
		}
		for b, err := range repository.Blobs(ctx, listBeginnings{src}, inc) {
			if err == nil && b.State == blob.Stored {
				sample = append(sample, b.ID)
			}
			break // a long list may have no stored blob at all
		}
	}
	return sample
}

// firstMissing returns the path of the first of some blobs that a blob directory does not have, or "".
func firstMissing(dir string, ids []blob.ID) (string, error) {
	tree, err := blob.OpenDirectory(dir)
	if err != nil {
		return "", err
	}
	defer tree.Close()
	for _, id := range ids {
		if _, err := os.Stat(tree.Path(id)); errors.Is(err, fs.ErrNotExist) {
			return tree.Path(id), nil
		} else if err != nil {
			return "", err
		}
	}
	return "", nil
}

// continues reports whether the file that is named data now has the bytes of the newest increment.
func continues(data string, newest repository.Boundary) bool {
	f, closer, err := filestorage.Open(data)
	if err != nil {
		return false
	}
	defer closer.Close()
	holds, err := newest.Holds(f)
	return holds && err == nil
}
