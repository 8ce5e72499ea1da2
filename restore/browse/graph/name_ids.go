package graph

import (
	"cmp"
	"encoding/binary"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"

	"zodbrepl/filestorage"
	"zodbrepl/internal/fault"
)

// The patterns are compiled when they are needed, which most commands never do.
var (
	// 0x2a, 000000000000002a, oid 0x2a, (oid 0x2a), oid-2a
	markedOID = lazyPattern(`(?i)^\(?(?:(?:oid )?(?:0x([0-9a-f]{1,16})|([0-9a-f]{16}))|oid-([0-9a-f]{1,16}))\)?$`)
	// ZODB.POSException.POSKeyError: 0x2a, POSKeyError(b'\x00\x00\x00\x00\x00\x00\x00*',), and the line of the log
	keyError = lazyPattern(`(?:POSKeyError: *(.*)|POSKeyError\((.*?),?\)|Couldn't load state for (?:\S+ )?(\S+))$`)
	// b'\x00\x00\x00\x00\x00\x00\x00*'
	pythonBytes = lazyPattern(`^b?(?:'(.*)'|"(.*)")$`)
	// 0x00/0x2a/0x03f6edcd40000000.blob of a server, 42/0.03f6edcd40000000.blob of a client's cache
	fileOfZODB = lazyPattern(`((?:0x[0-9a-f]+/)*)(?:0x|[0-9]\.)([0-9a-f]{16})\.blob\b`)
	// blobs/2a/000000000000002a.03f6edcd40000000
	fileOfRepository = lazyPattern(`(?:^|/)([0-9a-f]{16})\.([0-9a-f]{16})$`)
)

func lazyPattern(pattern string) func() *regexp.Regexp {
	return sync.OnceValue(func() *regexp.Regexp { return regexp.MustCompile(pattern) })
}

// ParseMarkedOID returns the oid of a text that shows that it is one, as ZODB and zodbrepl print it.
func ParseMarkedOID(text string) (_ filestorage.OID, ok bool) {
	if m := keyError().FindStringSubmatch(text); m != nil {
		text = cmp.Or(m[1:]...)
	}
	if m := markedOID().FindStringSubmatch(text); m != nil {
		oid, err := filestorage.ParseOID(cmp.Or(m[1:]...))
		return oid, err == nil
	}

	m := pythonBytes().FindStringSubmatch(text)
	if m == nil {
		return 0, false
	}
	forGo := strings.NewReplacer(`\\`, `\\`, `\'`, `'`, `"`, `\"`).Replace(cmp.Or(m[1:]...))
	raw, err := strconv.Unquote(`"` + forGo + `"`)
	if err != nil || len(raw) != 8 {
		return 0, false
	}
	return filestorage.OID(binary.BigEndian.Uint64([]byte(raw))), true
}

// blobFile is a Target: a blob while it has the content of a file.
type blobFile struct {
	digits string // the last ones of its oid, as far as the name has them
	tid    filestorage.TID
}

// parseBlobFile returns nil unless a text has the name of a blob's file.
func parseBlobFile(text string) *blobFile {
	m := fileOfZODB().FindStringSubmatch(text)
	if m == nil {
		m = fileOfRepository().FindStringSubmatch(text)
	}
	if m == nil {
		return nil
	}
	tid, _ := filestorage.ParseTID(m[2]) // the pattern has checked it
	return &blobFile{strings.ReplaceAll(strings.ReplaceAll(m[1], "0x", ""), "/", ""), tid}
}

// ParseBlobPath returns the ids of a blob's file, by its path within a blob directory of any layout.
func ParseBlobPath(path string) (_ filestorage.OID, _ filestorage.TID, ok bool) {
	b := parseBlobFile(path)
	if b == nil || !strings.HasPrefix(path, "0x") || !strings.HasSuffix(path, ".blob") {
		return 0, 0, false
	}
	oid, err := filestorage.ParseOID(b.digits)
	return oid, b.tid, err == nil
}

// oid returns nil if the name does not have all of the oid.
func (b *blobFile) oid() *filestorage.OID {
	oid, err := filestorage.ParseOID(b.digits)
	if err != nil || len(b.digits) < 16 {
		return nil
	}
	return &oid
}

func (b *blobFile) locate(w *Walk) (*Location, error) {
	if b.oid() == nil {
		if err := b.complete(w); b.oid() == nil {
			return nil, err
		}
	}
	n, err := w.node(*b.oid())
	if err != nil || n.TID != b.tid {
		return nil, err
	}
	return OID(n.OID).locate(w)
}

// complete takes the oid from the transaction, if the view has that.
func (b *blobFile) complete(w *Walk) error {
	for t, err := range w.file.Backwards(w.end) {
		if err = cmp.Or(err, w.ctx.Err()); err != nil || t.TID < b.tid {
			return err
		}
		if t.TID == b.tid {
			return b.chooseIn(t, w.file)
		}
	}
	return nil
}

func (b *blobFile) chooseIn(t filestorage.Transaction, f *filestorage.File) error {
	var oids []filestorage.OID
	for r, err := range t.Records() {
		if err != nil {
			return err
		}
		if strings.HasSuffix(r.OID.String(), b.digits) && f.NamesBlob(r) {
			oids = append(oids, r.OID)
		}
	}
	slices.Sort(oids)
	oids = slices.Compact(oids) // ZEO writes two records for a blob

	if len(oids) > 1 {
		return fault.New(fault.Usage, "transaction %s has written %d blobs, whose files have the same name", t.TID,
			len(oids)).Remedy("give the whole path of the file, or an oid such as %#x", uint64(oids[0]))
	}
	if len(oids) == 1 {
		b.digits = oids[0].String()
	}
	return nil
}
