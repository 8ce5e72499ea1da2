package restore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"

	"zodbrepl/filestorage"
	"zodbrepl/incremental"
	"zodbrepl/incremental/continuity"
	"zodbrepl/incremental/finding"
	"zodbrepl/incremental/history"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/sys/durable"
	"zodbrepl/restore/node"
)

// replacement is what becomes of the old output. With the zero value it is dropped, and its obsolete blobs are kept.
type replacement struct {
	// doubt is why the old output may be the last copy of something, and is kept; "" if it is not.
	doubt string
	// isSuperseded: it is an unchanged recovery, and a pack has given up the commits and blobs that only it has.
	isSuperseded bool
}

// mayReplace refuses to replace an output that has committed transactions of its own: neither the result nor a
// verified increment of the repository has them, and it is no earlier recovery that the result follows. The result is
// complete under the name built, and index is its index.
func (r *recovery) mayReplace(ctx context.Context, built string, index *filestorage.Index) (
	none replacement, _ error,
) {
	if vacant, _ := isVacant(r.Output); r.IfMissing && vacant {
		return none, nil
	}
	if fi, err := os.Stat(r.Output); errors.Is(err, fs.ErrNotExist) || err == nil && fi.Size() == 0 {
		return none, nil
	}
	if r.KeepOld != "" {
		return replacement{doubt: r.KeepOld}, nil
	}
	old, closer, err := filestorage.Open(r.Output)
	if err != nil && r.Discard {
		return none, nil
	}
	if err != nil {
		return none, r.uncompared(ctx, err)
	}
	defer closer.Close()
	result, closer, err := filestorage.Open(built)
	if err != nil {
		return none, err
	}
	defer closer.Close()

	var loss continuity.Loss
	signed, wasSigned := continuity.ReadSignature(old, r.zeros, lastRollback(r.chain))
	_, last := endOfFile(old)
	_, reread := endOfFile(old)
	isEndKnown := last != 0 && last == reread // a pack would explain the absence of a tid that was misread
	if wasSigned && isEndKnown && r.follows(ctx, old, result, index) {
		both := continuity.Recoveries{Earlier: old, Last: last, Signed: signed, Later: result, Chain: r.res.Chain,
			Rollback: lastRollback(r.chain), Catalog: r.catalog, Zeros: r.zeros}
		if loss, err = both.FindLoss(ctx); err == nil && loss.Reason == "" {
			return replacement{isSuperseded: true}, nil
		}
	}
	if r.Discard {
		return none, ctx.Err()
	}

	s, err := r.surplusOf(ctx, old, result)
	switch {
	case ctx.Err() != nil:
		return none, ctx.Err()
	case err != nil:
		return none, r.uncompared(ctx, err)
	case len(s.tids) == 0 && loss.IsUndone: // as on a standby, undone work outlasts its chain
		return replacement{doubt: loss.Reason}, nil
	case len(s.tids) == 0:
		return replacement{doubt: s.doubt}, nil
	}

	// This happens once only if the result is signed. Otherwise each pack would leave one more file.
	_, isSigned := continuity.ReadSignature(result, r.zeros, lastRollback(r.chain))
	switch {
	case loss.Reason != "" && !loss.IsCertain && isSigned:
		return replacement{doubt: loss.Reason}, nil
	case loss.Reason != "":
		s.doubt = loss.Reason
	case isSigned && r.looksRecovered(old) && r.follows(ctx, old, result, index):
		return replacement{doubt: cmp.Or(s.doubt, doubtOfOrigin)}, nil
	}
	return none, r.refuseSurplus(ctx, old, s)
}

func (r *recovery) uncompared(ctx context.Context, err error) error {
	return fault.New(nil, "output %s", r.Output).Because(err).Keeping("the output is unchanged").
		Remedy("to keep this file, recover to another path, or rename it before you recover again: mv %s %s\n"+
			"to overwrite it and lose its content: %s", fault.Quote(r.Output), fault.Quote(unusedName(r.Output)),
			r.again(ctx, "--discard"))
}

// keepOld lets the output outlast its replacement.
func (r *recovery) keepOld(doubt string) error {
	kept, err := durable.KeepReplaced(r.Output)
	if err != nil {
		return fault.New(nil, "%s must be kept: %s", r.Output, doubt).Because(err).
			Keeping("the output is unchanged").Remedy("rename it before you recover again: mv %s %s",
			fault.Quote(r.Output), fault.Quote(unusedName(r.Output)))
	}
	r.Log.Warn("the old Data.fs is kept under another name", "file", kept, "reason", doubt,
		"next", "remove that file when you are sure that the site is missing nothing")
	return nil
}

// refuseSurplus returns the error about the transactions that only the old output has.
func (r *recovery) refuseSurplus(ctx context.Context, old *filestorage.File, s surplus) error {
	own := s.tids
	first, last := own[0], own[len(own)-1]
	v := r.judgeOutput(ctx, old)
	if v.IsCertain {
		return v.Refusal(r.Output, r.Source.String(), "").Keeping("the output is unchanged").
			Remedy("to recover the database of this Data.fs, give its own repository\n" +
				"to recover the other database, give another output path")
	}
	e := fault.New(fault.Diverged,
		"%s has committed transactions that no increment of %s has: %d, from %s (%s) to %s (%s)",
		r.Output, r.Source, len(own), first, node.TimeText(first), last, node.TimeText(last)).
		Keeping("the output is unchanged")
	if len(own) == 1 {
		e.What = fmt.Sprintf("%s has a committed transaction that is not backed up in %s: %s (%s)", r.Output,
			r.Source, first, node.TimeText(first))
	}
	if s.doubt != "" {
		e.What += "; also, " + s.doubt
	}
	if s.unread != nil { // as text: the exit code is that of the refusal
		e.What += fmt.Sprintf("; an increment that they may need cannot be verified: %v", s.unread)
	}
	if s.unread != nil || s.doubt != "" { // the next backup may not save them
		return e.Remedy("to keep this Data.fs, rename it before you recover again: mv %s %s\n"+
			"to lose these transactions: %s", fault.Quote(r.Output), fault.Quote(unusedName(r.Output)),
			r.again(ctx, "--discard"))
	}
	if v.Relation == continuity.RolledBack || v.Relation == continuity.Foreign { // backup refuses such a file
		return e.Remedy("to keep this Data.fs, rename it before you recover again: mv %s %s\n"+
			"to lose the transactions that only this Data.fs has, as on a staging site: %s\n"+
			"if this is the master, and a clone of it has made the later backups, stop the clone's jobs, then: %s",
			fault.Quote(r.Output), fault.Quote(unusedName(r.Output)),
			r.again(ctx, "--discard"), fault.Run("backup", "--replaced"))
	}
	return e.Remedy("to keep these transactions, back them up first (--in-place does so): %s\n"+
		"to lose these transactions: %s", fault.Run("backup"), r.again(ctx, "--discard"))
}

// unusedName returns a name to which an output can be moved without replacing a file that was moved before.
func unusedName(output string) string {
	for n := 1; ; n++ {
		if _, err := os.Lstat(durable.ReplacedName(output, n)); err != nil {
			return durable.ReplacedName(output, n)
		}
	}
}

// again returns the command that repeats the recovery with one more option. The command line adds the others, but
// cannot translate repozo's date into a recovery point.
func (r *recovery) again(ctx context.Context, option string) fault.Command {
	command := fault.Run("recover", option)
	if r.Until == "" || r.plan == nil {
		return command
	}
	s, err := r.plan.Survey(ctx, r.increments)
	if err != nil {
		return command.With("--at", "MOMENT")
	}
	return command.With("--at", s.Last)
}

// judgeOutput returns what a backup would say of the output, as far as that is quickly known. It words a refusal.
func (r *recovery) judgeOutput(ctx context.Context, old *filestorage.File) continuity.Verdict {
	c := continuity.Case{File: old, Repository: r.Source, Budget: continuity.Glance}
	output, err := incremental.ResolveData(r.Output)
	c.IsStranger = err == nil
	for _, chain := range r.catalog.Chains {
		for _, inc := range chain.Increments {
			c.IsStranger = c.IsStranger && inc.Entry != nil && inc.Entry.Entry.Path != history.Printable(output)
			if inc.Entry != nil {
				c.End = inc.Boundary()
			}
		}
	}
	lost, _ := finding.Open(ctx, "", r.Source).Get(finding.LostTransactions)
	newest, _ := r.catalog.SpanOf(ctx, r.catalog.Newest().Last())
	c.Newest.TID, c.Refused.TID = newest.Last, lost.TID
	v, _ := c.Decide(ctx)
	return v
}
