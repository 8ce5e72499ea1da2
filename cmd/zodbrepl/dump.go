package main

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"strings"

	"github.com/urfave/cli/v2"

	"zodbrepl/cmd/zodbrepl/internal/app"
	"zodbrepl/cmd/zodbrepl/internal/render"
	"zodbrepl/cmd/zodbrepl/internal/ui"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/text/plain"
	"zodbrepl/internal/text/units"
	"zodbrepl/restore/browse"
	"zodbrepl/restore/browse/dump"
	"zodbrepl/restore/browse/graph"
	"zodbrepl/restore/browse/timeline"
)

func dumpCommand() *app.Command {
	return withBlobStore(lookCommand(&app.Command{
		Name:  "dump",
		Usage: "write a file, an image or the text of a page as itself",
		Text: `Writes the file, the image or the text of an item, byte for byte. A folder
becomes a directory of such files. dump knows Plone's and Zope's types; for
any other it lists the fields, of which --field selects one. To put a deleted
item back into Plone, run the command that ls --deleted prints.

The extension of -o selects among the files of an item: page.html is its
text, also of a page with blocks or with items in it. A note names the rest.

It verifies the content with the hashes of the backups, and says so if they
have none. It never replaces a file. Without --at it searches the chains and
the targets for the last state of an item that was deleted.`,
		Example:   "zodbrepl dump /Plone/docs/contract.pdf -o old.pdf -r /var/backups/zodb",
		Usual:     "repository data at output",
		Unchanged: "no existing file was changed",
		Options:   func() app.Options { return &dumpOptions{} },
		Run:       app.Each(runDump),
	}))
}

type dumpOptions struct {
	objectOptions
	dump.Options
}

func (o *dumpOptions) Flags() []cli.Flag {
	return o.objectFlags(
		app.TextFlag(&o.Output, "output o", "",
			"the `NAME` of the new file or directory, a directory to put it into, or - for standard output"),
		app.TextFlag(&o.Field, "field", "", "write the field `NAME` of the item, or else of each item in the folder"))
}

func runDump(ctx context.Context, o *dumpOptions, out *ui.Console) (err error) {
	switch {
	case o.path+o.oid+cmp.Or(o.Arguments...) == "":
		return fault.New(fault.Usage, "dump: PATH or --oid is required").
			Remedy("name the item, for example /Plone/docs/contract.pdf; zodbrepl ls lists the names")
	case o.Output == "" || o.Output == "-" && out.JSON:
		return fault.New(fault.Usage, "dump: --output must name a file or a directory").
			Remedy("give -o NAME, or -o . for the name that the item has")
	case strings.HasSuffix(o.Output, "/") && !app.IsDirectory(o.Output):
		return fault.New(fault.Usage, "dump: the directory %s does not exist", o.Output).
			Remedy("create it, or give a new name without the slash")
	case o.Output != "-":
		if o.Output, err = app.CleanPath(o.Output); err != nil {
			return fault.New(fault.Usage, "dump: --output").Because(err)
		}
	case ui.IsTerminal(out.Stdout):
		o.Output, o.Stdout = "", out.ResultWriter()
	default:
		o.Output, o.Stdout = "", out.Stdout
	}
	var res dump.Result
	o.HasOneAttempt = true // it could not take its output back
	err = o.look(ctx, o.NewProgress(out), true, func(r browse.Request) (err error) {
		res, err = dump.Write(ctx, r, o.Options)
		return err
	})
	if err != nil {
		return err
	} else if o.Output == "" {
		out = &ui.Console{Stdout: out.Stderr}
	}
	return render.ReportAnswer(out, res, &res.Answer, func(w io.Writer, _ *ui.Table) {
		printDump(w, res, o.IsDataTyped && o.IsRepositoryTyped)
	})
}

// printDump prints a result. isKept: both -f and -r were given.
func printDump(w io.Writer, r dump.Result, isKept bool) {
	what := "a directory with " + fault.Count(r.Files, "file")
	if r.Field != "" {
		what = strings.TrimSuffix("the field "+r.Field+", "+r.MediaType, ", ")
	}
	plain.Fprintf(w, "wrote %s: %s, %s\n", cmp.Or(r.Output, "to standard output"), what, units.Bytes(r.Size))
	switch {
	case timeline.IsSavedEnd(r.Data):
		fmt.Fprintln(w, "only the saved transactions were compared with a hash")
	case isKept:
		plain.Fprintf(w, "%s verified with the hashes of the backups; names and texts are not: a Data.fs has no "+
			"checksums\n", fault.Count(r.Verified, "blob"))
	case timeline.SavedAt(r.Data) != nil:
		fmt.Fprintln(w, "the content is not verified: a saved Data.fs has no checksums")
	case r.Data != "" && r.Verified > 0:
		plain.Fprintf(w, "%s verified with the hashes of the backups\n", fault.Count(r.Verified, "blob"))
		fallthrough
	case r.Data != "":
		fmt.Fprintln(w, "names and texts are not verified: the live Data.fs has no checksums; -r reads the backups")
	case r.Verified < r.Files:
		plain.Fprintf(w, "%s not verified: the backups have no reliable hash\n",
			fault.Count(r.Files-r.Verified, "file"))
	default:
		plain.Fprintf(w, "%s verified with the hashes of the backups\n", fault.Count(r.Files, "file"))
	}
	if r.SkippedCount > 0 {
		plain.Fprintf(w, "left out %s in which dump found no file or rich text; to get another field, name it "+
			"with --field:\n", fault.Count(r.SkippedCount, "item"))
	}
	for i, path := range r.Skipped {
		if i == 10 {
			fmt.Fprintln(w, "  ...")
			break
		}
		plain.Fprintf(w, "  %s\n", graph.Typable(path))
	}
}
