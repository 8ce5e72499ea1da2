package round

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"time"

	"zodbrepl/incremental/repository"
	"zodbrepl/internal/sys/clock"
	"zodbrepl/internal/sys/timeout"
)

const (
	// newSiteLimit is how long a server may take to create its files. After that, the path is probably wrong.
	newSiteLimit = 5 * time.Minute
	newSitePoll  = 100 * time.Millisecond
)

// awaitNewSite lets the live backup of a new repository start before the server, without reporting failures. It
// returns only the error of ctx: the first backup reports any other.
func (l *Live) awaitNewSite(ctx context.Context) error {
	for waited := time.Duration(0); waited < newSiteLimit; waited += newSitePoll {
		check := func() (bool, error) { return l.m.isSitePending(ctx, waited > 0), nil }
		isPending, _ := timeout.Get(ctx, timeout.Limit{}, check, nil) // a signal ends it, also if the disk hangs
		if !isPending {
			break
		}
		if waited == 0 {
			l.Log.Info("waiting for the server to create Data.fs", "data", l.m.DB.Data)
		}
		l.Observer.Moved()
		_ = clock.Sleep(ctx, newSitePoll)
	}
	return ctx.Err()
}

// isSitePending reports whether a server has yet to create Data.fs, and then its blob directory. wasPending: it was so
// a moment ago.
func (m *Master) isSitePending(ctx context.Context, wasPending bool) bool {
	fi, err := os.Stat(m.DB.Data)
	isMissing := errors.Is(err, fs.ErrNotExist)
	switch {
	case ctx.Err() != nil:
		return false
	case wasPending:
		_, blobs := os.Stat(m.DB.Blobs)
		return isMissing || err == nil && (fi.Size() == 0 || m.DB.Blobs != "" && errors.Is(blobs, fs.ErrNotExist))
	case !isMissing:
		return false
	}
	content, err := repository.FirstContent(ctx, m.Repository)
	return err == nil && content == ""
}
