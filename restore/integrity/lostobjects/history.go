package lostobjects

import (
	"cmp"
	"errors"

	"zodbrepl/filestorage"
	"zodbrepl/filestorage/objects"
	"zodbrepl/incremental/blob"
)

// history follows the objects of a search through one Data.fs or chain. It is void after an error.
type history struct {
	*Search
	hasBlob func(blob.ID) bool
	parser  objects.Parser

	records  map[int64]verdict // by position
	isWhole  map[filestorage.OID]bool
	until    map[filestorage.OID]filestorage.TID // the last transaction after which each was whole
	last     filestorage.TID                     // the transaction before the one that is being read
	packedTo filestorage.TID
}

// verdict is about the data of a record.
type verdict struct{ isUsable, isBlob bool }

func (s *Search) newHistory(hasBlob func(blob.ID) bool) *history {
	return &history{Search: s, hasBlob: hasBlob, records: map[int64]verdict{}, isWhole: map[filestorage.OID]bool{},
		until: map[filestorage.OID]filestorage.TID{}}
}

// visit continues the history. Its result is the last packed transaction.
func (h *history) visit(scan *filestorage.Checker) func() filestorage.TID {
	objects.Gather(scan, func(r filestorage.Record) bool { return h.wanted[r.OID] != nil }, h.record)
	scan.OnEnd = func(int64) error {
		h.last = scan.Extent().Last
		return nil
	}
	return scan.LastPacked
}

func (h *history) record(r filestorage.Record, data []byte, skipped error) error {
	object := h.wanted[r.OID]
	v := h.records[int64(r.Back)]
	if r.DataLen > 0 {
		v = h.judge(object, data, skipped)
	}
	h.records[r.Pos] = v

	needsBlob := v.isBlob || object.Kind == objects.MissingBlob
	isWhole := v.isUsable && (!needsBlob || h.hasBlob(blob.ID{OID: r.OID, TID: r.TID}))
	if h.isWhole[r.OID] && !isWhole {
		h.until[r.OID] = h.last
	}
	h.isWhole[r.OID] = isWhole
	return nil
}

func (h *history) judge(object *Object, data []byte, skipped error) verdict {
	class, err := h.parser.Parse(data, nil)
	if errors.Is(cmp.Or(skipped, err), objects.ErrNotExamined) {
		return verdict{isUsable: true}
	}
	if err != nil || (h.IsPython3 || object.Unconverted) && h.parser.NeedsPython2() {
		return verdict{}
	}

	// After a pack and a restart, FileStorage gives the highest free oids out again. The class of an unreadable
	// object is no evidence: it comes from the damaged record.
	name := class.String()
	if object.Kind == objects.Missing && object.Class != "" && name != "" && name != object.Class {
		object.OtherClass = name
		return verdict{}
	}
	return verdict{isUsable: true, isBlob: class.IsBlob()}
}

// finish gives each object the state that this history has, if that is newer than the known one.
func (h *history) finish(copyName string) {
	for oid, isWhole := range h.isWhole {
		until := h.until[oid]
		if isWhole {
			until = h.last
		}

		// A pack has removed the states before its time.
		if object := h.wanted[oid]; until >= h.packedTo && until > object.Whole {
			object.Whole = until
			object.Copy = copyName
		}
	}
}
