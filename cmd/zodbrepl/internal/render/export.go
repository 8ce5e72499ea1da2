package render

import (
	"cmp"
	"fmt"
	"io"
	"net/url"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"zodbrepl/cmd/zodbrepl/internal/ui"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/text/plain"
	"zodbrepl/internal/text/units"
	"zodbrepl/restore/browse/export"
)

// ExportRequest is what a person has given to export.
type ExportRequest struct {
	IsNewest    bool // no moment
	IsFileGiven bool // --data
}

// PrintExport prints a result.
func PrintExport(w io.Writer, r export.Result, asked ExportRequest) {
	name, verb := cmp.Or(r.Path, "the object"), "exported"
	if r.DryRun {
		verb = "would export"
	}
	if asked.IsNewest {
		printFate(w, r)
	}
	plain.Fprintf(w, "%s %s (oid %#x, %s) as of transaction %s (%s)\n", verb, name, uint64(r.OID), r.Class, r.LastTID,
		ui.TimeText(r.LastTime))
	plain.Fprintf(w, "%s: %s, %s, %s, from %s\n", cmp.Or(r.Output, "the export"), units.Bytes(r.Size),
		fault.Count(r.Objects, "object"), fault.Count(r.Blobs, "blob"), cmp.Or(r.Data, r.Repository))
	if r.Data != "" && !asked.IsFileGiven {
		plain.Fprintf(w, "%d of %s and %d of %s verified with the backups: the live Data.fs has no checksums\n",
			r.VerifiedObjects, fault.Count(r.Objects, "object"), r.VerifiedBlobs, fault.Count(r.Blobs, "blob"))
	}
	if r.Data != "" && asked.IsFileGiven && r.VerifiedBlobs > 0 && r.Repository == "" {
		plain.Fprintf(w, "%d of %s verified with the backups\n", r.VerifiedBlobs, fault.Count(r.Blobs, "blob"))
	}
	if r.LackingBlobs > 0 {
		plain.Fprintf(w, "exported as empty files: %s\n", fault.Count(r.LackingBlobs, "blob"))
	}
	if r.Removal != nil && r.Removal.MovedTo != "" {
		plain.Fprintf(w, "note: if it is still at %s, move it back instead: an import would duplicate its UIDs\n",
			r.Removal.MovedTo)
		plain.Fprintf(w, "note: if it was deleted there, export it with its later changes: --path %s\n",
			fault.Quote(r.Removal.MovedTo))
		return
	}
	if r.Removal != nil && r.Removal.Container != "" {
		plain.Fprintf(w, "note: %s is gone too; to bring back all of it, export that path\n", r.Removal.Container)
	}
	if r.IsPython2 {
		fmt.Fprintln(w, "note: this is a database of Python 2, and only Python 2 is sure to import the export")
	}
	if !r.DryRun && r.Unimportable == 0 {
		printImport(w, r)
		if r.Removal == nil {
			printReplacing(w, r)
		}
	}
	if r.Cut != nil {
		printCut(w, r)
	}
}

// printReplacing is for an object that may still exist.
func printReplacing(w io.Writer, r export.Result) {
	fmt.Fprintln(w, "\nIf this object still exists in the site, make a backup and delete it before the import.")
	if r.IsZope {
		fmt.Fprintln(w, "Do not rename it instead: its UID would exist twice, and links to it would break.")
	}
}

func printCut(w io.Writer, r export.Result) {
	name := func(o export.Object) string {
		if o.IsPart {
			return fmt.Sprintf("the %s in %s", o.Class[strings.LastIndex(o.Class, ".")+1:], o.Path)
		}
		return o.Path
	}
	var lines []string
	for _, c := range r.Cut.References {
		lines = append(lines, fmt.Sprintf("%s of %s to %s", cmp.Or(c.Attribute, "an entry"), name(c.From), name(c.To)))
	}
	plain.Fprintf(w, "\nThe export leaves out %s. After the import:\n", fault.Count(r.Cut.Count, "reference"))
	ui.PrintSome(w, "  set", lines, r.Cut.Count)
	isBases := func(c export.CutReference) bool { return c.Attribute == "__bases__" }
	if r.IsZope && slices.ContainsFunc(r.Cut.References, isBases) {
		fmt.Fprintln(w, "For a subsite, Zope's import sets __bases__ by itself.")
	}
}

// printFate prints what has happened to an object for which no moment was given.
func printFate(w io.Writer, r export.Result) {
	change := func(what string, c export.Change) {
		plain.Fprintf(w, "%s by transaction %s (%s)\n", what, c.TID, ui.TimeText(c.Time))
		plain.Fprintf(w, "  user %q, description %.300q\n", c.User, c.Description)
	}
	switch removal := r.Removal; {
	case removal != nil && removal.MovedTo != "":
		change(r.Path+" was moved to "+removal.MovedTo, removal.Change)
	case removal != nil && removal.TID != 0:
		change(cmp.Or(r.Path, "the object")+" was removed", removal.Change)
	case r.LastChange != nil:
		change("a deleted object keeps its oid; the exported objects were last changed", *r.LastChange)
		plain.Fprintf(w, "  if that is the deletion, give --at before:%s\n", r.LastChange.TID)
	case removal != nil:
		plain.Fprintf(w, "%s was removed by a pack, a recovery, or a transaction that is not backed up\n", r.Path)
		fmt.Fprintln(w, "  changes between the recovery point below and the removal are missing")
	case r.EarlierRemoval != nil:
		change(r.Path+" exists, but an earlier object with that path was removed", *r.EarlierRemoval)
		plain.Fprintf(w, "  to export the earlier one, give --at before:%s\n", r.EarlierRemoval.TID)
	default:
		plain.Fprintf(w, "%s still exists after the last transaction in %s\n", r.Path, cmp.Or(r.Data, r.Repository))
		if r.Data == "" {
			fmt.Fprintln(w, "  if it was removed later, make a backup and export again, to get its last changes")
			fmt.Fprintln(w, "  if it has replaced an object before the last pack, give a time before that with --at")
		}
	}
}

func printImport(w io.Writer, r export.Result) {
	if !r.IsZope {
		fmt.Fprintln(w, "\nTo import it, run this with a connection to the database, store the result, and commit:")
		plain.Fprintf(w, "  connection.importFile(%q)\n", r.Output)
		return
	}
	container := "/CONTAINER"
	if last := cmp.Or(r.LaterPath, r.Path); path.IsAbs(last) { // else it begins at an oid
		container = (&url.URL{Path: path.Dir(last)}).EscapedPath()
	}
	name := strings.TrimSuffix(filepath.Base(r.Output), ".zexp") + ".zexp" // the form lists no other files
	fmt.Fprintln(w, "\nTo import it into the running site:")
	plain.Fprintf(w, "  1. Copy %s to %s in the home of the Zope instance, readable for its user.\n",
		fault.Quote(r.Output), fault.Quote("import/"+name))
	plain.Fprintf(w, "  2. As a Manager, open %s of that instance.\n", path.Join(container, "manage_importExportForm"))
	plain.Fprintf(w, "  3. Choose %s and \"Retain existing ownership information\", and click Import.\n",
		fault.Quote(name))
}
