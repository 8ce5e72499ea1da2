package main

import (
	"context"
	"log/slog"

	"zodbrepl/incremental/copies/audit"
	"zodbrepl/incremental/copies/auditstate"
	"zodbrepl/restore/node"
)

// auditBlobs takes a turn of the audit of a standby's blob directory, if one is due. It has its own connection.
func (o *watchOptions) auditBlobs(ctx context.Context, data string, log *slog.Logger) {
	st, _, err := node.ReadState(data)
	if err != nil || st.Role != node.Standby || st.Blobs == nil || !st.Blobs.Whole {
		return // the condition of the standby reports that
	}
	live := audit.Live{Data: data, Blobs: st.Blobs.Directory, Records: auditstate.OfStandby(data), IsStandby: true,
		IsBeside: !o.once, Log: log}
	if !live.IsDue(ctx) {
		return
	}
	if place, err := o.Open(o.From, log); err == nil {
		defer place.Close()
		live.Turn(ctx, place, st.Applied.Entry)
	}
}
