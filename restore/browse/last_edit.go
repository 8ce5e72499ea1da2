package browse

import (
	"cmp"
	"context"
	"slices"
	"time"

	"zodbrepl/filestorage"
	"zodbrepl/restore/browse/content"
	"zodbrepl/restore/browse/graph"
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
		if a.AddProblem("", err); err != nil {
			return Change{}
		}
		if newest.TxnPos == edited.TxnPos || visits == maxVisits || ctx.Err() != nil {
			return a.ChangeOf(t)
		}

		before, isKept := v.Before(t)
		if !isKept {
			return a.lastPackedEdit(v, name, c, t)
		}
		earlier, err := read(before)
		if err != nil || DifferentAttributes(earlier.DigestsWithoutVisits(), c.DigestsWithoutVisits()) != nil {
			return a.ChangeOf(t)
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
		return a.ChangeOf(last)
	}

	edited, shared := c.LastRecords()
	if edited.Pos == 0 || edited.TID.Time().Before(modified) { // the last edit has written none of its parts
		edited = c.Record()
		isOfFirstVisit := edited.TxnPos == shared[len(shared)-1].TxnPos // that adds an annotation
		if isOfFirstVisit || edited.TID.Time().Sub(modified) > commitDelay {
			a.Warn("%s", packedEditNote(name))
			return Change{TID: last.TID, Time: modified.UTC()}
		}
	}

	t, err := v.File().TransactionAt(int64(edited.TxnPos))
	if a.AddProblem("", err); err != nil {
		return Change{}
	}
	return a.ChangeOf(t)
}

func packedEditNote(name string) string {
	return graph.Typable(name) + ": a pack has removed its last edit, so the user is not known"
}

// CorrectLastEdit replaces the last change of the item with an edit that an earlier chain has, and a pack has removed.
func (o *Object) CorrectLastEdit(edit *Change) {
	o.Item.LastChange = edit
	o.Warnings = slices.DeleteFunc(o.Warnings, func(w string) bool { return w == packedEditNote(o.Name()) })
}

// FurtherAttributes ends a list of attributes that has reached MaxListed.
const FurtherAttributes = "..."

// DifferentAttributes returns the first attributes whose digests differ, sorted.
func DifferentAttributes(a, b map[string]uint64) (names []string) {
	for name, digest := range a {
		if other, ok := b[name]; !ok || other != digest {
			names = append(names, name)
		}
	}
	for name := range b {
		if _, ok := a[name]; !ok {
			names = append(names, name)
		}
	}
	if slices.Sort(names); len(names) > MaxListed {
		return append(slices.Clone(names[:MaxListed]), FurtherAttributes)
	}
	return names
}
