package main

import (
	"context"
	"errors"
	"fmt"
	"io"

	"github.com/urfave/cli/v2"

	"zodbrepl/cmd/zodbrepl/internal/app"
	"zodbrepl/cmd/zodbrepl/internal/fscheck"
	"zodbrepl/cmd/zodbrepl/internal/render"
	"zodbrepl/cmd/zodbrepl/internal/ui"
	"zodbrepl/filestorage"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/text/plain"
)

func indexCommand() *app.Command {
	return &app.Command{
		Name:  "index",
		Usage: "write a new Data.fs.index",
		Text: `Reads Data.fs up to its last commit and writes DATA.FS.index, so that a
server opens it without a scan. It holds the lock of Data.fs meanwhile, and
refuses if a server or watch holds it. The new index replaces the old one
when it is complete. Data.fs is only read.`,
		Example:   "zodbrepl index -f /srv/zeo/Data.fs",
		Codes:     []int{4, 75},
		Usual:     "data json",
		Is:        app.Portable,
		Unchanged: "Data.fs is unchanged",
		Settings:  "data",
		Options:   func() app.Options { return &indexOptions{} },
		Run:       app.Each(runIndex),
	}
}

type indexOptions struct{ app.Common }

func (o *indexOptions) Flags() []cli.Flag {
	return []cli.Flag{o.DataFlag("the `DATA.FS` to read"), o.JSONFlag()}
}

func runIndex(ctx context.Context, o *indexOptions, out *ui.Console) error {
	path := o.Data
	tell, done := out.Progress("index")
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
		return fscheck.Explain(path,
			fault.New(nil, "").Because(err).Keeping("Data.fs and its old index are unchanged"))
	}
	return out.Report(r, func(w io.Writer) {
		plain.Fprintf(w, "%s.index: %s, up to position %d (transaction %s)\n", path, fault.Count(r.Objects, "object"),
			r.End, r.LastTID)
		render.PrintTail(w, r.End, r.InFlight, r.Tail, r.TailReason)
		if r.Magic == "FS21" {
			fmt.Fprintln(w, "note: Python 2 does not read this index, and scans Data.fs to make its own")
		}
	})
}
