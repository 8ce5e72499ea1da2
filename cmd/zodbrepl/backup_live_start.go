package main

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"time"

	"zodbrepl/cmd/zodbrepl/internal/ui"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/sys/clock"
)

const (
	// newSiteLimit is how long a server may take to create its files. After that, the path is probably wrong.
	newSiteLimit = 5 * time.Minute
	newSitePoll  = 100 * time.Millisecond
)

// awaitNewSite lets the live backup of a new repository start before the server, without reporting failures. It
// returns only the error of ctx: the first backup reports any other.
func (b *backup) awaitNewSite(ctx context.Context, alive func()) error {
	for waited := time.Duration(0); waited < newSiteLimit; waited += newSitePoll {
		isPending, _ := ui.Interruptible(ctx, func() (bool, error) { return b.isSitePending(ctx, waited > 0), nil })
		if !isPending {
			break
		}
		if waited == 0 {
			b.base.Log.Info("waiting for the server to create Data.fs", "data", b.Data)
		}
		alive()
		_ = clock.Sleep(ctx, newSitePoll)
	}
	return ctx.Err()
}

// isSitePending reports whether a server has yet to create Data.fs, and then its blob directory. wasPending: it was so
// a moment ago.
func (b *backup) isSitePending(ctx context.Context, wasPending bool) bool {
	fi, err := os.Stat(b.Data)
	isMissing := errors.Is(err, fs.ErrNotExist)
	switch {
	case ctx.Err() != nil:
		return false
	case wasPending:
		_, blobs := os.Stat(b.Blobs)
		return isMissing || err == nil && (fi.Size() == 0 || b.Blobs != "" && errors.Is(blobs, fs.ErrNotExist))
	case !isMissing:
		return false
	}
	content, err := repository.FirstContent(ctx, b.base.Repository)
	return err == nil && content == ""
}
