package filestorage

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"zodbrepl/internal/fault"
	"zodbrepl/internal/sys/durable"
)

// BlobLayout says where a blob directory has the file of a blob (ZODB: the layouts in blob.py):
//
//	bushy   0x00/0x00/0x00/0x00/0x00/0x00/0x01/0x23/0x03f6edcd40000000.blob   a directory for each byte of the oid
//	lawn    0x0123/0x03f6edcd40000000.blob                                    a directory for each object
//
// The file is named by the tid of the transaction that wrote the blob. It never changes.
type BlobLayout string

// The layouts that ZODB writes.
const (
	Bushy BlobLayout = "bushy"
	Lawn  BlobLayout = "lawn"

	blobCache = "zeocache" // of the cache of a ZEO client
)

// BlobLayoutFile is the file in a blob directory that names its layout.
const BlobLayoutFile = ".layout"

const (
	blobSuffix  = ".blob"
	blobTempDir = "tmp"
)

// Path returns the path of a blob in the directory.
func (l BlobLayout) Path(oid OID, tid TID) string {
	dir := blobName(uint64(oid))
	if l != Lawn {
		digits, parts := oid.String(), make([]string, 8)
		for i := range parts {
			parts[i] = "0x" + digits[2*i:2*i+2]
		}
		dir = strings.Join(parts, "/")
	}
	return dir + "/" + blobName(uint64(tid)) + blobSuffix
}

// Temp returns the directory in the blob directory that holds unfinished files. ZODB has its own there as well.
func (l BlobLayout) Temp() string { return blobTempDir }

// blobName returns the form that ids have in names: hexadecimal, with an even number of digits.
func blobName(id uint64) string {
	digits := strconv.FormatUint(id, 16)
	return "0x" + strings.Repeat("0", len(digits)%2) + digits
}

// FindBlobLayout returns the layout of a blob directory as ZODB finds it: the one that .layout names. Without that
// file it is lawn, or bushy when the directory is empty or missing. The blob cache of a ZEO client is refused, and so
// is a bushy directory whose .layout got lost: ZODB would find no blob there.
func FindBlobLayout(dir string) (BlobLayout, error) {
	marker := filepath.Join(dir, BlobLayoutFile)
	text, err := durable.ReadFile(marker, 1<<10)
	switch layout := BlobLayout(strings.TrimSpace(string(text))); {
	case errors.Is(err, fs.ErrNotExist):
		return unmarkedLayout(dir)
	case err != nil:
		return "", err
	case layout == Bushy || layout == Lawn:
		return layout, nil
	case layout == blobCache:
		return "", fault.New(fault.Usage, "%s is the blob cache of a ZEO client, which does not have most blobs", dir).
			Remedy("give the blob directory of the server")
	default:
		return "", fault.New(fault.Corrupt, "%s: %.40q is not a known blob directory layout", marker, string(layout)).
			Remedy("write the layout of the blob directory, bushy or lawn, into that file")
	}
}

func unmarkedLayout(dir string) (BlobLayout, error) {
	d, err := durable.OpenDir(dir)
	if errors.Is(err, fs.ErrNotExist) {
		return Bushy, nil
	}
	if err != nil {
		return "", err
	}
	defer d.Close()
	names, err := d.Readdirnames(-1)
	if err != nil {
		return "", fmt.Errorf("%s: %w", dir, err)
	}
	layout, lost := Bushy, false
	for _, name := range names {
		if strings.HasPrefix(name, ".") {
			continue
		}
		if layout = Lawn; !strings.HasPrefix(name, "0x") {
			continue
		}
		blobs, dirs, err := lookInto(filepath.Join(dir, name))
		if err != nil || blobs {
			return Lawn, err
		}
		lost = lost || dirs
	}
	if lost {
		marker := filepath.Join(dir, BlobLayoutFile)
		return "", fault.New(fault.Usage, "%s is missing, but the blobs are in the bushy layout: without that file, "+
			"ZODB assumes the lawn layout and finds no blobs", marker).
			Remedy("echo bushy > %s", fault.Quote(marker))
	}
	return layout, nil
}

// lookInto reports whether a directory in a blob directory has blobs, as in the layout lawn, or directories, as in
// bushy.
func lookInto(path string) (blobs, dirs bool, err error) {
	d, err := durable.OpenDir(path)
	if err != nil {
		return false, false, err
	}
	defer d.Close()
	names, err := d.Readdirnames(-1)
	for _, name := range names {
		blobs = blobs || strings.HasSuffix(name, blobSuffix)
		dirs = dirs || strings.HasPrefix(name, "0x") && !strings.HasSuffix(name, blobSuffix)
	}
	return blobs, dirs, err
}

// MakeBlobDir makes an empty blob directory, for its owner, and for the group of a shared directory around it. A
// directory that is there keeps what it has, and gets what is missing. Whoever may list the directory may read
// .layout: ZEO clients of other users may share the directory, and do not start otherwise.
//
// A process that dies leaves a part of it; .layout comes first, so that the layout is never guessed.
func MakeBlobDir(dir string, layout BlobLayout) error {
	if err := durable.MustBeMounted(dir); err != nil {
		return err
	}
	if err := durable.MakePrivateSubdir(dir); err != nil {
		return err
	}
	marker := filepath.Join(dir, BlobLayoutFile)
	if _, err := os.Lstat(marker); errors.Is(err, fs.ErrNotExist) {
		if err := durable.WriteFile(marker, marker, []byte(layout)); err != nil {
			return err
		}
	} else if err != nil {
		return err
	}
	if err := durable.Share(marker); err != nil {
		return err
	}
	return durable.MakeSubdir(filepath.Join(dir, blobTempDir), fs.ModePerm|fs.ModeSetgid)
}
