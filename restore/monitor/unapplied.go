package monitor

import (
	"context"
	"time"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
	"zodbrepl/restore/node"
)

// underWay is the age up to which a commit of a live backup is not late: a watch applies it within a tenth of that.
const underWay = time.Second

// countJournal finds what a live backup has brought behind the newest increment, and a standby lacks that has every
// entry. So a watch that hangs or fails is noticed before the next increment. A journal that cannot be read shows
// nothing: the increment will.
func (s *Status) countJournal(ctx context.Context, src backend.Source, head history.Ref, newest history.Record,
	st node.State) {
	last, err := repository.IncrementOf(newest)
	if err != nil {
		return
	}
	journal, err := repository.JournalAfter(ctx, repository.ReadLog(src), src, head, last)
	first := journal.After(st.Applied.Boundary.Boundary)
	if err != nil || first == 0 || time.Since(first.Time()).Abs() < underWay {
		return
	}
	if now, _, err := node.ReadState(ctx, s.Data); err == nil && now.Applied != st.Applied {
		return // watch applies it
	}
	s.PendingBytes, s.BehindSince = journal.End-st.Applied.Position, earlier(first.Time(), time.Now()).UTC()
}
