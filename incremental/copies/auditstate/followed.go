package auditstate

import (
	"context"
	"strings"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/backend/dirlimit"
)

// OfFollowed names the records about the copy that the standby with that Data.fs follows. They are below those of
// OfStandby, in a directory that stands for a repository without a log.
func OfFollowed(data, followed string) Of {
	own := OfStandby(data)
	return Of{Repository: backend.Dir(own.Repository.Path(own.dir)), Copy: followed}
}

// PrepareFollowed creates the directory of OfFollowed.
func PrepareFollowed(ctx context.Context, data string) error {
	own := OfStandby(data)
	return own.Repository.MakeDir(ctx, own.dir)
}

// ForgetFollowed removes the records of the copies that a node no longer follows. current is the one that it follows,
// or "". Records that cannot be removed only take space.
func ForgetFollowed(ctx context.Context, data, current string) {
	of := OfFollowed(data, current)
	files, _ := dirlimit.ListIfAny(ctx, of.Repository, Dir)
	for _, f := range files {
		if name := Dir + "/" + f.Name(); current == "" || !strings.HasPrefix(name, of.File(ctx, "")) {
			_ = of.Repository.Remove(ctx, name)
		}
	}
}
