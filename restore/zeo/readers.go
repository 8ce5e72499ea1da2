package zeo

import (
	"cmp"
	"context"
	"log/slog"
	"slices"
	"sync"
	"time"

	"zodbrepl/filestorage"
	"zodbrepl/internal/sys/clock"
	"zodbrepl/restore/node"
)

// standbySettle is the Server.Settle of a standby: more than a live backup needs to copy a commit here, also a small
// one after a pack.
const standbySettle = 2 * time.Second

// ReadersOptions are the options of NewReaders. All but Blobs are required.
type ReadersOptions struct {
	Data    string // the standby's Data.fs, beside which the clients are recorded for node.ReadClients
	Storage string // the name under which clients register
	Blobs   string // a blob directory that is served in place of the one that Show gets
	Listen  ListenOptions
	Log     *slog.Logger
}

// Readers serves a standby to ZEO clients while it is replayed: it is the Readers of a watch. One goroutine calls
// Show, Undo, Extend and End; any may call Clients.
type Readers struct {
	data    string
	blobs   string
	listen  ListenOptions
	storage Storage
	server  Server
	stop    context.CancelFunc // nil until the server runs
	serving sync.WaitGroup
}

// NewReaders returns readers that do not listen yet.
func NewReaders(o ReadersOptions) *Readers {
	r := &Readers{data: o.Data, blobs: o.Blobs, listen: o.Listen}
	r.server = Server{Storages: map[string]*Storage{o.Storage: &r.storage}, Log: o.Log, Settle: standbySettle}
	return r
}

// Show is Storage.Show. The first call that succeeds starts the server, since there is nothing to read before. The
// server outlives ctx: only End stops it.
func (r *Readers) Show(ctx context.Context, data, blobs string, index *filestorage.Index, end int64) error {
	if err := r.storage.Show(ctx, data, cmp.Or(r.blobs, blobs), index, end); err != nil || r.stop != nil {
		return err
	}
	ctx, r.stop = context.WithCancel(context.WithoutCancel(ctx))
	r.serving.Go(func() {
		if err := r.server.ListenAndServe(ctx, r.listen); err != nil {
			r.server.Log.Error("stopped listening for ZEO clients", "address", r.listen.Address, "err", err)
		}
	})
	r.serving.Go(func() { r.record(ctx) })
	return nil
}

// Undo is Storage.Undo.
func (r *Readers) Undo() { r.storage.Undo() }

// Extend is Storage.Extend.
func (r *Readers) Extend(ctx context.Context, to int64) error { return r.storage.Extend(ctx, to) }

// End disconnects the clients and frees the address. It records the clients that were connected last, which a
// promotion lists.
func (r *Readers) End() {
	connected := r.Clients()
	if r.stop != nil {
		r.stop()
	}
	r.serving.Wait()
	r.write(connected)
}

// Clients returns the connected clients and the counters of the server.
func (r *Readers) Clients() node.Clients {
	s := &r.server
	return node.Clients{Updated: time.Now().UTC().Truncate(time.Second), Connected: s.Clients(),
		Requests: s.Requests.Load(), Seconds: time.Duration(s.Nanoseconds.Load()).Seconds(),
		Invalidations: s.Invalidations.Load(), Refused: s.Refused.Load()}
}

// record writes the clients for status and promote: soon after one has come or gone, and from time to time.
func (r *Readers) record(ctx context.Context) {
	var last node.Clients
	for again := true; again; again = clock.Sleep(ctx, time.Second) == nil {
		now := r.Clients()
		if !slices.Equal(now.Connected, last.Connected) || now.Updated.Sub(last.Updated) >= node.ClientsEvery {
			r.write(now)
			last = now
		}
	}
}

func (r *Readers) write(c node.Clients) {
	if err := c.Write(r.data); err != nil {
		r.server.Log.Warn("status and promote cannot show the ZEO clients", "data", r.data, "err", err)
	}
}
