package main

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"strings"

	"zodbrepl/cmd/zodbrepl/internal/render"
	"zodbrepl/cmd/zodbrepl/internal/ui"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/text/plain"
	"zodbrepl/restore/browse"
	"zodbrepl/restore/browse/classes"
	"zodbrepl/restore/browse/graph"
)

// findClassText is the paragraph of the help of find about --class.
const findClassText = `

--class NAME takes the place of TEXT, and lists the records that name a
class: as their own, as a marker interface, in a value or in a reference.
NAME is a dotted name, its beginning, or the line of a log or a traceback
that has it. A count by class comes first. Each row has the item and its
attribute, and says whether the use is content, a component registration, a
stored version, or garbage that a pack removes. At most 500 records of each
use are listed; all are counted. Old revisions and earlier chains are not
read.`

// findClass is find with --class.
func findClass(ctx context.Context, o *findOptions, out *ui.Console) error {
	name, err := classes.ParseName(o.class)
	if err != nil {
		return fault.New(fault.Usage, "find: --class").Because(err)
	}
	if len(o.Arguments) > 1 {
		return fault.New(fault.Usage, "find: --class takes no TEXT, only a PATH").
			Remedy("a name with spaces needs quotes")
	}

	var uses classes.Uses
	err = o.look(ctx, o.NewProgress(out), false, func(r browse.Request) (err error) {
		uses, err = classes.Find(ctx, r, name)
		return err
	})
	if err != nil {
		return err
	}
	if uses.Total.Records == 0 && strings.HasSuffix(name.Text, "Error") {
		uses.Warn("%s looks like the name of an exception; give the line of the log that names the missing class "+
			"or module", name.Text)
	}
	if oid := classes.FailedOID(o.class); oid != "" && strings.Contains(o.class, name.Text+" "+oid) {
		uses.Warn("the line has the class of the object that ZODB could not load; show --oid %s shows that object, "+
			"and the last line of the traceback has the cause", oid)
	}
	return render.ReportAnswer(out, uses, &uses.Answer, func(w io.Writer, t *ui.Table) { printClassUses(w, t, uses) })
}

func printClassUses(w io.Writer, t *ui.Table, uses classes.Uses) {
	plain.Fprintf(w, "%s\n", classSummary(uses))
	if uses.Outside > 0 {
		plain.Fprintf(w, "outside %s: %s\n", uses.Answer.Name(), fault.Count(uses.Outside, "record"))
	}
	if len(uses.Similar) > 0 {
		fmt.Fprintln(w, "\nthe database has classes with a similar name, such as:")
	}
	for _, class := range uses.Similar {
		plain.Fprintf(w, "  %s\n", class)
	}
	if uses.Total.Records == 0 {
		return
	}

	t.KeepsLast = true
	fmt.Fprintln(w)
	printClassCounts(t, uses.Result)
	fmt.Fprintln(w)
	printClassRows(t, uses.Rows)

	if uses.Unlisted > 0 {
		plain.Fprintf(w, "and %s; a longer name or a PATH lists others\n", fault.Count(uses.Unlisted, "more record"))
	}
	if uses.Total.Garbage > 0 {
		fmt.Fprintln(w, "note: a pack removes garbage once its deletion is older than the days that the pack keeps")
	}
	if uses.Total.Unknown > 0 {
		fmt.Fprintln(w, "note: an unknown use is garbage, unless an object that cannot be read refers to it")
	}
}

// classSummary returns the total, and how the name was read.
func classSummary(uses classes.Uses) string {
	which := "a class whose name begins with " + uses.Text
	if uses.IsWhole {
		which = "the class or module " + uses.Text
	} else if len(uses.Classes) > 0 && !strings.HasPrefix(uses.Classes[0].Class, uses.Text) {
		which = "a class named " + uses.Text
	}

	records := fault.Count(uses.Total.Records, "record")
	if uses.IsPartial {
		return fmt.Sprintf("incomplete: at least %s with %s", records, which)
	}
	return fmt.Sprintf("%s with %s", records, which)
}

func printClassCounts(t *ui.Table, r classes.Result) {
	add := func(unknown any, class string, numbers ...any) {
		if r.Total.Unknown > 0 {
			numbers = append(numbers, unknown)
		}
		t.Add(append(numbers, class)...)
	}

	t.IsRight = []int{0, 1, 2, 3, 4, 5}
	add("UNKNOWN", "CLASS", "RECORDS", "CONTENT", "REGISTRATION", "VERSION", "GARBAGE")
	for _, c := range append([]classes.Count{r.Total}, r.Classes...) {
		add(c.Unknown, cmp.Or(c.Class, "(total)"), c.Records, c.Content, c.Registrations, c.Versions, c.Garbage)
	}
	t.Flush()
}

func printClassRows(t *ui.Table, rows []classes.Row) {
	t.IsRight = nil
	t.Add("OID", "USE", "NAMED AS", "PATH", "CLASS", "ATTRIBUTE")
	for _, r := range rows {
		t.Add(fmt.Sprintf("%#x", uint64(r.OID)), r.Use, r.NamedAs, cmp.Or(graph.Typable(r.Path), "-"), r.Class,
			attributeText(r))
	}
	t.Flush()
}

// attributeText returns the attribute of a row, and what else the row says.
func attributeText(r classes.Row) string {
	var notes []string
	if r.More > 0 {
		notes = append(notes, fmt.Sprintf("and %d more in this record", r.More))
	}
	if item := r.VersionOf; item != nil {
		notes = append(notes, fmt.Sprintf("a version of %q, UID %s", item.ID, item.UID))
	}
	if item := r.Deleted; item != nil && r.Use == classes.Content {
		notes = append(notes, fmt.Sprintf("this keeps the deleted item %q", item.ID))
	} else if item != nil {
		notes = append(notes, fmt.Sprintf("the deleted item %q", item.ID))
	}

	text := cmp.Or(r.Attribute, "-")
	if notes != nil {
		text += " (" + strings.Join(notes, "; ") + ")"
	}
	return text
}
