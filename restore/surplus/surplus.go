package surplus

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"iter"
	"log/slog"
	"time"

	"zodbrepl/filestorage"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/sys/crashpoint"
	"zodbrepl/internal/sys/durable"
	"zodbrepl/internal/text/plain"
	"zodbrepl/restore/diff"
)

// Surplus is the part of a Data.fs after the last transaction that it has in common with its master's history.
type Surplus struct {
	Data   string
	File   *filestorage.File // nil: Data is no Data.fs
	Blobs  string            // its blob directory; "": none
	Common repository.Boundary
	End    int64 // of the last commit
	Size   int64 // of the file
	Damage error // in the file, after End
	// MaybePacked: some of the transactions may have been common, and removed by a pack of the master.
	MaybePacked bool

	Lineage string
	Epoch   int // in which this node got the transactions
	Log     *slog.Logger
}

// Transactions yields those of a file from a position on, up to damage.
func Transactions(ctx context.Context, f *filestorage.File, from int64) iter.Seq2[filestorage.Transaction, error] {
	return func(yield func(filestorage.Transaction, error) bool) {
		for t, err := range f.Transactions(from) {
			if _, damaged := errors.AsType[*filestorage.CorruptError](err); damaged {
				return
			}
			if !yield(t, cmp.Or(err, ctx.Err())) {
				return
			}
		}
	}
}

// SaveEnd copies every byte after the common position to a file of its own, and returns its path.
func (s Surplus) SaveEnd(ctx context.Context, host string, now time.Time) (saved string, err error) {
	s.Log.Info("saving the bytes that only this node has", "data", s.Data, "bytes", s.Size-s.Common.Position)
	saved, err = diff.KeepDiverged(ctx, s.File, diff.Diverged{Lineage: s.Lineage, Epoch: s.Epoch, Boundary: s.Common,
		Data: s.Data, Host: host, Saved: now.UTC()}, s.Size)
	if err == nil {
		crashpoint.At(ctx, "saved")
	}
	return saved, err
}

// List writes the listing of a saved file. A summary other than "" precedes the transactions.
func (s Surplus) List(ctx context.Context, saved, summary string) error {
	path := saved + diff.ListingExt
	err := durable.Write(path, s.Data, func(w io.Writer) error {
		buf := bufio.NewWriter(w)
		return errors.Join(s.print(ctx, buf, saved, summary), buf.Flush())
	})
	if err != nil {
		return fault.Unwritable(path, err, "run rejoin again").Keeping("Data.fs is unchanged")
	}
	crashpoint.At(ctx, "listed")
	return nil
}

func (s Surplus) print(ctx context.Context, w io.Writer, saved, summary string) error {
	if s.File == nil {
		_, err := plain.Fprintf(w, "%s was not a Data.fs when this node was made a standby.\n", s.Data)
		return err
	}
	plain.Fprintf(w, "Transactions that only %s of lineage %s, epoch %d, had, after transaction %s, at position %d.\n",
		s.Data, s.Lineage, s.Epoch, s.Common.LastTID, s.Common.Position)
	if s.MaybePacked {
		fmt.Fprintln(w, "Some of them may have been common: the new master was packed, and a pack removes "+
			"transactions.")
	}
	plain.Fprintf(w, "Read them with: zodbrepl inspect --from %s %s\n\n", s.Common.LastTID+1, fault.Quote(saved))
	if summary != "" {
		fmt.Fprintln(w, summary)
	}

	for t, err := range Transactions(ctx, s.File, s.Common.Position) {
		if err != nil {
			return err
		}
		if t.IsEmpty() {
			continue
		}
		c, err := diff.ChangeOf(s.File, t, 0)
		if err == nil {
			err = c.Print(w)
		}
		if err != nil {
			return err
		}
	}

	switch {
	case s.Damage != nil:
		plain.Fprintf(w, "\nthe rest is damaged: %v\n", s.Damage)
	case s.Size > s.End:
		plain.Fprintf(w, "\n%d bytes in flight, at %d: a transaction that was never committed\n", s.Size-s.End, s.End)
	}
	return nil
}

// RemovalStep returns how a saved file ends. No command removes it: it may be the last copy of its transactions.
func RemovalStep(saved string) fault.Step {
	return fault.Stepf("read the list in %s; when nobody needs them any more: rm -rf %s{,%s,%s,.index}",
		fault.Quote(saved+diff.ListingExt), fault.Quote(saved), diff.ListingExt, diff.BlobsExt)
}
