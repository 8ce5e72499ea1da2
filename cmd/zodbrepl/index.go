package main

import (
	"context"
	"errors"
	"fmt"
	"io"

	"github.com/urfave/cli/v2"

	"zodbrepl/filestorage"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/plain"
)

func indexCommand() *command {
	return &command{
		name:  "index",
		usage: "write a new Data.fs.index",
		text: `Reads Data.fs up to its last commit and writes DATA.FS.index, so that a
server opens it without a scan. It holds the lock of Data.fs meanwhile, and
refuses if a server or watch holds it. The new index replaces the old one
when it is complete. Data.fs is only read.`,
		example:   "zodbrepl index -f /srv/zeo/Data.fs",
		codes:     []int{4, 75},
		usual:     "data json",
		is:        portable,
		unchanged: "Data.fs is unchanged",
		settings:  "data",
		options:   func() options { return &indexOptions{} },
		run:       each(runIndex),
	}
}

type indexOptions struct{ common }

func (o *indexOptions) flags() []cli.Flag {
	return []cli.Flag{o.dataFlag("the `DATA.FS` to read"), o.jsonFlag()}
}

func runIndex(ctx context.Context, o *indexOptions, out *console) error {
	path := o.data
	tell, done := out.progress("index")
	r, err := filestorage.Reindex(ctx, path, tell)
	done()
	var locked *filestorage.LockedError
	switch {
	case errors.As(err, &locked):
		return fault.New(fault.Busy,
			"%s is locked by %s: a server, or watch, is running on it and maintains the index", path, locked.Holder()).
			Keeping("Data.fs and its index are unchanged").
			Remedy("stop that process first; do not remove the lock file")
	case err != nil:
		return unreadable(path, fault.New(nil, "").Because(err).Keeping("Data.fs and its old index are unchanged"))
	}
	return out.report(r, func(w io.Writer) {
		plain.Fprintf(w, "%s.index: %s, up to position %d (transaction %s)\n", path, fault.Count(r.Objects, "object"),
			r.End, r.LastTID)
		printTail(w, r.End, r.InFlight, r.Tail, r.TailReason)
		if r.Magic == "FS21" {
			fmt.Fprintln(w, "note: Python 2 does not read this index, and scans Data.fs to make its own")
		}
	})
}
