package scrub

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"os"
	"slices"
	"time"

	"zodbrepl/filestorage"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/catalog"
	"zodbrepl/incremental/finding"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/sys/clock"
	"zodbrepl/internal/sys/crashpoint"
	"zodbrepl/internal/sys/durable"
	"zodbrepl/internal/sys/lowimpact"
)

// Chains returns the chains of a repository, the oldest first, whether their files are there or not. The newest one
// ends with the journal. unread are the entries that cannot be read.
func Chains(ctx context.Context, src backend.Source) (chains [][]repository.Increment, unread []repository.Problem,
	err error) {
	c, err := catalog.Read(ctx, src, catalog.Options{})
	if err != nil {
		return nil, nil, err
	}
	for chain, err := range c.Recorded(ctx) {
		if err != nil {
			return nil, nil, err
		}
		chains = append(chains, chain)
	}
	slices.Reverse(chains)
	return chains, c.Past.Problems, nil
}

// FileOptions say which Data.fs to compare, and with what. Path and Sources are required. Of the embedded Options,
// Data, Name, End and Chain are set by File.
type FileOptions struct {
	Options
	Path string
	// Applied is the boundary that a standby has reached; zero: it is no standby.
	Applied repository.Boundary
	// MaxTime is the time after which no further piece is hashed. The next run with a limit continues there.
	MaxTime time.Duration
}

// Result is that of File.
type Result struct {
	*Report
	Partial bool // the time was over before everything was compared
	// Gap is why the chain leaves bytes of Data.fs uncompared that were backed up; nil: it does not.
	Gap error
	// Behind is not nil for a truncated file, and for the master's if it no longer continues the newest increment.
	Behind error

	began time.Time // when the round did, if an earlier run began it
	file  *os.File

	isEarlier bool // it has only a part of the history, and is not known to be the file of a master or a standby
}

// Original returns Data.fs as it was compared.
func (r Result) Original() filestorage.Reader { return r.data }

// Close frees the good bytes, and closes Data.fs.
func (r Result) Close() error { return errors.Join(r.Report.Close(), r.file.Close()) }

// File compares the Data.fs at a path with the newest chain that it belongs to. If there is none, the error is of the
// kind fault.Diverged and matches ErrOther. Close the Result unless its Report is nil.
func File(ctx context.Context, o FileOptions) (res Result, err error) {
	// The log is read first: a commit and its backup meanwhile must not look like a rollback.
	c, err := catalog.Read(ctx, o.Sources[0], catalog.Options{Jobs: o.Jobs})
	if err != nil {
		return res, err
	}
	var newest []repository.Increment
	for newest, err = range c.Recorded(ctx) {
		break
	}
	if err = cmp.Or(err, repository.FirstLater(c.Past.Problems)); err == nil && newest == nil {
		err = fault.New(fault.Gap, "repository %s holds no increment", o.Sources[0]).
			Remedy("check the path, and that it is mounted\nif the repository is new, make a backup: %s",
				fault.Run("backup"))
	}
	if err == nil { // the bytes of such a journal cannot be compared
		err = repository.RefuseLaterJournals(ctx, o.Sources[0], c.Past.Head.Name)
	}
	if err != nil {
		return res, err
	}
	if res.file, err = durable.Open(o.Path, os.O_RDONLY, 0); err != nil {
		return res, err
	}
	o.Data = crashpoint.Wrap[filestorage.Reader](ctx, lowimpact.Open(res.file))
	o.Name = o.Path
	o.End = o.Applied.Position
	if o.MaxTime > 0 {
		now := clock.Now(ctx)
		o.turn = readTurn(o.Path, now.UTC().Truncate(time.Second), o.MaxTime)
	}
	if res.Report, err = o.compare(ctx, c, newest); err != nil {
		res.file.Close()
		return Result{}, err
	}
	res.Gap = gapIn(res.Increments, c.Past.Problems)
	res.isEarlier, res.Behind = o.behind(ctx, res.Report, newest)
	if t := o.turn; t != nil {
		if res.Partial = t.cut; !t.Began.Equal(t.now) {
			res.began = t.Began
		}
		err = t.end(o.Path, res.IsDamaged())
	}
	return res, err
}

// compare tries the chains from the newest to the oldest; for a standby, from the one that it has applied.
func (o FileOptions) compare(ctx context.Context, c *catalog.Catalog, newest []repository.Increment) (*Report, error) {
	var first error
	for chain, err := range c.Recorded(ctx) {
		if err != nil {
			return nil, err
		}
		e := chain[0].Entry
		isLater := e != nil && e.Name.Compare(o.Applied.Entry.Name) > 0 && e.Name != c.Past.Increments[0].Entry.Name
		if o.Applied.Position > 0 && isLater {
			continue
		}
		o.Chain = chain
		report, err := Compare(ctx, o.Options)
		if !errors.Is(err, ErrOther) {
			return report, err
		}
		first = cmp.Or(first, err)
	}
	return nil, o.explain(ctx, newest, first)
}

// gapIn returns why some increments do not cover all bytes up to their end, or may not be the last ones.
func gapIn(incs []repository.Increment, unread []repository.Problem) error {
	step := fault.Stepf("for the damaged files and their repair: %s", fault.Run("verify", "--quick"))
	for _, p := range unread {
		if len(incs) == 0 || incs[0].Entry == nil || p.File > incs[0].Entry.Name.Path() {
			return fault.New(nil, "not all backed-up bytes were compared").Because(p).Remedy("%s", step)
		}
	}
	end := int64(0)
	isLogged := func(inc repository.Increment) bool { return inc.Entry != nil }
	for i, inc := range incs {
		if !isLogged(inc) && slices.ContainsFunc(incs[i:], isLogged) {
			continue // the .dat has its md5, but its blobs are not known
		}
		if inc.Start != end {
			return fault.New(fault.Gap, "the positions %d to %d were not compared: their entries are missing", end,
				inc.Start).Remedy("%s", step)
		}
		end = inc.End
	}
	return nil
}

// Settle records the result in the findings that were opened before the comparison, and warns of an outdated file.
func (r Result) Settle(ctx context.Context, log *slog.Logger, record *finding.Record, data string) {
	if r.isEarlier {
		log.Warn("Data.fs is an earlier state of the database: the repository has later backups", "data", data,
			"chain", r.Chain, "position", r.End)
	}
	known, _ := record.Get(finding.AlteredData)
	isWhole := !r.Partial && r.Gap == nil && r.Behind == nil && (r.began.IsZero() || !known.Found.After(r.began))
	if r.IsDamaged() {
		record.Keep(ctx, log, r.Finding(data, known))
	} else if isWhole && (r.Uncompared == 0 || known.TID <= r.reach()) { // a target may end before the damage
		record.Settle(ctx, log, finding.AlteredData, finding.Broad, data, nil)
	}
}

// Finding returns the finding of a report that IsDamaged, with the transaction that a comparison must reach to clear
// it. known is the finding that it replaces, or zero.
func (r *Report) Finding(data string, known finding.Finding) finding.Finding {
	f := finding.New(finding.AlteredData, finding.Broad, data, r.Err())
	for _, damage := range r.all {
		for _, tid := range damage.TIDs {
			f.TID = max(f.TID, tid)
		}
	}
	f.TID = max(known.TID, min(cmp.Or(f.TID, r.reach()), r.reach()))
	return f
}

// reach returns the last transaction of the increments that were compared, 0 if the log has none of them.
func (r *Report) reach() filestorage.TID {
	last, ok := lastLogged(r.Increments)
	if !ok {
		return 0
	}
	return max(last.Entry.Data.LastTID, r.Increments[len(r.Increments)-1].LastJournalTID())
}
