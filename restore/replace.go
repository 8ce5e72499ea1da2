package restore

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"iter"
	"os"
	"slices"

	"zodbrepl/filestorage"
	"zodbrepl/incremental"
	"zodbrepl/incremental/finding"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
	"zodbrepl/restore/node"
)

// mayReplace refuses to replace an output that has committed transactions of its own: neither the result nor another
// increment of the repository has them. Such an output is the Data.fs of a site whose server committed after the last
// backup. The result is complete under the name built.
func (r *recovery) mayReplace(ctx context.Context, built string) error {
	if r.Discard {
		return nil
	}
	if fi, err := os.Stat(r.Output); errors.Is(err, fs.ErrNotExist) || err == nil && fi.Size() == 0 {
		return nil
	}
	old, closer, err := filestorage.Open(r.Output)
	if err != nil {
		return fault.New(nil, "output %s", r.Output).Because(err).Keeping("the output is unchanged").
			Remedy("to keep this file, recover to another path\nto overwrite it and lose its content, add --discard")
	}
	defer closer.Close()
	result, closer, err := filestorage.Open(built)
	if err != nil {
		return err
	}
	defer closer.Close()
	own, err := lacking(ctx, old, result)
	if err == nil && len(own) > 0 {
		own, err = r.notBackedUp(ctx, own)
	}
	if err != nil || len(own) == 0 {
		return err
	}
	first, last := own[0], own[len(own)-1]
	if r.isAnother(ctx, old) {
		return repository.AnotherDatabase(r.Output, r.Source.String()).Keeping("the output is unchanged").
			Remedy("to recover the database of this Data.fs, give its own repository\n" +
				"to recover the other database, give another output path")
	}
	e := fault.New(fault.Diverged,
		"%s has committed transactions that no increment of %s has: %d, from %s (%s) to %s (%s)",
		r.Output, r.Source, len(own), first, node.TimeText(first), last, node.TimeText(last)).
		Keeping("the output is unchanged")
	if !r.continues(ctx, old) { // backup refuses such a file
		return e.Remedy("to keep this Data.fs, rename it before you recover again: mv %s %s\n"+
			"if the backed-up transactions that this Data.fs does not have came from a clone of this host, stop the "+
			"clone's jobs and back up this Data.fs: %s\n"+
			"to lose the transactions that only this Data.fs has: %s",
			fault.Quote(r.Output), fault.Quote(unusedName(r.Output)),
			fault.Run("backup", "--replaced"), r.again(ctx, "--discard"))
	}
	return e.Remedy("to keep these transactions, back them up first: %s\n"+
		"if a live backup is running, stop it instead: it backs them up before it exits\n"+
		"to keep this Data.fs as it is, recover to another path\n"+
		"to lose these transactions: %s", fault.Run("backup"), r.again(ctx, "--discard"))
}

// unusedName returns a name to which an output can be moved without replacing a file that was moved before.
func unusedName(output string) string {
	name := output + replacedExt
	for n := 2; ; n++ {
		if _, err := os.Lstat(name); err != nil {
			return name
		}
		name = fmt.Sprintf("%s.%d%s", output, n, replacedExt)
	}
}

// again returns the command that repeats the recovery with one more option. The command line adds the others, but
// cannot translate repozo's date into a recovery point.
func (r *recovery) again(ctx context.Context, option string) fault.Command {
	command := fault.Run("recover", option)
	if r.Until == "" {
		return command
	}
	s, err := r.survey(ctx, repository.Chain{Increments: r.increments})
	if err != nil {
		return command.With("--at", "MOMENT")
	}
	return command.With("--at", s.last)
}

// isAnother reports whether the output is of another database than the repository: nothing there was read from this
// path, and no transaction is in both. Otherwise a server has begun a new Data.fs in the place of a lost one.
func (r *recovery) isAnother(ctx context.Context, old *filestorage.File) bool {
	output, err := incremental.ResolveData(r.Output)
	if err != nil || slices.ContainsFunc(r.all, func(inc repository.Increment) bool {
		return inc.Entry == nil || inc.Entry.Entry.Path == history.Printable(output)
	}) {
		return false
	}
	shares, err := r.repo.Shares(ctx, old, r.Log)
	return err == nil && !shares
}

// continues reports whether a Data.fs has the last transaction that is backed up, or a pack may have removed it, and
// has the one that is recorded as lost. It does so, too, when that is not known.
func (r *recovery) continues(ctx context.Context, f *filestorage.File) bool {
	if lost, _ := finding.Open(ctx, "", r.Source).Get(finding.LostTransactions); lost.TID != 0 {
		if has, _, err := repository.Keeps(ctx, f, lost.TID); err == nil && !has {
			return false
		}
	}
	newest, err := r.spanOf(ctx, r.all[len(r.all)-1])
	if err != nil || newest.last == 0 {
		return true
	}
	has, packed, err := repository.Keeps(ctx, f, newest.last)
	return err != nil || has || packed
}

// lacking returns the committed transactions of old that result does not have, in the order of their tids. Both files
// are read at the same time, headers only.
func lacking(ctx context.Context, old, result *filestorage.File) (tids []filestorage.TID, err error) {
	next, stop := iter.Pull2(result.Transactions(filestorage.MagicSize))
	defer stop()
	at, err, more := next()
	for tid, oerr := range readable(ctx, old) {
		for more && err == nil && at.TID < tid {
			at, err, more = next()
		}
		if err = errors.Join(err, oerr, ctx.Err()); err != nil {
			return nil, err
		}
		if !more || at.TID != tid {
			tids = append(tids, tid)
		}
	}
	slices.Sort(tids) // damage may have changed one
	return tids, nil
}

// readable iterates over the committed transactions of a file that may be damaged: those before the first damage, and
// those after the last.
func readable(ctx context.Context, f *filestorage.File) iter.Seq2[filestorage.TID, error] {
	return func(yield func(filestorage.TID, error) bool) {
		end := int64(filestorage.MagicSize)
		var corrupt *filestorage.CorruptError
		for t, err := range f.Transactions(end) {
			if errors.As(err, &corrupt) {
				break
			}
			if end = t.End(); !yield(t.TID, err) {
				return
			}
		}
		if corrupt == nil {
			return
		}
		last, err := f.LastCommit(ctx)
		if err != nil {
			return // nothing after the damage can be found
		}
		var after []filestorage.TID
		for t, err := range f.Backwards(last.End) {
			if err != nil || t.Pos < end {
				break
			}
			after = append(after, t.TID)
		}
		for _, tid := range slices.Backward(after) {
			if !yield(tid, nil) {
				return
			}
		}
	}
}

// notBackedUp returns those of the sorted tids that no increment has. It reads the increments that may have one. Those
// that cannot be read have none.
func (r *recovery) notBackedUp(ctx context.Context, tids []filestorage.TID) ([]filestorage.TID, error) {
	chains, _, err := r.repo.Chains(ctx)
	if err != nil {
		return nil, err
	}
	found := make(map[filestorage.TID]bool)
	for _, c := range slices.Backward(chains) {
		for _, inc := range slices.Backward(c.Increments) {
			if len(found) == len(tids) || !mayHave(inc, tids) {
				continue
			}
			check := filestorage.NewChecker(r.Source.String(), inc.Start)
			check.OnRecord = func(rec filestorage.Record, _ []byte) error {
				if _, ok := slices.BinarySearch(tids, rec.TID); ok {
					found[rec.TID] = true
				}
				return nil
			}
			if err := r.repo.Copy(ctx, inc, check); ctx.Err() != nil {
				return nil, err
			}
		}
	}
	return slices.DeleteFunc(tids, func(tid filestorage.TID) bool { return found[tid] }), nil
}

// mayHave reports whether one of the sorted tids lies between the first and the last transaction of an increment.
func mayHave(inc repository.Increment, tids []filestorage.TID) bool {
	if inc.Entry == nil {
		return true
	}
	i, _ := slices.BinarySearch(tids, inc.Entry.Data.FirstTID)
	return i < len(tids) && tids[i] <= inc.Entry.Data.LastTID
}
