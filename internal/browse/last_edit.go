package browse

import (
	"cmp"
	"context"
	"slices"
	"time"

	"zodbrepl/filestorage"
	"zodbrepl/internal/browse/content"
	"zodbrepl/internal/browse/graph"
)

// maxVisits is how many revisions are passed over that were no edit. The first lock and the first scale write one.
const maxVisits = 20

// commitDelay is how long after an item's modification date its transaction is expected at most.
const commitDelay = 5 * time.Second

// lastEdit returns the last change of an item but for locks, image scales and comments. read reads it in another view.
func (a *Answer) lastEdit(ctx context.Context, v graph.View, name string, c *content.Item,
	read func(graph.View) (*content.Item, error)) Change {
	for visits := 0; ; visits++ {
		edited, shared := c.LastRecords()
		newest := slices.MaxFunc(append(shared, edited), byPosition)
		t, err := v.File().TransactionAt(int64(newest.TxnPos))
		if a.problem("", err); err != nil {
			return Change{}
		}
		if newest.TxnPos == edited.TxnPos || visits == maxVisits || ctx.Err() != nil {
			return a.change(t)
		}

		before, isKept := v.Before(t)
		if !isKept {
			return a.lastPackedEdit(v, name, c, t)
		}
		earlier, err := read(before)
		if err != nil || differences(earlier.DigestsWithoutVisits(), c.DigestsWithoutVisits()) != nil {
			return a.change(t)
		}
		c = earlier
	}
}

func byPosition(a, b filestorage.Record) int { return cmp.Compare(a.Pos, b.Pos) }

// lastPackedEdit is lastEdit if a pack has removed the state before the last transaction. Only the item's modification
// date shows then which of its records an edit has written.
func (a *Answer) lastPackedEdit(v graph.View, name string, c *content.Item, last filestorage.Transaction) Change {
	modified, ok := c.Modified()
	if !ok {
		return a.change(last)
	}

	edited, shared := c.LastRecords()
	if edited.Pos == 0 || edited.TID.Time().Before(modified) { // the last edit has written none of its parts
		edited = c.Record()
		isOfFirstVisit := edited.TxnPos == shared[len(shared)-1].TxnPos // that adds an annotation
		if isOfFirstVisit || edited.TID.Time().Sub(modified) > commitDelay {
			a.warn("%s", packedEditNote(name))
			return Change{TID: last.TID, Time: modified.UTC()}
		}
	}

	t, err := v.File().TransactionAt(int64(edited.TxnPos))
	if a.problem("", err); err != nil {
		return Change{}
	}
	return a.change(t)
}

func packedEditNote(name string) string {
	return graph.Typable(name) + ": a pack has removed its last edit, so the user is not known"
}
