package diff

import (
	"context"

	"zodbrepl/filestorage"
	"zodbrepl/incremental/repository"
)

// Options name the sides to compare, and the callbacks that receive each difference. The callbacks may be nil.
type Options struct {
	A, B *Side
	// Data also compares the data of the transactions that both sides have. Without it, an end hash vouches for all
	// bytes before it, and Same says nothing about damage.
	Data bool
	// Transaction receives every transaction that only one side has, in the order of their tids. Its error ends
	// Compare.
	Transaction func(OnlyTransaction) error
	// Object then receives every object whose current revisions differ, in the order of the oids. Its error ends
	// Compare.
	Object func(ChangedObject) error
}

// OnlyTransaction is a transaction that the other side does not have.
type OnlyTransaction struct {
	Side string `json:"side"` // "a" or "b"
	// Unsure: the other side was, or may have been, packed later, and that pack may have removed the transaction.
	Unsure bool `json:"maybe_packed,omitempty"`
	Change
}

// ChangedObject is an object whose current revisions differ.
type ChangedObject struct {
	OID  filestorage.OID `json:"oid"`
	Side string          `json:"side"` // the side that changed it since the common position: "a", "b" or "both"
	// A and B are the transactions that wrote the current revisions; 0 for none since the common position.
	A        filestorage.TID `json:"tid_a"`
	B        filestorage.TID `json:"tid_b"`
	DeletedA bool            `json:"deleted_a,omitempty"` // the current revision deletes the object
	DeletedB bool            `json:"deleted_b,omitempty"`
	// Unsure: a pack may have removed the revision or the object from the other side.
	Unsure bool `json:"maybe_packed,omitempty"`
}

// SideResult describes one side and counts its differences from the other.
type SideResult struct {
	Name         string              `json:"location"`
	Kind         string              `json:"side_kind"`         // "data.fs", "diverged" or "repository"
	Lineage      string              `json:"lineage,omitempty"` // empty when unknown
	Epoch        int                 `json:"epoch,omitempty"`
	Last         repository.Boundary `json:"last"`              // the last commit boundary
	InFlight     int64               `json:"in_flight_bytes"`   // bytes behind Last
	Transactions int64               `json:"transaction_count"` // that only this side has, Unsure included
	Blobs        int64               `json:"blob_count"`        // that those name
	// Unsure counts those Transactions for which no object proves that the other side never had them.
	Unsure  int64 `json:"maybe_packed_count"`
	Objects int64 `json:"object_count"` // that only this side has changed, or only this side has
	// PackedTo is the last transaction behind the common position that a pack has changed; 0 for none.
	PackedTo filestorage.TID `json:"packed_to"`
}

// Result is the outcome of Compare.
type Result struct {
	Same bool `json:"same"` // both have the same transactions with the same records
	// Common is the last commit boundary up to which both sides have the same bytes; its position is 0 when a pack
	// has left none. LastCommon is the last transaction that both sides have.
	Common     repository.Boundary `json:"common"`
	LastCommon filestorage.TID     `json:"last_common_tid"`
	A          SideResult          `json:"a"`
	B          SideResult          `json:"b"`
	Both       int64               `json:"both_changed_count"` // objects that both sides have changed
	// Altered counts transactions with the same tid but different records that no pack explains.
	Altered int64 `json:"altered_transaction_count"`
	// Packed counts common transactions that a pack has changed on one side.
	Packed int64 `json:"repacked_transaction_count"`
}

// Compare compares two histories of one database: it returns the point where they parted and the changes of each side
// since. Without Options.Data, it reads data only where positions agree although the proofs do not. Memory grows
// with the number of objects changed since the common position: 32 bytes for each, 48 when a side was packed. The
// headers of one transaction of each side are in memory, as in check-fs.
//
// Tails in flight are ignored. Positions prove nothing after a pack, so Compare matches transactions by their tids and
// objects by the transactions of their current revisions. An error is that of reading a side or of a callback; the
// Result is then incomplete.
func Compare(ctx context.Context, o Options) (_ Result, err error) {
	defer func() { err = o.B.lease.Explain(ctx, o.A.lease.Explain(ctx, err)) }()
	if o.Transaction == nil {
		o.Transaction = func(OnlyTransaction) error { return nil }
	}
	if o.Object == nil {
		o.Object = func(ChangedObject) error { return nil }
	}
	res := Result{A: o.A.result(), B: o.B.result()}
	common, err := commonBoundary(ctx, o.A, o.B)
	if err == nil && o.Data && common.Position > 0 {
		var same bool
		if same, err = samePrefix(ctx, o.A, o.B, common.Position); !same { // the merge finds the transactions
			common = repository.Boundary{}
		}
	}
	if err != nil {
		return res, err
	}
	o.A.sumsData, o.B.sumsData = o.Data, o.Data
	res.Common, res.LastCommon = common, common.LastTID
	m := &diffMerge{Options: o, res: &res, same: true,
		a: &stream{side: o.A, res: &res.A, end: func() {}}, b: &stream{side: o.B, res: &res.B, end: func() {}}}
	defer func() { m.a.end(); m.b.end() }()
	if err := m.run(ctx, common); err != nil {
		return res, err
	}
	if err := m.objects(); err != nil {
		return res, err
	}
	res.Same = res.A.Transactions+res.B.Transactions+res.Altered+res.Packed == 0
	return res, nil
}

// commonBoundary returns the last boundary that both sides have, and the zero Boundary when there is none.
func commonBoundary(ctx context.Context, a, b *Side) (repository.Boundary, error) {
	from, in := a, b
	if b.repo != nil || a.file != nil && b.file != nil && b.first().Position > a.first().Position {
		from, in = b, a // a repository has few boundaries, and a part begins late
	}
	for x, err := range from.boundaries {
		if err == nil {
			err = ctx.Err()
		}
		if err != nil || x.Position < in.first().Position {
			return repository.Boundary{}, err
		}
		if held, err := in.holds(x, from); held || err != nil {
			return x, err
		}
	}
	return repository.Boundary{}, nil
}
