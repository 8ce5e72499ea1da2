package restore

import (
	"errors"
	"iter"
	"slices"

	"golang.org/x/sys/unix"

	"zodbrepl/filestorage"
	"zodbrepl/incremental/blob"
	"zodbrepl/incremental/catalog"
	"zodbrepl/incremental/catalog/readonce"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/sys/diskspace"
	"zodbrepl/internal/sys/durable"
	"zodbrepl/internal/text/units"
)

const (
	// blockSize is the unit in which most file systems give space to a file or a directory, in bytes.
	blockSize = 4096
	// spareFiles is how many inodes a drill needs besides those of its blobs.
	spareFiles = 32
)

// withMargin adds a tenth, for the index and what else there is.
func withMargin(n int64) int64 { return n / 10 * 11 }

func (d *drill) reserve() int64 {
	if d.Reserve == nil {
		return 0
	}
	return d.Reserve()
}

// requireSpace fails unless the scratch directory has free space for a Data.fs of a size, besides the reserve.
func (d *drill) requireSpace(size int64) error {
	who := "the drill"
	reserve := d.reserve()
	if reserve > 0 {
		who += ", with a reserve of " + units.Bytes(reserve) + " for the site,"
	}

	err := durable.RequireSpace(d.Scratch, withMargin(size)+reserve, who)
	if errors.Is(err, unix.ENOSPC) {
		return fault.New(nil, "").Because(err).Remedy("give a directory with more free space: --scratch DIR")
	}
	return err
}

// fits reports whether the scratch directory has the free space and the inodes for sorted blobs, besides the reserve.
func (d *drill) fits(blobs iter.Seq2[blob.Blob, error]) (bool, error) {
	var need footprint
	for b, err := range blobs {
		if err != nil {
			return false, err
		}
		need.add(b)
	}

	disk, err := diskspace.At(d.Scratch)
	if err != nil {
		return false, err
	}
	lacksInodes := disk.Files >= 0 && disk.Files < withMargin(need.files)+spareFiles
	return !lacksInodes && !disk.Lacks(withMargin(need.bytes)+d.reserve()), nil
}

// keepIncrements lets a remote repository keep the files of the newest moment if the chain of the earlier one consists
// of some of them. They take no space that a Data.fs needs, or blobs that would fit.
func (d *drill) keepIncrements(newest *catalog.Plan, earlier repository.Chain) {
	d.releaseIncrements()
	bases := catalog.BasesOf(newest.Past)
	own := newest.Chain[0].Stamp
	if earlier.Stamp != own && !slices.Contains(slices.Collect(bases.Below(own)), earlier.Stamp) {
		return
	}

	leave := d.reserve() + withMargin(max(newest.Newest().End(), earlier.End()))
	withBlobs := leave
	for _, inc := range newest.Increments {
		count, size := inc.BlobCount()
		withBlobs += withMargin(size + 2*count*blockSize)
	}
	if disk, err := diskspace.At(d.Scratch); err == nil && !disk.Lacks(withBlobs) {
		leave = withBlobs
	}
	d.release = readonce.KeepIncrements(d.Source, leave)
}

func (d *drill) releaseIncrements() {
	if d.release != nil {
		d.release()
	}
	d.release = nil
}

// footprint is what blobs take in a new blob directory. Its layout has a level of directories for each byte of an oid.
type footprint struct {
	files int64 // with the directories
	bytes int64
	last  filestorage.OID
}

// add adds a blob that follows the others in their order.
func (f *footprint) add(b blob.Blob) {
	directories := int64(0)
	for shift := 0; shift < 64; shift += 8 {
		if f.files == 0 || b.OID>>shift != f.last>>shift {
			directories++
		}
	}

	blocks := (b.Size + blockSize - 1) / blockSize
	f.files += 1 + directories
	f.bytes += (blocks + directories) * blockSize
	f.last = b.OID
}
