package setup

import (
	"context"
	"errors"
	"os"

	"zodbrepl/cmd/zodbrepl/internal/app"
	"zodbrepl/cmd/zodbrepl/internal/setup/worker"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/sys/crashpoint"
	"zodbrepl/internal/zconfig"
	"zodbrepl/restore/clientcache"
)

// expireClientCaches appends the empty transactions that make ZEO clients forget the commits which no backup has. A
// host with the name and the paths of the old master counts as the master as soon as it has a Data.fs, so only the
// mark of the recovery shows that they are missing.
func (r restorer) expireClientCaches(ctx context.Context, db *initDatabase) error {
	if r.hasTakenOver(ctx, db) && !clientcache.Pending(db.Data).Exists() {
		return nil
	}
	task := worker.CachesTask{Step: worker.ExpireCaches, Data: db.Data, Count: r.queueSize(db)}
	err := worker.Caches(ctx, db.account(), task)
	if errors.Is(err, fault.Busy) {
		r.warn("a server was started on %s before init had finished, so its clients may show commits that no backup "+
			"has; unless you did so before that start, stop them, and remove their cache files (*.zec)", db.Data)
		return nil
	}
	if err == nil {
		crashpoint.At(ctx, "init: caches expired")
	}
	return err
}

// queueSize also reads the zeo.conf that init was given, which may be outside the project of Data.fs.
func (r restorer) queueSize(db *initDatabase) int {
	const key = "invalidation-queue-size"
	size := clientcache.ParseQueueSize(app.First(db.settings, key))
	if conf, err := zconfig.Read(r.SiteConfig, os.LookupEnv); err == nil {
		size = max(size, clientcache.ParseQueueSize(conf.ServerValue(key)))
	}
	return clientcache.QueueSize(db.Data, size)
}
