package recovery

import (
	"context"
	"io"
	"log/slog"

	"zodbrepl/cmd/zodbrepl/internal/app"
	"zodbrepl/cmd/zodbrepl/internal/site"
	"zodbrepl/filestorage/moment"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/catalog"
	"zodbrepl/internal/sys/timeout"
)

// Options say what a recovery reads and writes. DB, Copies and Log are required.
type Options struct {
	DB     site.Database
	Copies Copies
	// Only is the address of the one copy to read; "": any copy of DB may be read.
	Only string

	Output string    // the Data.fs to write; "": none
	Stdout io.Writer // receives Data.fs in place of Output
	Blobs  string    // the blob directory; "": the one that Output had as a standby
	app.BlobOptions

	Deep, Discard, Unverified, DryRun bool // see restore.RecoverOptions
	Jobs                              int  // 0: one for each core
	QueueSize                         int  // of the ZEO server; 0: see clientcache.QueueSize

	IsRateLimited bool // Copies limits its reads, so blobs are not read directly from a local directory

	Log *slog.Logger
	// Progress is called before each attempt, and returns the functions that follow it; nil: nothing is shown.
	Progress func() (data backend.Progress, blobs func(done, total, bytes int64), end func())
	// OnRecovered is called when a server may start on a Data.fs whose blobs are still being verified. It may be nil.
	OnRecovered func(data string)
}

// Copies opens and searches the copies of a database, with the connection options of a command.
type Copies interface {
	// Search calls read with the copy that has a recovery point, perhaps more than once: see copysearch.WithValue.
	Search(ctx context.Context, q Query, read func(backend.Place, catalog.Moment) error) error
	Opener(log *slog.Logger) site.Opener
	// BriefOpener is Opener with a short timeout.
	BriefOpener(ctx context.Context, probes *timeout.Probes, log *slog.Logger) site.Opener
	// RecordDamage stores a finding in the copy that an error names.
	RecordDamage(ctx context.Context, damage error)
}

// Query is the search for a recovery point.
type Query struct {
	At   moment.Value
	Only string // see Options
	// HasOneAttempt: the reader would not fail at a damaged file, or could not take its output back.
	HasOneAttempt bool
}

// OpenCopies opens the repository and then its targets. The caller checks their Err, and closes them.
func (o Options) OpenCopies(ctx context.Context) (site.Copies, error) {
	targets, err := o.DB.Copies(ctx, site.Target)
	if err != nil {
		return nil, err
	}
	return append(o.DB.CopiesAt(site.Own, o.DB.Repository), targets...).Open(o.Copies.Opener(o.Log)), nil
}

// configured returns the databases of all sites. A recovery by paths also works without a readable configuration.
func (o Options) configured() []site.Settings {
	if o.DB.Site.Host == nil {
		return nil
	}
	all, _ := o.DB.Site.Host()
	return all
}
