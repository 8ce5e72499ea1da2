package sitetest

import (
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"math/rand/v2"
	"regexp"
	"slices"
	"strings"
	"time"
)

// transaction changes the root, and may write a blob. One that the product has appended has a description instead.
type transaction struct {
	tid         uint64
	isPacked    bool
	description string
	records     []record
}

type record struct {
	oid  uint64 // 0 is the root
	data string
	// pointsBack: the file has a back pointer to the object's previous record, which has the same data.
	pointsBack bool
}

func (r record) isBlob() bool { return r.oid != 0 && r.oid != ballast }

// ballast is the oid of an object that cannot be compressed: a patch must be much smaller than the whole file.
const ballast = 9

func ballastRecord() record {
	noise := make([]byte, 0x800)
	_, _ = rand.NewChaCha8([32]byte{}).Read(noise)
	return record{oid: ballast, data: "\x80\x03csite\nImage\n.\x80\x03B\x00\x08\x00\x00" + string(noise) + "."}
}

// database is a state of the master. It is never changed in place.
type database []transaction

// Each commit and each blob has a text that occurs nowhere else, by which it is found in a file of any name.
var payloads = regexp.MustCompile(`<payload \d+ [0-9a-f]{16}>`)

func payload(oid, tid uint64) string { return fmt.Sprintf("<payload %d %016x>", oid, tid) }

func tidAt(t time.Time) uint64 {
	t = t.UTC()
	minutes := ((((t.Year()-1900)*12+int(t.Month())-1)*31+t.Day()-1)*24+t.Hour())*60 + t.Minute()
	return uint64(minutes)<<32 | uint64(t.Second())<<32/60
}

// commit adds a transaction that also writes the blobs with these oids, or the ballast.
func (d database) commit(blobs ...uint64) database {
	t := transaction{tid: tidAt(time.Now())}
	if len(d) > 0 {
		t.tid = max(t.tid, d[len(d)-1].tid+1)
	}
	text := payload(0, t.tid)
	root := fmt.Appendf(nil, "\x80\x03csite\nRoot\n.\x80\x03(C%c%s", len(text), text)
	for _, oid := range blobs {
		if oid == ballast {
			t.records = append(t.records, ballastRecord())
			continue
		}
		t.records = append(t.records, record{oid: oid, data: "\x80\x03cZODB.blob\nBlob\nq\x00.\x80\x03N."})
	}
	seen := map[uint64]bool{0: true}
	for _, each := range append(slices.Clip(d), t) {
		for _, r := range each.records {
			if !seen[r.oid] {
				root, seen[r.oid] = append(numbers(append(root, 'C', 8), r.oid), 'Q'), true
			}
		}
	}
	t.records = append(t.records, record{data: string(root) + "t."})
	return append(slices.Clip(d), t)
}

func (d database) lastTID() string { return fmt.Sprintf("%016x", d[len(d)-1].tid) }

// queueSize is the number of transactions that ZEO remembers for its clients.
const queueSize = 100

// withEmptyEnd returns the state of a Data.fs that has these transactions, and then those that make ZEO's clients drop
// their caches: queueSize empty ones with a description, in the order of their tids. The last one points back to the
// root, so that a pack keeps it.
func (d database) withEmptyEnd(data string) (database, error) {
	rest, ok := strings.CutPrefix(data, d.bytes())
	if !ok {
		return nil, errors.New("it does not begin with that state")
	}

	const header, trailer = 23, 8
	next := slices.Clip(d)
	for len(rest) >= header+trailer && len(next) < len(d)+queueSize {
		end := min(header+int(binary.BigEndian.Uint16([]byte(rest[19:21]))), len(rest)-trailer)
		t := transaction{tid: binary.BigEndian.Uint64([]byte(rest[:8])), description: rest[header:end]}
		if t.tid <= next[len(next)-1].tid || t.description == "" {
			break
		}
		next, rest = append(next, t), rest[end+trailer:]
	}
	if count := len(next) - len(d); count != queueSize {
		return nil, fmt.Errorf("it goes on with %d empty transactions in order, not with %d", count, queueSize)
	}

	next[len(next)-1].records = []record{{data: d.root(), pointsBack: true}}
	if next.bytes() != data {
		return nil, errors.New("it goes on with other bytes than empty transactions, of which the last keeps the root")
	}
	return next, nil
}

// root returns the current data of the root, which is the last record of the last transaction.
func (d database) root() string {
	records := d[len(d)-1].records
	return records[len(records)-1].data
}

// pack keeps the current revision of each object, with its data in place of a back pointer.
func (d database) pack() (packed database) {
	seen := map[uint64]bool{}
	for _, t := range slices.Backward(d) {
		kept := transaction{tid: t.tid, isPacked: true, description: t.description}
		for _, r := range t.records {
			if !seen[r.oid] {
				r.pointsBack = false
				kept.records, seen[r.oid] = append(kept.records, r), true
			}
		}
		if kept.records != nil {
			packed = slices.Insert(packed, 0, kept)
		}
	}
	return packed
}

// bytes returns the Data.fs:
//
//	transaction: tid(8) length(8) status(1) zeros(2) size(2) zeros(2) description records length(8)
//	record:      oid(8) tid(8) previous(8) transaction(8) zeros(2) size(8) data, or the size 0 and a back pointer(8)
func (d database) bytes() string {
	b, previous := []byte("FS30"), map[uint64]uint64{}
	for _, t := range d {
		start, status := uint64(len(b)), byte(' ')
		if t.isPacked {
			status = 'p'
		}
		b = append(numbers(b, t.tid, 0), status, 0, 0)
		b = append(binary.BigEndian.AppendUint16(b, uint16(len(t.description))), 0, 0)
		b = append(b, t.description...)
		for _, r := range t.records {
			at := uint64(len(b))
			b = append(numbers(b, r.oid, t.tid, previous[r.oid], start), 0, 0)
			if r.pointsBack {
				b = numbers(b, 0, previous[r.oid])
			} else {
				b = append(numbers(b, uint64(len(r.data))), r.data...)
			}
			previous[r.oid] = at
		}
		length := uint64(len(b)) - start
		binary.BigEndian.PutUint64(b[start+8:], length)
		b = numbers(b, length)
	}
	return string(b)
}

func numbers(b []byte, values ...uint64) []byte {
	for _, v := range values {
		b = binary.BigEndian.AppendUint64(b, v)
	}
	return b
}

// endHash identifies a state in an entry.
func endHash(data string) string {
	return fmt.Sprintf("%x", sha256.Sum256([]byte(data[max(0, len(data)-65536):])))
}

// blobs returns the content of each blob, by its name in a layout.
func (d database) blobs(name func(oid, tid uint64) string) map[string]string {
	all := map[string]string{}
	for _, t := range d {
		for _, r := range t.records {
			if r.isBlob() {
				all[name(r.oid, t.tid)] = payload(r.oid, t.tid)
			}
		}
	}
	return all
}

func storedBlob(oid, tid uint64) string { return fmt.Sprintf("blobs/%02x/%016x.%016x", oid, oid, tid) }

// liveBlob has the layout lawn, whose few directories are cheap to examine.
func liveBlob(oid, tid uint64) string { return fmt.Sprintf("blobs/0x%02x/0x%016x.blob", oid, tid) }

// files returns the files of a host that has this state.
func (d database) files() map[string]string {
	all := d.blobs(liveBlob)
	all["Data.fs"] = d.bytes()
	return all
}

// payloads returns the texts of all commits and blobs.
func (d database) payloads() map[string]bool {
	all := map[string]bool{}
	for _, content := range d.files() {
		for _, p := range payloads.FindAllString(content, -1) {
			all[p] = true
		}
	}
	return all
}

// beyond returns the payloads that another state does not have.
func (d database) beyond(other database) (only []string) {
	shared := other.payloads()
	for p := range d.payloads() {
		if !shared[p] {
			only = append(only, p)
		}
	}
	slices.Sort(only)
	return only
}
