package incremental

import (
	"cmp"
	"context"
	"errors"

	"zodbrepl/filestorage"
	"zodbrepl/incremental/finding"
	"zodbrepl/internal/continuity"
	"zodbrepl/internal/fault"
)

// mustContinue refuses a Data.fs that is missing a backed-up transaction up to newest, unless a pack explains it.
// Every standby would refuse what follows.
//
// The refusal is remembered: a pack that follows it would seem to explain what is missing.
func (b *backup) mustContinue(ctx context.Context, newest filestorage.TID) error {
	refused, _ := b.findings.Get(finding.LostTransactions)
	c := continuity.Case{File: b.data, End: b.last.Boundary(), Repository: b.Repository, Jobs: b.Jobs, Log: b.Log,
		Moved: b.Moved}
	c.Newest.TID, c.Refused.TID, c.Bytes, c.Tried = newest, refused.TID, b.likeness, continuity.ProbeMark
	v, err := c.Decide(ctx)
	if err != nil {
		return b.unreadable(err)
	}
	if v.Relation == continuity.RolledBack || v.Relation == continuity.Foreign {
		kept, named := "nothing was backed up", v
		if v.Relation == continuity.RolledBack && b.prev == nil {
			kept, named.Lost = "no full backup was made", c.FirstLost(ctx, v.Lost)
		}
		err := named.Refusal(b.Data, b.Repository.String(), b.Blobs.Directory).Keeping("%s", kept)
		if !b.server.Astray { // else the next step must not be to stop the server
			f := finding.New(finding.LostTransactions, finding.Recent, b.live, err)
			f.TID = v.Lost
			b.findings.Keep(ctx, b.Log, f)
		}
		return err
	}
	// Damage in the repository must not keep a Data.fs of this database from being backed up.
	mayGoOn := (errors.Is(c.Unread, fault.Corrupt) || errors.Is(c.Unread, fault.Gap)) && c.IsShared()
	switch {
	case c.Unread != nil && !mayGoOn:
		return b.unreadable(c.Unread)
	case c.IsBroken && (v.Relation == continuity.Unknown || b.prev != nil && c.Newest.Is != continuity.Present):
		return b.unreadable(c.Damage)
	case c.IsBroken && b.prev == nil: // what else it may have lost stays in the chains that its full backup retains
		b.keepGoodChain()
	case c.Unread != nil:
		b.isUncompared = true
		b.Log.Warn("cannot determine whether Data.fs still has every backed-up transaction", "data", b.Data, "err",
			c.Unread)
	}
	return nil
}

// mustShareHistory refuses a Data.fs of another database than the one that the repository holds: every standby would
// take it for that one. It is asked when the log does not tell: when there is none, and when another host or path
// wrote it.
func (b *backup) mustShareHistory(ctx context.Context) error {
	c := continuity.Case{File: b.data, Repository: b.Repository, Jobs: b.Jobs, Log: b.Log}
	c.IsStranger = true
	v, err := c.Decide(ctx)
	if refusal := v.Refusal(b.Data, b.Repository.String(), ""); refusal != nil {
		return refusal.Keeping("nothing was backed up")
	}
	return b.unreadable(cmp.Or(err, c.Unread))
}
