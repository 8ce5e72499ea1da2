package rejoin

import (
	"cmp"
	"context"
	"errors"
	"iter"
	"log/slog"
	"os"
	"path/filepath"
	"time"

	"zodbrepl/filestorage"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/blob"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/sys/crashpoint"
	"zodbrepl/internal/sys/durable"
	"zodbrepl/restore/diff"
	"zodbrepl/restore/node"
)

// Options name the Data.fs, and the repository that it is to follow. Data and Source are required.
type Options struct {
	Data string
	// Source gets the node's status as well.
	Source backend.Place
	// YieldPromotion lets a node follow a host that was promoted to the same epoch as this one, or as the master that
	// it has followed: it gives up that promotion.
	YieldPromotion bool
	// Blobs is the blob directory of the Data.fs. "": the one that a watch has filled here, if any.
	Blobs string
	// Next is the command line that starts watch afterwards. "": one with the paths above.
	Next string
	// Summary returns a text for the listing of the saved file, which precedes the transactions. It is called while
	// Data.fs is still unchanged, and not with DryRun. May be nil.
	Summary func(context.Context, Result) string
	// DryRun only reports the plan.
	DryRun bool
	Log    *slog.Logger // nil: discarded
	Now    func() time.Time
}

// The ways in which a node rejoins.
const (
	// Nothing: the node is a standby of that history already; watch continues by itself.
	Nothing = "nothing"
	// Deltas: Data.fs is cut back to the end of an increment, and watch continues with the next.
	Deltas = "deltas"
	// Full: no increment's end is in Data.fs, as after a pack of the new master: watch builds it from the full.
	Full = "full"
)

// Result reports the comparison, and the steps that were taken or, with DryRun, would be taken.
type Result struct {
	Data   string `json:"data"`
	Source string `json:"repository"`
	DryRun bool   `json:"dry_run"`
	Way    string `json:"way"`

	// The history that is followed from now on.
	Lineage string `json:"lineage"`
	Epoch   int    `json:"epoch"`
	Host    string `json:"host"` // that wrote its newest increment
	// Newest is where that increment ends, Common the last boundary that both have.
	Newest repository.Boundary `json:"newest"`
	Common repository.Boundary `json:"common"`
	// Only counts the transactions that only this node has, Shown are the first of them.
	Only  Extra         `json:"only_here"`
	Shown []diff.Change `json:"transactions"`
	// Saved is the file that keeps it; "" when there is nothing to keep. Listing is the file that lists it for people.
	Saved   string `json:"saved_path"`
	Listing string `json:"listing_path"`
	// SavedBlobs is the blob directory of Saved; "" when there is none.
	SavedBlobs string `json:"saved_blobs_path,omitempty"`
	// Applied is the increment that Data.fs ends with afterwards; nil when watch builds it from a full.
	Applied *node.Applied `json:"applied,omitempty"`
	// Again counts the common bytes behind that, which come again with the next increment.
	Again int64 `json:"repeated_bytes"`
	// Needed and Free are bytes of disk space: for what is saved and what watch builds, and what there is.
	// Free is -1 if the file system reports no size.
	Needed int64 `json:"needed_bytes"`
	Free   int64 `json:"free_bytes"`
	// Next is the command that continues; "" with DryRun.
	Next string `json:"remedy,omitempty"`
}

// Extra counts the bytes and transactions behind a common position.
type Extra struct {
	Transactions int64 `json:"transaction_count"`
	Bytes        int64 `json:"transaction_bytes"` // of them
	InFlight     int64 `json:"in_flight_bytes"`   // bytes behind the last commit
	Blobs        int64 `json:"blob_count"`        // that the transactions name
	// Packed: older transactions that are missing elsewhere may have been removed by a pack, or never have been there.
	Packed bool `json:"maybe_packed"`
}

// Run makes a node a standby of the history in Source: a former master, or a standby whose Data.fs has left that
// history. The judge over the log decides whether it may and must. The last common position is found by bisection over
// the newest chain, without reading what is common. What only this node has is kept in a file, and listed in another,
// before anything is cut.
//
// The error is of the kind Refused when this node is the newest master, or a server has its Data.fs; Diverged for
// another lineage and for two promotions to one epoch; Gap when another host was promoted, or may have been, and
// cannot be followed yet.
//
// It holds ZODB's lock on the Data.fs, except with DryRun. It can be repeated, also after a crash. See carryOut.
func Run(ctx context.Context, o Options) (res Result, err error) {
	if err := backend.RequireUnsealed(o.Source); err != nil {
		return res, err
	}
	o.Log = cmp.Or(o.Log, slog.New(slog.DiscardHandler))
	if o.Now == nil {
		o.Now = time.Now
	}
	if o.Data, err = filepath.Abs(o.Data); err != nil {
		return res, err
	}
	if o.Blobs != "" {
		if o.Blobs, err = filepath.Abs(o.Blobs); err != nil {
			return res, err
		}
	}
	if err := durable.MustBeMounted(o.Data); err != nil {
		return res, err
	}
	r := &rejoin{Options: o}
	release, err := r.lock(ctx)
	if err != nil {
		return res, err
	}
	defer func() {
		r.osf.Close()
		err = errors.Join(err, release())
	}()
	there := false
	if r.state, there, err = node.ReadState(ctx, o.Data); err != nil {
		return res, err
	}
	r.stateless = !there
	if r.Blobs == "" && r.state.Blobs != nil {
		r.Blobs = r.state.Blobs.Directory
	}
	if err := r.open(ctx); err != nil {
		return res, err
	}
	r.res = Result{Data: o.Data, Source: o.Source.String(), DryRun: o.DryRun, Shown: []diff.Change{}}
	if err = r.plan(ctx); !errors.Is(err, fault.Unreachable) { // a second read would wait as long
		if later := repository.RefuseLaterJournals(ctx, o.Source, r.state.Applied.Entry.Name); later != nil {
			return res, fault.New(nil, "").Because(later).Keeping("nothing was changed")
		}
	}
	if err != nil || o.DryRun {
		return r.res, err
	}
	if r.watched == nil {
		r.res.Next = cmp.Or(o.Next, r.watch())
	}
	if r.res.Way == Nothing {
		return r.res, nil
	}
	crashpoint.At(ctx, "planned")
	if err := r.notPromoted(ctx); err != nil {
		return r.res, err
	}
	if err := r.state.Migrate(r.Data, r.Log); err != nil {
		return r.res, r.unwritable(err)
	}
	return r.res, r.carryOut(ctx)
}

// rejoin is one run.
type rejoin struct {
	Options
	res       Result
	state     node.State
	stateless bool
	watched   error // the refusal of the lock that a running watch holds; nil: there is none

	osf    *os.File          // nil: no file
	file   *filestorage.File // nil: no file, or one that is no Data.fs
	ext    filestorage.Extent
	size   int64 // of the file, in bytes
	damage error // in the middle of Data.fs, behind ext.End
	extra  bool  // Data.fs has something to keep

	only iter.Seq2[blob.Blob, error] // that its transactions name; nil: none

	log    *history.Log   // of the source
	newest history.Record // the newest increment of the new history
	chain  []history.Name // see findChain
	// journal is what the new master has brought behind the newest increment.
	journal repository.Increment
	zeros   history.Zeros // that led to the head of the source
}
