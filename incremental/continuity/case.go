package continuity

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"slices"

	"zodbrepl/filestorage"
	"zodbrepl/filestorage/salvage"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/catalog"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
)

// Glance is the Budget of a command that must answer within seconds.
const Glance = 128 << 20

// Case is a Data.fs and its backup. The caller sets the Evidence that it has, and Decide adds the rest.
type Case struct {
	Evidence
	File *filestorage.File
	// End is where the backup ends, with the entry of its last increment; zero: that is not known.
	End repository.Boundary
	// Repository has the backup; nil: it is not read.
	Repository backend.Source
	// Earlier is the backup if that is a file, as a standby has it. Index is then that of File.
	Earlier *filestorage.File
	Index   *filestorage.Index
	// Ancestors are further transactions of the backed-up database. One of them saves the search for a shared one.
	Ancestors []filestorage.TID
	// Budget is the most bytes that the file and its backup may have together to be surveyed; 0: any number.
	Budget int64
	Jobs   int          // pieces that are decoded at once; 0: one for each core
	Log    *slog.Logger // nil: discarded
	Moved  func()       // is called for each transaction of a survey; optional

	// Decide sets these.
	Damage error // why the file IsBroken
	Unread error // the first failure to read the repository, for which evidence is missing
}

// Descent returns the case of a Data.fs and a copy that its backups do not compare it with, such as a target. newest
// is the last increment there. The chain is read only if a pack may have removed its last transaction.
func Descent(f *filestorage.File, src backend.Source, newest history.Record) Case {
	c := Case{File: f, Repository: src, Evidence: Evidence{IsDescent: true, Tried: ProbeMark}}
	if newest.Entry != nil {
		c.End = repository.Boundary{Entry: newest.Ref(), Boundary: newest.Data.Boundary}
	}
	c.Newest.TID = c.End.LastTID
	return c
}

// Outage returns Unread, unless no retry helps: a file is damaged, or the key does not decrypt it.
func (c *Case) Outage() error {
	if fault.IsUnusable(c.Unread) || errors.Is(c.Unread, backend.ErrSealed) {
		return nil
	}
	return c.Unread
}

// Decide fetches what Judge needs until it has a verdict. The error is one of reading a file, or of ctx.
func (c *Case) Decide(ctx context.Context) (Verdict, error) {
	c.Log = cmp.Or(c.Log, slog.New(slog.DiscardHandler))
	if c.Moved == nil {
		c.Moved = func() {}
	}
	size, err := c.File.Size()
	if err == nil && c.End.Position > 0 {
		c.HasEnd, err = c.End.Holds(c.File)
	}
	if c.Budget > 0 && size+c.End.Position > c.Budget {
		c.Tried |= ProbeOld | ProbeChain
	}
	for err == nil {
		v := Judge(c.Evidence)
		if v.Needs == 0 {
			return v, ctx.Err()
		}
		c.Tried |= v.Needs
		err = salvage.Confirm(c.File.Name(), func() error { return c.fetch(ctx, v.Needs) })
		if salvage.IsDamage(err, c.File.Name()) {
			c.IsBroken, c.Damage = true, err
			c.Newest.Is, err = c.seekPastDamage(ctx)
		}
	}
	return Verdict{}, err
}

func (c *Case) fetch(ctx context.Context, p Probe) (err error) {
	switch {
	case p == ProbeNewest:
		c.Newest.Is, err = c.seekNewest(ctx)
	case p == ProbeRefused:
		c.Refused.Is, err = c.seek(ctx, c.Refused.TID)
	case p == ProbeChain && c.Earlier != nil:
		c.Chain, err = c.surveyEarlier(ctx)
	case c.Repository == nil:
	case p == ProbeShared:
		if c.Shared, err = c.seekAmong(ctx, c.Ancestors...); c.Shared != Present && err == nil {
			c.Shared = c.seekAny(ctx)
		}
	case c.End.Entry.Epoch == 0: // the backup has no log
	case p == ProbeMark:
		c.Mark, err = c.isMarkedAnew(ctx)
	case p == ProbeOld:
		c.Old = c.surveyOld(ctx)
	case p == ProbeChain:
		c.Chain, err = c.surveyChain(ctx)
	}
	return err
}

// seek looks for a transaction from the end of the file.
func (c *Case) seek(ctx context.Context, tid filestorage.TID) (Presence, error) {
	switch has, packed, err := repository.Keeps(ctx, c.File, tid); {
	case err != nil:
		return 0, err
	case has, c.HasEnd && tid == c.End.LastTID: // a damaged tid may have ended the search
		return Present, nil
	case packed && c.IsDescent: // the marked headers cost less than the chain of a remote copy
		found, err := c.seekAmong(ctx, tid)
		return cmp.Or(found, Packable), err
	case packed:
		return Packable, nil
	}
	return Missing, nil
}

// seekNewest looks for the newest transaction. If the file has the end of the increments, and the journal after them
// cannot be surveyed, only a later mark or Data.fs.old shows that a pack has happened since.
func (c *Case) seekNewest(ctx context.Context) (Presence, error) {
	presence, err := c.seek(ctx, c.Newest.TID)
	isSurveyed := c.Repository != nil && c.lacks(ProbeChain)
	if presence != Packable || !c.HasEnd || isSurveyed || err != nil {
		return presence, err
	}

	if _, closer := c.openOld(); closer != nil {
		return Packable, closer.Close()
	}
	last, err := repository.LastMarked(ctx, c.File)
	if err == nil && last.TID <= c.End.LastTID {
		return Missing, nil
	}
	return Packable, err
}

// seekAmong returns Present if the file has one of these transactions, marked or not, and zero otherwise.
func (c *Case) seekAmong(ctx context.Context, tids ...filestorage.TID) (Presence, error) {
	if len(tids) == 0 || c.IsBroken {
		return 0, nil
	}
	ext, err := c.File.LastCommit(ctx)
	if err != nil {
		return 0, err
	}
	oldest := slices.Min(tids)
	for t, err := range c.File.Backwards(ext.End) {
		if err = cmp.Or(err, ctx.Err()); err != nil || t.TID < oldest {
			return 0, err
		}
		if slices.Contains(tids, t.TID) {
			return Present, nil
		}
	}
	return 0, nil
}

// seekPastDamage looks for the newest transaction in a file with a damaged header. It never finds it Missing.
func (c *Case) seekPastDamage(ctx context.Context) (Presence, error) {
	end := int64(filestorage.MagicSize)
	if c.HasEnd && c.Newest.TID > c.End.LastTID {
		end = c.End.Position
	}
	for t, err := range salvage.Transactions(c.File, end) {
		switch c.Moved(); {
		case err != nil || ctx.Err() != nil || c.Newest.TID == 0:
			return 0, cmp.Or(err, ctx.Err())
		case t.TID == c.Newest.TID:
			return Present, nil
		case t.TID > c.Newest.TID && (t.Status == filestorage.StatusPacked || t.Pos != end):
			return Packable, nil
		case t.TID > c.Newest.TID:
			return 0, nil
		}
		end = t.End()
	}
	return 0, nil
}

// seekAny looks for any transaction of the newest chain, also of one of repozo.
func (c *Case) seekAny(ctx context.Context) Presence {
	stored, err := catalog.Open(ctx, c.Repository)
	shares := false
	if err == nil {
		stored.Repo.Jobs = c.Jobs
		shares, err = stored.Repo.Shares(ctx, c.File, c.Log)
	}
	switch c.Unread = cmp.Or(c.Unread, err); {
	case err != nil:
		return 0
	case shares:
		return Present
	}
	return Missing
}

// isMarkedAnew reports whether the file has a later mark than the backup, or a pack has left the backed-up file as
// Data.fs.old. It reads the headers after the last mark.
func (c *Case) isMarkedAnew(ctx context.Context) (bool, error) {
	last, err := repository.LastMarked(ctx, c.File)
	if err != nil || last.TID == 0 {
		return false, err
	}
	if _, closer := c.openOld(); closer != nil {
		return true, closer.Close()
	}
	log := repository.ReadLog(c.Repository)
	newest, err := log.Read(ctx, c.End.Entry.Name)
	if c.Unread = cmp.Or(c.Unread, err); err != nil {
		return false, nil
	}
	full, ok, err := log.FullOf(ctx, newest)
	if err != nil || !ok {
		return true, nil // the chain is broken, so a full backup follows anyway
	}
	return last.TID > full.Data.PackedTo, nil
}
