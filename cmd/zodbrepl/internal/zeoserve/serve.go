package zeoserve

import (
	"context"
	"log/slog"
	"slices"
	"time"

	"zodbrepl/cmd/zodbrepl/internal/gate"
	"zodbrepl/cmd/zodbrepl/internal/site"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/catalog"
	"zodbrepl/incremental/copies/reserve"
	"zodbrepl/internal/fault"
	"zodbrepl/restore/zeo"
)

// Database is a database to serve.
type Database struct {
	DB          site.Database
	StorageName string // by which ZEO clients ask for it
	// IsRecovered: the clients get a recovery point, and not the Data.fs of DB.
	IsRecovered bool
	// IsRepositoryTyped: the command line names the repository. Blobs then come from it, also for the Data.fs of DB,
	// and from no other copy.
	IsRepositoryTyped bool
	Backups           Backups

	Scratch string                 // the directory for the recovered file, and for each blob while it is verified
	Reserve func() reserve.Reserve // the free space to leave in Scratch
	Timeout time.Duration          // for finding the other copies; 0: none

	RecoveryLog, ServiceLog *slog.Logger
}

// Backups gives access to the copies of a database.
type Backups interface {
	// WithMoment calls do with the recovery point to serve, and with a copy that has it. After an error it may call do
	// again with another copy.
	WithMoment(ctx context.Context, do func(backend.Place, catalog.Moment) error) error
	// ReadOnce makes WithMoment download no file twice, until end is called.
	ReadOnce() (end func())
	// Progress begins to show the progress of a recovery.
	Progress() (tell backend.Progress, done func())
	// OpenRepository opens the repository, with a key that can decrypt blobs.
	OpenRepository() (backend.Place, error)
	// Opener opens the copies that are asked for a missing or damaged blob.
	Opener(ctx context.Context) site.Opener
	// RecordDamage makes a finding of a damaged file.
	RecordDamage(ctx context.Context, err error)
}

// Source returns what the clients get, so that only those are admitted who could read it themselves.
func (d Database) Source() gate.Source {
	source := gate.Source{Data: d.DB.Data}
	if !d.IsRecovered {
		source.Files = []string{d.DB.Data, d.DB.Blobs}
	}
	if d.IsRecovered || d.IsRepositoryTyped {
		source.Repositories = []site.Address{d.DB.Repository}
	}
	return source
}

// Options configure the read-only ZEO server.
type Options struct {
	Listen      zeo.ListenOptions
	Certificate string // the path of the server's certificate, if Listen has TLS
	Log         *slog.Logger
	// Ready is called when all databases are open, with the part of zope.conf with which Zope runs on them.
	Ready func(zopeConf string)
}

// Serve answers ZEO clients until ctx ends.
func Serve(ctx context.Context, databases []Database, o Options) error {
	for i, d := range databases {
		hasSameName := func(other Database) bool { return other.StorageName == d.StorageName }
		if slices.ContainsFunc(databases[:i], hasSameName) {
			return fault.New(fault.Usage, "serve: two databases have the storage name %s", d.StorageName).
				Remedy("give each database its own zeo-storage in the configuration\n" +
					"to serve only one, choose it with --storage")
		}
	}

	scratch := &scratchDir{log: o.Log}
	defer scratch.remove()
	server := &zeo.Server{Storages: map[string]*zeo.Storage{}, Log: o.Log}
	isCompressed := map[string]bool{}
	add := func(d Database, storage *zeo.Storage, data string) {
		server.Storages[d.StorageName] = storage
		isCompressed[d.StorageName] = usesZlibStorage(ctx, data)
	}
	return withStorages(ctx, databases, scratch, add, func() error {
		scratch.remove()
		o.Ready(zopeConf(o.Listen, o.Certificate, databases, isCompressed))
		return server.ListenAndServe(ctx, o.Listen)
	})
}
