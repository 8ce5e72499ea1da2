package legacy

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"slices"
	"strings"
	"time"

	"zodbrepl/filestorage"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/blob"
	"zodbrepl/incremental/history"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/streams"
)

const (
	// ManifestExt follows the stamp in the name of a manifest.
	ManifestExt = ".manifest"
	listExt     = ".blobs"
	stampLayout = "2006-01-02-15-04-05"
	maxManifest = 256 << 20 // bytes; its list of blobs makes it long
)

// stamp is the time in the name of a file. Those of a repository increase.
type stamp string

func (s stamp) time() time.Time {
	t, _ := time.Parse(stampLayout, string(s))
	return t
}

func (s stamp) isValid() bool { return s.time().Format(stampLayout) == string(s) }

// stampOf returns the stamp of a name that consists of one and the extension.
func stampOf(name, ext string) (stamp, bool) {
	s, ok := strings.CutSuffix(name, ext)
	return stamp(s), ok && stamp(s).isValid()
}

// proof is the end hash of a boundary.
type proof struct {
	SHA256 history.Hash `json:"sha256"`
}

// manifest describes an increment. It was written last.
type manifest struct {
	Format     int    `json:"format"`
	Lineage    string `json:"lineage"`
	Epoch      int    `json:"epoch"`
	Promotions branch `json:"promotions"`

	Kind     history.Kind `json:"kind"`
	Stamp    stamp        `json:"stamp"`
	Previous stamp        `json:"previous"` // the increment that a delta continues
	File     string       `json:"file"`
	Codec    string       `json:"codec"`
	Reason   string       `json:"reason"`

	Start        int64           `json:"start"`
	End          int64           `json:"end"`
	FirstTID     filestorage.TID `json:"first_tid"`
	LastTID      filestorage.TID `json:"last_tid"`
	Transactions int64           `json:"transactions"`
	PackedTo     filestorage.TID `json:"packed_to"`

	MD5          string       `json:"md5"`
	StoredSize   int64        `json:"stored_size"`
	StoredSHA256 history.Hash `json:"stored_sha256"`
	Tail         proof        `json:"tail"`

	Source struct {
		Path   string `json:"path"` // "" in an increment that was adopted from repozo
		Device uint64 `json:"device"`
		Inode  uint64 `json:"inode"`
	} `json:"source"`
	Created time.Time `json:"created"`
	Host    string    `json:"host"`
	Version string    `json:"version"`

	list *history.BlobList // nil: the transactions name no blob
}

// isUnbranched reports whether a promoted node has adopted the increment, which repozo had made before the promotion.
// Its manifest has the epoch of that node, and no promotions.
func (m *manifest) isUnbranched() bool { return m.Epoch > 1 && len(m.Promotions) == 0 }

// readManifest reads a manifest, and returns its blobs in the order of a list. The error is fault.Corrupt for a file
// that is no manifest.
func readManifest(ctx context.Context, src backend.Source, s stamp) (*manifest, []blob.ID, error) {
	f, err := src.Open(ctx, string(s)+ManifestExt)
	if err != nil {
		return nil, nil, err
	}
	defer f.Close()
	in := &streams.Meter{Ctx: ctx, R: io.LimitReader(f, maxManifest)}
	m, ids, err := parseManifest(s, in)
	switch {
	case in.Err != nil:
		return nil, nil, in.Err
	case err != nil:
		return nil, nil, damaged(src, s, err)
	}
	return m, ids, nil
}

// damaged returns the fault of a manifest that cannot be used.
func damaged(src fmt.Stringer, s stamp, err error) error {
	return fault.New(fault.Corrupt, "%s/%s%s", src, s, ManifestExt).Because(err).
		Remedy("if another copy of the repository has the files of that chain, copy the missing or damaged ones\n"+
			"otherwise begin a new chain on the master, and ship it: %s", fault.Run("backup", "--full"))
}

func parseManifest(s stamp, r io.Reader) (*manifest, []blob.ID, error) {
	members, ids, err := splitManifest(json.NewDecoder(r))
	if err != nil {
		return nil, nil, fmt.Errorf("not a manifest: %w", err)
	}
	doc, err := json.Marshal(members)
	m := new(manifest)
	if err == nil {
		err = json.Unmarshal(doc, m)
	}
	switch {
	case err != nil:
		return nil, nil, fmt.Errorf("not a manifest: %w", err)
	case m.Format != 1:
		return nil, nil, fmt.Errorf("not a manifest: format %d", m.Format)
	case m.Stamp != s || !strings.HasPrefix(m.File, string(s)):
		return nil, nil, fmt.Errorf("it is the manifest of %.40q", m.File)
	}
	err = branch{}.zero(m.Lineage).Validate()
	if !m.isUnbranched() {
		err = cmp.Or(err, m.Promotions.validate(m.Epoch))
	}
	if err != nil {
		return nil, nil, err
	}
	slices.SortFunc(ids, blob.ID.Compare)
	if ids = slices.Compact(ids); len(ids) > 0 {
		sum := sha256.New()
		writeList(sum, ids)
		m.list = &history.BlobList{File: string(s) + listExt, SHA256: history.Hash(sum.Sum(nil)),
			Count: int64(len(ids))}
	}
	return m, ids, nil
}

// splitManifest reads the list of blobs as a stream, and returns the other members as they are.
func splitManifest(dec *json.Decoder) (members map[string]json.RawMessage, ids []blob.ID, err error) {
	members = make(map[string]json.RawMessage)
	for err = expect(dec, '{'); err == nil && dec.More(); {
		var key json.Token
		var value json.RawMessage
		switch key, err = dec.Token(); {
		case err != nil:
		case key == "blobs":
			ids, err = appendBlobs(ids, dec)
		default:
			err = dec.Decode(&value)
			members[fmt.Sprint(key)] = value
		}
	}
	if err == nil {
		err = expect(dec, '}')
	}
	if _, end := dec.Token(); err == nil && end != io.EOF {
		err = errors.New("something follows the JSON object")
	}
	return members, ids, err
}

// appendBlobs reads a list of texts "oid/tid".
func appendBlobs(ids []blob.ID, dec *json.Decoder) ([]blob.ID, error) {
	if err := expect(dec, '['); err != nil {
		return nil, err
	}
	for dec.More() {
		var text string
		if err := dec.Decode(&text); err != nil {
			return nil, err
		}
		var id blob.ID
		oid, tid, _ := strings.Cut(text, "/")
		if err := errors.Join(id.OID.UnmarshalText([]byte(oid)), id.TID.UnmarshalText([]byte(tid))); err != nil {
			return nil, err
		}
		ids = append(ids, id)
	}
	return ids, expect(dec, ']')
}

func expect(dec *json.Decoder, want json.Delim) error {
	got, err := dec.Token()
	switch {
	case err == io.EOF:
		return io.ErrUnexpectedEOF
	case err == nil && got != want:
		return fmt.Errorf("%v is missing", want)
	}
	return err
}

// memberLines is the number of lines in a gzip member of a list.
const memberLines = 1024

// writeList writes a list of blobs that no backup has copied, to a writer that cannot fail. Its hash is in an entry,
// so its bytes must not depend on the version of a compressor: each gzip member is one stored block.
func writeList(w io.Writer, ids []blob.ID) {
	for part := range slices.Chunk(ids, memberLines) {
		var text []byte
		for _, id := range part {
			text = fmt.Appendf(text, "%016x %016x %s\n", uint64(id.OID), uint64(id.TID), blob.Elsewhere)
		}
		member := []byte("\x1f\x8b\x08\x00\x00\x00\x00\x00\x00\xff\x01")
		member = binary.LittleEndian.AppendUint16(member, uint16(len(text)))
		member = binary.LittleEndian.AppendUint16(member, ^uint16(len(text)))
		member = binary.LittleEndian.AppendUint32(append(member, text...), crc32.ChecksumIEEE(text))
		_, _ = w.Write(binary.LittleEndian.AppendUint32(member, uint32(len(text))))
	}
}

// BlobList returns the content of the list of blobs that a migrated entry names, from its manifest.
func BlobList(ctx context.Context, src backend.Source, file string) (*bytes.Reader, error) {
	s, _ := stampOf(file, listExt)
	_, ids, err := readManifest(ctx, src, s)
	var list bytes.Buffer
	writeList(&list, ids)
	return bytes.NewReader(list.Bytes()), err
}

// EpochOf returns the epoch that the manifest of a stamp records.
func EpochOf(ctx context.Context, src backend.Source, s string) (int, error) {
	m, _, err := readManifest(ctx, src, stamp(s))
	if err != nil {
		return 0, err
	}
	return m.Epoch, nil
}
