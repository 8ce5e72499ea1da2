package main

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"zodbrepl/cmd/zodbrepl/internal/app"
	"zodbrepl/cmd/zodbrepl/internal/render"
	"zodbrepl/cmd/zodbrepl/internal/ui"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/text/plain"
	"zodbrepl/internal/text/units"
	"zodbrepl/restore/browse"
	"zodbrepl/restore/browse/diskusage"
	"zodbrepl/restore/browse/graph"
)

func duCommand() *app.Command {
	return lookCommand(&app.Command{
		Name:  "du",
		Usage: "show what takes the space, and what a pack would free",
		Text: `Lists the largest folders and items, classes or users, with their blobs. It
separates current data from what a pack would free: old revisions, and the
garbage that deleted objects have become. It reads the whole database.
Without PATH it also shows what else fills the disk: blobs that no record
names, and the files that the last pack has kept.

--since counts only what was written after a moment, and so shows what grew.`,
		Example: "zodbrepl du /Plone --since '1 week ago' -f /srv/zeo/Data.fs",
		Usual:   "repository data by since top",
		Options: func() app.Options { return &duOptions{} },
		Run:     app.Each(runDu),
	})
}

type duOptions struct {
	objectOptions
	by  string
	top int
}

const maxTop = 10_000

func (o *duOptions) Flags() []cli.Flag {
	return o.objectFlags(
		app.ChoiceFlag(&o.by, "by", []string{diskusage.ByPath, diskusage.ByClass, diskusage.ByUser},
			"the `GROUP` of a row: path, class or user; by default path"),
		o.sinceFlag("count only what was written"), app.IntFlag(&o.top, "top", 20, "list the `N` largest groups"))
}

func runDu(ctx context.Context, o *duOptions, out *ui.Console) error {
	if o.top < 1 || o.top > maxTop {
		return fault.New(fault.Usage, "du: --top %d: give 1 to %d", o.top, maxTop)
	}
	var u diskusage.Result
	err := o.look(ctx, o.NewProgress(out), false, func(r browse.Request) (err error) {
		u, err = diskusage.Measure(ctx, r, cmp.Or(o.by, diskusage.ByPath), o.top)
		return err
	})
	if err != nil {
		return err
	}
	return render.ReportAnswer(out, u, &u.Answer, func(w io.Writer, t *ui.Table) { printUsage(w, t, u) })
}

func printUsage(w io.Writer, t *ui.Table, u diskusage.Result) {
	if u.Since != 0 {
		plain.Fprintf(w, "written since %s:\n", ui.LocalTime(u.Since.Time().Add(time.Microsecond)))
	}
	users := render.NewUsers(u.Logins)
	t.IsRight, t.KeepsLast = []int{0, 1, 2, 3}, true
	t.Add("SIZE", "# CURRENT", "= OLD", ". GARBAGE", "", strings.ToUpper(u.By))
	row := func(s diskusage.Space, name string) {
		t.Add(units.Bytes(s.Size), units.Bytes(s.Current), units.Bytes(s.Old), units.Bytes(s.Garbage),
			spaceBar(s, u.Total.Size), name)
	}
	row(u.Total, "(total)")
	for _, g := range u.Groups {
		row(g, graph.Typable(users.Text(g.Name)))
	}
	if t.Flush(); u.GroupCount > len(u.Groups) {
		plain.Fprintf(w, "and %d more; --top lists more\n", u.GroupCount-len(u.Groups))
	}
	plain.Fprintf(w, "\n%s in Data.fs, %s in blobs", units.Bytes(u.Total.Size-u.Total.Blobs),
		units.Bytes(u.Total.Blobs))
	if u.Freed != nil {
		plain.Fprintf(w, "; a pack that keeps no history would free %s", units.Bytes(*u.Freed))
	}
	fmt.Fprintln(w)
	for _, l := range u.Leftovers {
		plain.Fprintf(w, "besides that, %s in %s: %s\n", units.Bytes(l.Size), l.Path, leftoverText(l))
	}
}

func leftoverText(l diskusage.Leftover) string {
	switch l.Kind {
	case diskusage.UnnamedBlobs:
		return fault.Count(l.Files, "file") + " that no record names"
	case diskusage.OldBlobs:
		return fault.Count(l.Files, "file") + " that the last pack has removed"
	}
	return "the database before the last pack"
}

// spaceBar draws a space as its share of a total.
func spaceBar(s diskusage.Space, total int64) (bar string) {
	const width = 12
	for i, upTo := range []int64{s.Current, s.Current + s.Old, s.Size} {
		bar += strings.Repeat("#=."[i:i+1], int((upTo*width+total/2)/max(total, 1))-len(bar))
	}
	return bar
}
