package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"text/tabwriter"
	"time"

	"github.com/urfave/cli/v2"

	"zodbrepl/cmd/zodbrepl/internal/app"
	"zodbrepl/cmd/zodbrepl/internal/render"
	"zodbrepl/cmd/zodbrepl/internal/ui"
	"zodbrepl/filestorage"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/catalog"
	"zodbrepl/incremental/catalog/branch"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/text/plain"
)

func logCommand() *app.Command {
	return &app.Command{
		Name:  "log",
		Usage: "show the history of a repository, with its promotions",
		Text: `Every backup, promotion and handover is an entry in the log of the
repository. The name of an entry is its epoch and its number. A promotion
begins the next epoch, and records the last entry that the promoted host had.
Later entries of the old epoch are stale: they are not part of the history.
They stay in the repository.

The full backup of a rollback shows the --at that reads the undone work. It
also shows the last transaction that was kept, if the backup is small or the
configured Data.fs has not been packed since.

Without --entries, consecutive deltas share one line. Entries before a full
backup may be missing: prune removed them, or they were never shipped there.`,
		Example:  "zodbrepl log -r /var/backups/zodb",
		Codes:    []int{4, 5},
		Usual:    "repository entries json storage",
		Is:       app.Portable,
		Settings: "repository" + app.PlaceSettings,
		Options:  func() app.Options { return &logOptions{} },
		Run:      app.Each(runLog),
	}
}

type logOptions struct {
	app.Common
	entries bool
}

func (o *logOptions) Flags() []cli.Flag {
	return o.WithPlace(o.RepositoryFlag(), app.BoolFlag(&o.entries, "entries", "print a line for each delta, too"),
		o.JSONFlag())
}

// loggedEntry is an entry of the log for people and programs.
type loggedEntry struct {
	Entry   history.Ref  `json:"entry"`
	Kind    history.Kind `json:"kind"`
	Host    string       `json:"host"`
	Data    string       `json:"data"`
	Created time.Time    `json:"created_at"`
	Adopted bool         `json:"adopted,omitempty"`
	Stale   bool         `json:"is_stale,omitempty"`
	// Migrated: the entry stands for files of the first release.
	Migrated bool `json:"migrated,omitempty"`
	// Fork is, of a promotion, the last entry that the promoted host had.
	Fork history.Ref `json:"fork,omitzero"`
	// Successor is the host to which an offer was made.
	Successor    string          `json:"successor_host,omitempty"`
	File         string          `json:"file,omitempty"` // of an increment
	Transactions int64           `json:"transaction_count,omitempty"`
	LastTID      filestorage.TID `json:"last_tid,omitempty"`
	// Rollback is the one that this full backup has recorded.
	Rollback *branch.Rollback `json:"rollback,omitempty"`
}

// logDocument is the result of log in JSON.
type logDocument struct {
	Repository string        `json:"repository"`
	Lineage    string        `json:"lineage,omitempty"`
	Entries    []loggedEntry `json:"entries"`

	damaged error // of the first entries that are damaged; these are not among Entries
}

func runLog(ctx context.Context, o *logOptions, out *ui.Console) error {
	place, err := o.Open(o.Repository, out.Logger())
	if err != nil {
		return err
	}
	defer place.Close()
	doc, err := readHistory(ctx, place, o.DB.Configured.Data)
	if err != nil {
		return err
	}
	err = out.Report(doc, func(w io.Writer) { printHistory(w, doc, o.entries) })
	var last history.Name
	if n := len(doc.Entries); n > 0 {
		last = doc.Entries[n-1].Entry.Name
	}
	return cmp.Or(err, doc.damaged, repository.RefuseLaterJournals(ctx, place, last))
}

// maxDamaged is the number of damaged entries that are reported.
const maxDamaged = 100

// readHistory reads every entry of the log. The error is not nil when one cannot be read for another reason than its
// damage. data is the path of the site's Data.fs, or "".
func readHistory(ctx context.Context, src backend.Source, data string) (logDocument, error) {
	doc := logDocument{Repository: src.String()}
	log := repository.ReadLog(src)
	listing, err := log.Listing(ctx)
	if err != nil {
		return doc, err
	}
	var damaged []error
	for read := range log.Entries(ctx, listing.Entries) {
		r, err := read.Record, read.Err
		switch {
		case err == nil:
			doc.Lineage = r.Lineage
			e := logged(r)
			if e.Rollback, err = rollbackOf(ctx, src, r, data); err != nil {
				return doc, err
			}
			doc.Entries = append(doc.Entries, e)
		case errors.Is(err, fault.Corrupt), errors.Is(err, fault.Diverged):
			if len(damaged) < maxDamaged {
				damaged = append(damaged, err)
			}
		case !errors.Is(err, fs.ErrNotExist): // retention may have removed it since the listing
			return doc, err
		}
	}
	if doc.damaged = errors.Join(damaged...); len(doc.Entries) == 0 {
		return doc, nil
	}
	timeline, err := log.Timeline(ctx, doc.Entries[len(doc.Entries)-1].Entry)
	switch {
	case err != nil && doc.damaged != nil: // an entry that begins an epoch is damaged: it is not known what is stale
		return doc, nil
	case err != nil:
		return doc, err
	}
	for i, e := range doc.Entries {
		doc.Entries[i].Stale = !timeline.Has(e.Entry.Name) && !e.Kind.Closes()
		if doc.Entries[i].Fork, err = log.Locate(ctx, e.Fork); err != nil {
			return doc, err
		}
	}
	return doc, nil
}

// rollbackOf returns the rollback that an entry records, or nil.
func rollbackOf(ctx context.Context, src backend.Source, e history.Record, data string) (*branch.Rollback, error) {
	if e.Kind != history.Full || e.Data.LastRollback() != e.Name {
		return nil, nil
	}

	r, err := branch.ReadRollback(ctx, src, e)
	if err != nil && !errors.Is(err, fault.Corrupt) && !errors.Is(err, fault.Diverged) { // the log reports those
		return nil, err
	}
	_ = r.FindTo(ctx, data, catalog.QuickRead) // the log needs neither the key nor the file of a backup
	return &r, nil
}

func logged(r history.Record) loggedEntry {
	e := loggedEntry{Entry: r.Ref(), Kind: r.Kind, Host: r.Host, Data: r.Entry.Path, Created: r.Created,
		Adopted: r.Adopted, Migrated: r.IsMigrated()}
	switch {
	case r.Data != nil:
		e.File, e.Transactions, e.LastTID = r.Data.File, r.Data.Transactions, r.Data.LastTID
	case r.Offer != nil:
		e.Successor = r.Offer.SuccessorHost
	case r.Kind == history.Promoted:
		e.Fork = *r.Previous
	}
	return e
}

func printHistory(w io.Writer, doc logDocument, all bool) {
	if len(doc.Entries) == 0 {
		fmt.Fprintln(w, "no entry: zodbrepl backup has not written here")
		return
	}
	plain.Fprintf(w, "lineage %s\n", doc.Lineage)
	t := tabwriter.NewWriter(w, 0, 8, 2, ' ', 0)
	fmt.Fprintln(t, "ENTRY\tTIME\tHOST\tEVENT")
	stale := false
	for i := 0; i < len(doc.Entries); i++ {
		first := doc.Entries[i]
		isSparse := first.Migrated && first.Kind == history.Full // its number does not tell what is missing
		if i > 0 && first.Entry.Number > 0 && first.Entry.Name != doc.Entries[i-1].Entry.Next() && !isSparse {
			fmt.Fprintln(t, "...\t\t\tentries that are not in this repository")
		}
		deltas, transactions := 1, first.Transactions
		for ; !all && i+1 < len(doc.Entries) && first.joins(doc.Entries[i], doc.Entries[i+1]); i++ {
			deltas++
			transactions += doc.Entries[i+1].Transactions
		}
		e := doc.Entries[i]
		text := e.text()
		if deltas > 1 {
			text = fmt.Sprintf("%d deltas from %s on, %s", deltas, first.Entry.Name,
				fault.Count(transactions, "transaction"))
		}
		if e.Adopted {
			text += " (adopted by " + e.Data + ")"
		}
		if e.Stale {
			text += " (stale)"
			stale = true
		}
		at := ui.TimeText(e.Created)
		if e.Migrated && e.Kind == history.Begin {
			at = history.Unrecorded
		}
		plain.Fprintf(t, "%s\t%s\t%s\t%s\n", e.Entry.Name, at, e.Host, text)
		if e.Rollback != nil {
			plain.Fprintf(t, "\t\t\t%s\n", render.RollbackText(*e.Rollback))
		}
	}
	t.Flush()
	if stale {
		fmt.Fprintln(w,
			"stale: the host that was promoted next did not have these entries; they are not part of the history")
	}
}

// joins reports whether next is shown on the same line as the delta e, when last is the last one on that line.
func (e loggedEntry) joins(last, next loggedEntry) bool {
	return e.Kind == history.Delta && next.Kind == history.Delta && next.Entry.Name == last.Entry.Next() &&
		next.Stale == e.Stale && !e.Adopted && !next.Adopted
}

// text returns the event that the entry records.
func (e loggedEntry) text() string {
	switch e.Kind {
	case history.Full, history.Delta:
		return fmt.Sprintf("%s, %s: %s", e.Kind, fault.Count(e.Transactions, "transaction"), e.File)
	case history.Offered:
		return "offer to hand over to " + e.Successor
	case history.Withdrawn:
		return "offer withdrawn"
	case history.Taken:
		return "offer taken"
	case history.Closed:
		return "epoch closed by a promotion"
	case history.Promoted:
		return fmt.Sprintf("promoted, after %s", e.Fork.Name)
	}
	return string(e.Kind)
}
