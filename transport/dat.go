package transport

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"strconv"
	"strings"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
)

// The .dat of a chain is repozo's list of its increments. Nothing of ours is judged by it, so it is brought up to
// date once for each chain and run. The file on the target is the beginning of the one in the repository. A target
// that cannot append is no file system, so repozo cannot read it, and it gets no .dat for the chains in its log.

// datWriter keeps the .dat files of a target up to date.
type datWriter struct {
	route route
	own   *history.Log // of the repository

	// unlisted are increments on the target whose lines its .dat may be missing. They are of one chain.
	unlisted []history.Record
	// mustReplace: earlier lines may be missing, too. Another run sent their increments, and died or is of
	// another host.
	mustReplace bool
	hasNewChain bool // this run has sent a full backup
}

// add records an increment whose entry was created in the target.
func (d *datWriter) add(r history.Record) {
	if r.Kind == history.Full { // begin has listed it
		d.hasNewChain = true
	} else if !r.Data.Empty() {
		d.unlisted = append(d.unlisted, r)
	}
}

// datLine returns the line of an increment.
func datLine(d *history.Data) string {
	return fmt.Sprintf("%s %d %d %s\n", d.File, d.Start, d.Position, d.MD5)
}

// recall notes that the .dat on the target may be incomplete: entries are there that no finished run of this
// repository has sent. line is the history of the repository, and head the last entry of the target.
func (d *datWriter) recall(ctx context.Context, line history.Line, head history.Ref) error {
	if head.Number == 0 {
		return nil
	}
	r, ok, err := d.own.NewestIncrement(ctx, head)
	for ok && r.Data.Empty() {
		r, ok, err = d.own.NewestIncrement(ctx, *r.Previous)
	}
	// The own .dat may have the lines of a later epoch in the place of a stale increment.
	if ok && r.Name.Compare(line.Anchor(r.Epoch).Name) <= 0 {
		d.unlisted = []history.Record{r}
		d.mustReplace = true
		d.hasNewChain = false
	}
	return err
}

// begin completes the .dat of the chain before, and begins that of a full.
func (d *datWriter) begin(ctx context.Context, full history.Record) error {
	if err := d.complete(ctx); err != nil {
		return err
	}
	d.unlisted = []history.Record{full}
	return d.complete(ctx)
}

// complete adds the lines that the target lacks.
func (d *datWriter) complete(ctx context.Context) error {
	records := d.unlisted
	mustReplace := d.mustReplace
	if len(records) == 0 || !d.route.canAppend() {
		return nil
	}
	full, ok, err := d.own.FullOf(ctx, records[0])
	if err != nil || !ok { // the repository has only a part of the chain
		return err
	}
	name := string(repository.StampOf(full.Data.File)) + ".dat"
	own, err := d.readDat(ctx, name)
	if err != nil {
		return err
	}
	first := datLine(records[0].Data)
	before, _, found := bytes.Cut(own, []byte(first))
	if !found { // a run that writes the repository lists its increments last
		before = own[:bytes.LastIndexByte(own, '\n')+1]
	}
	if len(before) == 0 && records[0].Kind != history.Full {
		return nil
	}
	if !endsAt(before, records[0].Data.Start) { // the target must not lose the lines that this file has lost
		if before, err = d.linesBefore(ctx, records[0]); err != nil || before == nil {
			return err
		}
		mustReplace = true
	}
	var lines strings.Builder
	for _, r := range records {
		lines.WriteString(datLine(r.Data))
	}
	isDone := false
	if !mustReplace {
		isDone, err = d.appendDat(ctx, name, before, lines.String())
	}
	if !isDone {
		if before, err = d.corrected(ctx, before, records[0]); err == nil {
			err = backend.WriteFile(ctx, d.route.target, name, slices.Concat(before, []byte(lines.String())))
		}
	}
	if err == nil {
		d.unlisted = nil
		d.mustReplace = false
	}
	return err
}

// extend adds lines to a .dat of the target. One that lacks something, or is of another account, which backs up
// into that directory, is replaced. So is one on a target that cannot append: it is the only record of a chain that
// repozo made.
func (d *datWriter) extend(ctx context.Context, name string, before []byte, lines string) error {
	if isDone, err := d.appendDat(ctx, name, before, lines); isDone {
		return err
	}
	return backend.WriteFile(ctx, d.route.target, name, slices.Concat(before, []byte(lines)))
}

// appendDat writes lines after those before. Unless isDone, the file must be replaced instead.
func (d *datWriter) appendDat(ctx context.Context, name string, before []byte, lines string) (isDone bool, err error) {
	if !d.route.canAppend() {
		return false, nil
	}
	err = d.route.target.Extend(ctx, name, int64(len(before)), []byte(lines))
	return !errors.Is(err, backend.ErrShort) && !errors.Is(err, fs.ErrPermission), err
}

// corrected returns the lines before an increment, or those of the log if one of these is not among them. So a damaged
// .dat does not replace a good one.
func (d *datWriter) corrected(ctx context.Context, before []byte, next history.Record) ([]byte, error) {
	if next.Kind == history.Full {
		return before, nil
	}
	logged, err := d.linesBefore(ctx, next)
	rest, found := before, true
	for line := range bytes.Lines(logged) {
		if _, rest, found = bytes.Cut(rest, line); !found { // repozo adds directories, and empty deltas
			return logged, err
		}
	}
	return before, err
}

// endsAt reports whether the last line of a .dat ends at a position. A full backup, at 0, needs no line before it.
func endsAt(dat []byte, position int64) bool {
	last := bytes.Fields(dat[bytes.LastIndexByte(bytes.TrimSpace(dat), '\n')+1:])
	return position == 0 || len(last) >= 4 && string(last[len(last)-2]) == strconv.FormatInt(position, 10)
}

// linesBefore returns the lines of a chain before a delta as the log has them, or nil if an entry is missing.
func (d *datWriter) linesBefore(ctx context.Context, delta history.Record) (lines []byte, err error) {
	last, err := repository.IncrementOf(delta)
	if err != nil {
		return nil, err
	}
	chain, _, err := repository.ChainTo(ctx, d.own, last)
	for _, inc := range chain {
		if !inc.Empty() && inc.End <= last.Start {
			lines = append(lines, datLine(inc.Entry.Data)...)
		}
	}
	return lines, err
}

// readDat returns the content of a .dat of the repository, none when it has none. It may replace that of the target,
// and has no hash, so a second read must confirm it. A backup may append meanwhile.
func (d *datWriter) readDat(ctx context.Context, name string) ([]byte, error) {
	first, err := d.readDatOnce(ctx, name)
	if err != nil {
		return nil, err
	}
	second, err := d.readDatOnce(ctx, name)
	if err == nil && !bytes.HasPrefix(second, first) {
		err = fault.New(fault.Busy, "%s changed while it was read", d.route.repo.Path(name)).
			Keeping("the .dat in the target is unchanged").Remedy("ship again")
	}
	return second, err
}

// usualDatLine is more than the average length of a line, in bytes, also with the paths that repozo writes.
const usualDatLine = 512

func (d *datWriter) readDatOnce(ctx context.Context, name string) ([]byte, error) {
	b, err := backend.ReadSmall(ctx, d.route.repo, name, repository.MaxDat)
	if errors.Is(err, fault.Corrupt) { // it is larger, which a long chain explains
		var lines repository.Dat
		if lines, err = repository.ReadDat(ctx, d.route.repo, repository.StampOf(name)); err == nil {
			b, err = backend.ReadSmall(ctx, d.route.repo, name, repository.MaxDat+int64(len(lines))*usualDatLine)
		}
	}
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	return b, err
}
