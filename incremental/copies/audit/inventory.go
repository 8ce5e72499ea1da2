package audit

import (
	"encoding/binary"
	"time"

	"zodbrepl/filestorage"
	"zodbrepl/incremental/blob"
)

// inventory has the blobs that a round looks for, by their directory.
type inventory struct {
	Began time.Time
	Count int
	Dirs  [blobDirs]packedBlobs
}

func (inv *inventory) add(b blob.Blob) {
	inv.Dirs[b.OID%blobDirs].add(sizedBlob{uint64(b.OID), uint64(b.TID), uint64(b.Size)})
	inv.Count++
}

// parts returns pointers to the fields, for auditstate.SaveParts and LoadParts.
func (inv *inventory) parts() []any {
	parts := []any{&inv.Began, &inv.Count}
	for i := range inv.Dirs {
		parts = append(parts, &inv.Dirs[i].bytes)
	}
	return parts
}

type sizedBlob struct{ OID, TID, Size uint64 }

func (b sizedBlob) name() string {
	return blob.Store.Path(filestorage.OID(b.OID), filestorage.TID(b.TID))
}

// packedBlobs holds sorted blobs in about 12 bytes each, as three varints: the differences of oid and tid to those of
// the blob before, and the size.
type packedBlobs struct {
	bytes []byte
	last  sizedBlob // that was added
}

func (p *packedBlobs) add(b sizedBlob) {
	p.bytes = binary.AppendVarint(p.bytes, int64(b.OID-p.last.OID))
	p.bytes = binary.AppendVarint(p.bytes, int64(b.TID-p.last.TID))
	p.bytes = binary.AppendVarint(p.bytes, int64(b.Size))
	p.last = b
}

func (p packedBlobs) unpack() (blobs []sizedBlob) {
	rest := p.bytes
	next := func() uint64 {
		v, n := binary.Varint(rest)
		if n <= 0 { // add writes no such bytes
			n = len(rest)
		}
		rest = rest[n:]
		return uint64(v)
	}

	for b := (sizedBlob{}); len(rest) > 0; {
		b.OID += next()
		b.TID += next()
		b.Size = next()
		blobs = append(blobs, b)
	}
	return blobs
}
