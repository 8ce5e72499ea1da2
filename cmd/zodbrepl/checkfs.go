package main

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"path/filepath"

	"github.com/urfave/cli/v2"

	"zodbrepl/filestorage"
	"zodbrepl/incremental/finding"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/plain"
	"zodbrepl/internal/units"
)

func checkFSCommand() *command {
	return &command{
		name:  "check-fs",
		usage: "check the structure of a Data.fs",
		text: `Reads every header and applies the rules of ZODB's fstest and more: lengths,
positions, the order of the tids, and back pointers, which must lead to
records of the same object. It prints the first error with its offset and
tid, and a summary. It does not read the data of the records.

It takes no lock and only reads: a server may be writing. A transaction
in flight at the end is not an error. Other bytes at the end, for instance
after a crash of the host, are an error. A record with a wrong pointer to the
previous record causes only a warning, since packs leave such records. An
error is recorded beside Data.fs as a finding, which check reports.

A pack by ZODB can change the current data of an object if two undos were
made in one transaction and a later undo goes back to it. check-fs lists such
objects, and the earliest pack time that is safe. This is not an error.`,
		example: "zodbrepl check-fs -f /srv/zeo/Data.fs",
		codes:   []int{4},
		usual:   "data json",
		options: func() options { return &checkFSOptions{} },
		run:     each(runCheckFS),
	}
}

type checkFSOptions struct{ common }

func (o *checkFSOptions) flags() []cli.Flag {
	return []cli.Flag{o.dataFlag("the `DATA.FS` to check"), o.jsonFlag()}
}

func runCheckFS(ctx context.Context, o *checkFSOptions, out *console) error {
	f, closer, err := filestorage.Open(o.data)
	if err != nil {
		return unreadable(err)
	}
	defer closer.Close()
	data, err := filepath.EvalSymlinks(o.data)
	if err != nil {
		return unreadable(err)
	}
	record := finding.Open(ctx, data, nil)
	tell, done := out.progress("check-fs")
	h, err := f.CheckFile(ctx, tell)
	done()
	if ctx.Err() != nil {
		return err
	}
	if repository.StampOf(filepath.Base(data)) == "" { // verify answers for an increment
		record.SettleCheck(ctx, out.logger(), data, h, unreadable(err))
	}
	return unreadable(cmp.Or(err, out.report(h, func(w io.Writer) { printHealth(w, h) })))
}

// shownChanges is the number of objects that a pack changes which are printed.
const shownChanges = 20

func revisionText(tid filestorage.TID) string {
	if tid == 0 {
		return "none (deleted)"
	}
	return tid.String()
}

func printHealth(w io.Writer, h filestorage.FileReport) {
	good := "good"
	if !h.OK {
		good = "BAD"
	}
	plain.Fprintf(w, "%s: %s, magic %s, %s; checked up to position %d\n", h.File, good, h.Magic, units.Bytes(h.Size),
		h.End)
	plain.Fprintf(w, "%s (%d packed), %s (%s, %s), %s\n", fault.Count(h.Transactions, "transaction"), h.Packed,
		fault.Count(h.Records, "record"), fault.Count(h.BackPointers, "back pointer"),
		fault.Count(h.Deletions, "deletion"), fault.Count(h.Objects, "object"))
	if h.Transactions > 0 {
		plain.Fprintf(w, "from %s (%s)\nto   %s (%s)\n", h.FirstTID, timeText(h.FirstTID.Time()), h.LastTID,
			timeText(h.LastTID.Time()))
	}
	printTail(w, h.End, h.InFlight, h.Tail, h.TailReason)
	if h.Magic == "FS21" {
		fmt.Fprintln(w, "warning: written by Python 2; ZODB 6 and later do not open it")
	}
	if h.Reversed > 0 {
		plain.Fprintf(w, "fault: %s with a tid that is not greater than the one before; such a file "+
			"cannot be packed\n", fault.Count(h.Reversed, "transaction"))
	}
	if h.PrevMismatches > 0 {
		plain.Fprintf(w, "warning: %s whose previous record is not the object's latest; packs leave "+
			"such records, and undo may fail on them\n", fault.Count(h.PrevMismatches, "record"))
	}
	for i, p := range h.PackChanges {
		if i == shownChanges {
			plain.Fprintf(w, "note: the same for %d more objects, see --json\n", len(h.PackChanges)-i)
			break
		}
		plain.Fprintf(w, "note: a pack to a time before %s changes oid %s (transaction %s): it has the data of "+
			"transaction %s, and would have that of %s; pack to a later time\n", tidTimeText(p.Before), p.OID, p.TID,
			revisionText(p.DataTID), revisionText(p.Packed))
	}
}
