package finding

import (
	"context"
	"log/slog"
	"time"

	"zodbrepl/filestorage"
)

// KeepAstray records that a server is astray from the Data.fs at the absolute path data. If the finding of an earlier
// server is still there, a rescue cannot save the commits of both, so the new one is deeper than what a rescue clears.
func (r *Record) KeepAstray(ctx context.Context, log *slog.Logger, data string, server filestorage.Server) {
	depth := Recent
	if f, ok := r.Get(ReplacedUnderServer); ok {
		if depth = f.Depth; filestorage.LastStart(data).Truncate(time.Second).After(f.Found) {
			depth = Broad
		}
	}
	r.Settle(ctx, log, ReplacedUnderServer, depth, data, server.Aftermath(data))
}
