package main

import (
	"fmt"
	"io"

	"zodbrepl/cmd/zodbrepl/internal/ui"
	"zodbrepl/filestorage"
	"zodbrepl/incremental/catalog"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/text/plain"
	"zodbrepl/internal/text/units"
	"zodbrepl/restore"
)

func printRecovery(w io.Writer, r restore.RecoverResult) {
	verb := "recovered"
	switch {
	case r.Skipped == restore.SkippedExists:
		plain.Fprintf(w, "nothing to recover: %s exists\n", r.Output)
		return
	case r.Skipped == restore.SkippedNew:
		plain.Fprintf(w, "nothing to recover: the repository %s is new and empty\n", r.Repository)
		return
	case r.DryRun:
		verb = "would recover"
	case r.Output == "" && r.BlobDirectory != "":
		verb = "restored the blobs of"
	}
	moment := r.At.String()
	switch {
	case r.At.TID == 0:
	case r.LastTID != 0 && !r.IsLastRead: // a time stands for a tid that no transaction may have
		moment = catalog.MomentAt(r.LastTID).String()
	default:
		moment = "all transactions up to " + fault.Time(r.At.Time)
	}
	plain.Fprintf(w, "%s %s from chain %s, %s\n", verb, moment, r.Chain, fault.Count(len(r.Increments), "increment"))
	if r.LastTID != 0 && (r.At.TID == 0 || r.IsLastRead) {
		plain.Fprintf(w, "last transaction: %s (%s)\n", r.LastTID, ui.TimeText(r.LastTime))
	}
	if r.Newest && r.At.TID != 0 {
		fmt.Fprintln(w, "this is the newest recovery point: nothing later is backed up")
	}
	transactions := fault.Count(r.Transactions, "transaction")
	switch {
	case r.DryRun:
		plain.Fprintf(w, "at most %s, %s\n", units.Bytes(r.Size), transactions)
	case r.Appended > 0:
		plain.Fprintf(w, "%d bytes, %s; %s were appended to an earlier recovery\n", r.Size, transactions,
			units.Bytes(r.Appended))
	default:
		plain.Fprintf(w, "%d bytes, %s\n", r.Size, transactions)
	}
	if !r.DryRun && isOfPython2(r.Output) {
		plain.Fprintf(w, "note: the file begins with FS21, which ZODB 6 refuses; if the database had been converted "+
			"to Python 3 by then: printf FS30 | dd of=%s conv=notrunc\n", fault.Quote(r.Output))
	}
	if r.BlobBytes > 0 {
		plain.Fprintf(w, "%s, %s\n", fault.Count(r.Blobs, "blob"), units.Bytes(r.BlobBytes))
	}
	if r.UnreadBlobs > 0 {
		plain.Fprintf(w, "%s already had %s that no backup can verify\n", r.BlobDirectory,
			fault.Count(r.UnreadBlobs, "blob"))
	}
	if r.LackingBlobs > 0 {
		plain.Fprintf(w, "missing from the repository: %s\n", fault.Count(r.LackingBlobs, "blob"))
	}
	printReplacedBlobs(w, r)
}

func printReplacedBlobs(w io.Writer, r restore.RecoverResult) {
	if r.ReplacedBlobs > 0 {
		plain.Fprintf(w, "moved to %s.replaced: %s that Data.fs no longer refers to\n", r.BlobDirectory,
			fault.Count(r.ReplacedBlobs, "blob"))
	}
}

// isOfPython2 reports whether a Data.fs has that magic. Earlier releases continued such a chain after a conversion.
func isOfPython2(path string) bool {
	f, closer, err := filestorage.Open(path)
	if err != nil {
		return false
	}
	defer closer.Close()
	magic, _ := f.Magic()
	return magic == "FS21"
}
