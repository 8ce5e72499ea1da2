package history

import (
	"context"
	"fmt"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/internal/fault"
)

// writer appends entries to a log for the tests.
type writer struct {
	t     *testing.T
	place *memory
	log   *Log
	head  Record
	host  string
}

func newWriter(t *testing.T) *writer {
	w := &writer{t: t, place: newMemory(), host: "bms1"}
	w.log = Open(w.place)
	w.add(good(Begin))
	return w
}

func (w *writer) add(e *Entry) Record {
	w.t.Helper()
	e.Host = w.host
	r, won, err := w.log.Append(context.Background(), e)
	require.NoError(w.t, err)
	require.True(w.t, won)
	w.head = r
	return r
}

// next appends an entry of the kind behind the head.
func (w *writer) next(kind Kind) Record {
	w.t.Helper()
	return w.add(following(w.head, kind))
}

func following(head Record, kind Kind) *Entry {
	e := good(kind)
	before := head.Ref()
	e.Name, e.Previous = head.Next(), &before
	if kind == Promoted {
		e.Name, e.Promotion.Led = Name{head.Epoch + 1, 0}, nil
	}
	if e.Data != nil {
		e.Data.Chain = Name{1, 1}
		if kind == Full {
			e.Data.Chain = e.Name
		} else if head.Data != nil {
			e.Data.Chain = head.Data.Chain
		}
	}
	return e
}

// promote closes the epoch behind the head, and begins the next one at the fork point.
func (w *writer) promote(fork Record) Record {
	w.t.Helper()
	w.next(Closed)
	return w.add(following(fork, Promoted))
}

// copy returns a writer on a copy of the place.
func (w *writer) copy() *writer {
	c := &writer{t: w.t, place: newMemory(), head: w.head, host: "bms2"}
	for n, b := range w.place.entries {
		c.place.entries[n] = b
	}
	c.log = Open(c.place)
	return c
}

func (w *writer) sight(at Ref, hint Hint) Sight {
	w.t.Helper()
	s := Open(w.place).Sight(context.Background(), Line{At: at}, hint)
	require.NoError(w.t, s.Err)
	return s
}

func TestNothingNewIsTwoReadsAndNoListing(t *testing.T) {
	for _, n := range []int{10, 1000} {
		t.Run(fmt.Sprint(n), func(t *testing.T) {
			w := newWriter(t)
			w.next(Full)
			for range n {
				w.next(Delta)
			}
			hint := w.sight(w.head.Ref(), Hint{}).Hint()
			require.Equal(t, w.head.Ref(), hint.Head)
			w.place.reads, w.place.lists = 0, 0
			s := w.sight(w.head.Ref(), hint)
			require.Equal(t, Same, s.Here)
			require.Equal(t, hint, s.Hint())
			require.Equal(t, 2, w.place.reads)
			require.Zero(t, w.place.lists)

			at := w.head.Ref()
			w.next(Delta)
			w.place.reads = 0
			s = w.sight(at, hint)
			require.Equal(t, w.head.Ref(), s.newest().Head)
			require.Equal(t, Delta, s.Next)
			require.Equal(t, 3, w.place.reads)
			require.Zero(t, w.place.lists)
		})
	}
}

// A new target gets its first full across a hole, and a source that was pruned sends one so. Another host that looked
// before may close the epoch in the hole: whoever continues behind it must see the next epoch all the same.
func TestAnEpochThatWasClosedInAHoleIsSeen(t *testing.T) {
	w := newWriter(t)
	before := w.head
	empty := w.sight(before.Ref(), Hint{}).Hint()
	for range 4 {
		w.next(Full)
	}
	for n := range int64(3) {
		delete(w.place.entries, Name{1, n + 1})
	}
	seen := w.sight(w.head.Ref(), empty)
	require.Equal(t, w.head.Ref(), seen.newest().Head, "the first increment may be anywhere")
	require.True(t, seen.newest().Hole)
	sent := w.next(Delta)
	for name, hint := range map[string]Hint{"who listed": seen.Hint(),
		"who sent":        seen.Hint().After(t.Context(), sent),
		"who sent across": Hint{before.Ref(), []Epoch{{Head: before.Ref()}}}.After(t.Context(), sent)} {
		t.Run(name, func(t *testing.T) {
			other := w.copy()
			other.head = before
			zero := other.promote(before)
			s := other.sight(sent.Ref(), hint)
			require.Zero(t, other.place.lists)
			require.Equal(t, zero.Ref(), s.newest().Head)
		})
	}
}

// Retention has removed entries that a target never got: its next entry is a full, behind a hole.
func TestWhatIsBehindAHoleIsSeenWithAHint(t *testing.T) {
	w := newWriter(t)
	w.next(Full)
	before := w.next(Delta)
	hint := w.sight(before.Ref(), Hint{}).Hint()
	lost := w.next(Delta)
	full := w.next(Full)
	delete(w.place.entries, lost.Name)
	s := w.sight(before.Ref(), hint)
	require.Equal(t, full.Ref(), s.newest().Head)
	require.Equal(t, full.Name, s.Chain)
}

// A name that is absent says nothing of whose log it is.
func TestAHintOfAnotherLogIsNotBelieved(t *testing.T) {
	w := newWriter(t)
	w.next(Full)
	other := w.copy()
	mine := w.next(Delta)
	theirs := other.next(Delta)
	require.Equal(t, mine.Name, theirs.Name)
	hint := w.sight(mine.Ref(), Hint{}).Hint()
	s := other.sight(mine.Ref(), hint)
	require.Equal(t, 1, other.place.lists)
	require.Equal(t, theirs.Ref(), s.newest().Head)
	require.Equal(t, Other, s.Here)
}

func TestASightFollowsPromotions(t *testing.T) {
	w := newWriter(t)
	fork := w.next(Full)
	hint := w.sight(fork.Ref(), Hint{}).Hint()
	stale := w.next(Delta)
	zero := w.promote(fork)
	w.next(Full)
	for name, h := range map[string]Hint{"from a hint": hint, "from a listing": {}} {
		t.Run(name, func(t *testing.T) {
			s := w.sight(stale.Ref(), h)
			require.Len(t, s.Epochs, 2)
			require.Equal(t, Closed, s.Epochs[0].Kind)
			require.Equal(t, promoP, s.Epochs[0].Closer)
			require.Equal(t, zero.Ref(), s.Epochs[1].Zero)
			require.Equal(t, fork.Ref(), s.Epochs[1].Fork)
			require.Equal(t, w.head.Ref(), s.Epochs[1].Head)
			require.Equal(t, Same, s.Here)
			require.Equal(t, Closed, s.Next)
			last, on, open := s.End(1)
			require.Equal(t, fork.Ref(), last)
			require.True(t, on)
			require.False(t, open)
			require.Equal(t, lineageA, s.Lineage)
			turns := []Turn{{Zero: s.Epochs[0].Zero}, {zero.Ref(), fork.Ref(), promoP}}
			require.Equal(t, Line{w.head.Ref(), turns}, s.Line())
			require.Equal(t, fork.Ref(), s.Line().Anchor(1))
		})
	}
}

func TestAStaleListingIsContinuedByProbes(t *testing.T) {
	w := newWriter(t)
	fork := w.next(Full)
	w.place.listed = []Name{{1, 0}, {1, 1}}
	w.promote(fork)
	s := w.sight(fork.Ref(), Hint{})
	require.Equal(t, w.head.Ref(), s.newest().Head)
}

func TestAClosedNumberIsNoOtherEntry(t *testing.T) {
	w := newWriter(t)
	w.next(Full)
	other := w.copy()
	mine := w.next(Delta)
	other.next(Closed)
	require.Equal(t, Closing, other.sight(mine.Ref(), Hint{}).Here)
	require.Equal(t, Absent, newWriter(t).sight(mine.Ref(), Hint{}).Here)
}

func TestWhatCannotBeReadIsNeverNothing(t *testing.T) {
	for name, c := range map[string]struct {
		fault func(w *writer)
		want  error
	}{
		"the place is gone":             {func(w *writer) { w.place.gone = errGone }, errGone},
		"the head is denied":            {func(w *writer) { w.place.denied[w.head.Name] = errGone }, errGone},
		"the next entry is denied":      {func(w *writer) { w.place.denied[w.head.Next()] = errGone }, errGone},
		"the first entry is denied":     {func(w *writer) { w.place.denied[Name{1, 0}] = errGone }, errGone},
		"the next entry is empty":       {func(w *writer) { w.store(w.head.Next(), nil) }, fault.Corrupt},
		"the next entry is of zeros":    {func(w *writer) { w.store(w.head.Next(), make([]byte, 99)) }, fault.Corrupt},
		"the head is cut":               {func(w *writer) { w.store(w.head.Name, w.head.Bytes[:50]) }, fault.Corrupt},
		"the head is another's":         {func(w *writer) { w.store(w.head.Name, w.zero()) }, fault.Corrupt},
		"the next follows another head": {func(w *writer) { w.breakChain() }, fault.Corrupt},
		"two lineages":                  {func(w *writer) { w.otherLineage() }, fault.Diverged},
	} {
		t.Run(name, func(t *testing.T) {
			w := newWriter(t)
			w.next(Full)
			c.fault(w)
			s := Open(w.place).Sight(context.Background(), Line{At: w.head.Ref()}, Hint{})
			require.ErrorIs(t, s.Err, c.want)
			require.False(t, s.Known)
			require.Empty(t, s.Epochs)
			for q := Backup; q <= Rejoin; q++ {
				d := Judge(q, View{Node: Node{Role: Standby, Lineage: lineageA, Line: Line{At: w.head.Ref()}}, Log: s})
				require.Contains(t, []Rule{Unreadable, IsStandby, Blind}, d.Rule)
				require.False(t, q == Watch && d.OK())
			}
		})
	}
}

// store damages the place.
func (w *writer) store(name Name, b []byte) { w.place.entries[name] = b }

func (w *writer) zero() []byte { return w.place.entries[w.head.Zero()] }

// breakChain stores a next entry that follows another head.
func (w *writer) breakChain() {
	e := following(w.head, Delta)
	e.Previous.SHA256 = someHash(9)
	b, err := e.Encode()
	require.NoError(w.t, err)
	w.place.entries[e.Name] = b
}

func (w *writer) otherLineage() {
	e := following(w.head, Delta)
	e.Lineage = nodeB
	b, err := e.Encode()
	require.NoError(w.t, err)
	w.place.entries[e.Name] = b
}

func TestAppendTellsWhoWon(t *testing.T) {
	w := newWriter(t)
	ctx := context.Background()
	mine, theirs := following(w.head, Full), following(w.head, Full)
	theirs.Host = "bms2"

	w.place.cut = true
	_, won, err := w.log.Append(ctx, mine)
	require.ErrorIs(t, err, errGone)
	require.ErrorContains(t, err, "cannot determine whether the entry exists")
	require.False(t, won)
	require.NotContains(t, w.place.entries, mine.Name)

	w.place.lost = true
	_, won, err = w.log.Append(ctx, mine)
	require.ErrorIs(t, err, errGone)
	require.False(t, won)
	require.Contains(t, w.place.entries, mine.Name)

	r, won, err := w.log.Append(ctx, mine)
	require.NoError(t, err)
	require.True(t, won, "the same bytes are ours: the answer was lost")
	require.Equal(t, mine.Host, r.Host)

	r, won, err = Open(w.place).Append(ctx, theirs)
	require.NoError(t, err)
	require.False(t, won)
	require.Equal(t, mine.Host, r.Host)
}

func TestOneOfManyWinsANumber(t *testing.T) {
	w := newWriter(t)
	head := w.head
	for range 50 {
		var wg sync.WaitGroup
		wins := make(chan Record, 8)
		for i := range 8 {
			wg.Go(func() {
				e := following(head, Full)
				e.Host = fmt.Sprint("bms", i)
				if r, won, err := Open(w.place).Append(context.Background(), e); err == nil && won {
					wins <- r
				}
			})
		}
		wg.Wait()
		require.Len(t, wins, 1)
		head = <-wins
	}
}

func TestTheForkPointOfTwoLogsIsFoundByBisection(t *testing.T) {
	const n = 1000
	w := newWriter(t)
	w.next(Full)
	for range n {
		w.next(Delta)
	}
	fork := w.head
	other := w.copy()
	for range 300 {
		w.next(Delta)
		other.next(Delta)
	}
	w.place.reads, other.place.reads = 0, 0
	find := func() Ref {
		r, err := ForkPoint(t.Context(), Open(w.place), Open(other.place), w.head.Ref(), other.head.Ref())
		require.NoError(t, err)
		return r
	}
	require.Equal(t, fork.Ref(), find())
	require.Less(t, w.place.reads+other.place.reads, 40)

	before := fork.Previous.Name
	delete(other.place.entries, fork.Name)
	require.Equal(t, before, find().Name, "the last one that both have")
}

func TestATimelineEndsAtTheForkPoint(t *testing.T) {
	w := newWriter(t)
	fork := w.next(Full)
	other := w.copy()
	w.next(Delta)
	w.next(Delta)
	other.promote(fork) // closed where w has a delta
	other.next(Full)
	r, err := ForkPoint(t.Context(), w.log, other.log, w.head.Ref(), other.head.Ref())
	require.NoError(t, err)
	require.Equal(t, fork.Ref(), r, "what stands behind it in both logs is stale in one")
	tl, err := other.log.Timeline(context.Background(), other.head.Ref())
	require.NoError(t, err)
	require.True(t, tl.Has(Name{1, 1}))
	require.False(t, tl.Has(Name{1, 2}))

	end := w.next(Closed)
	tl, err = w.log.Timeline(context.Background(), end.Ref())
	require.NoError(t, err)
	require.Equal(t, *end.Previous, tl[0], "what closes an epoch is on no timeline")
}

func TestHolesAreWhatRetentionDidNotRemove(t *testing.T) {
	l := Listing{Entries: []Name{{1, 0}, {1, 1}, {1, 5}, {1, 6}, {1, 20}, {2, 0}, {2, 3}}}
	require.Equal(t, []Range{{Name{1, 2}, Name{1, 4}}, {Name{1, 7}, Name{1, 19}}, {Name{2, 1}, Name{2, 2}}}, l.Holes())
	l.Pruned = joined([]Range{{Name{1, 10}, Name{1, 12}}, {Name{1, 3}, Name{1, 4}}, {Name{1, 1}, Name{1, 3}},
		{Name{2, 1}, Name{2, 9}}, {Name{1, 9}, Name{1, 8}}, {Name{1, 5}, Name{2, 5}}})
	require.Equal(t, []Range{{Name{1, 7}, Name{1, 9}}, {Name{1, 13}, Name{1, 19}}}, l.Holes())
	require.Equal(t, "00001-0000000010_00001-0000000012", l.Pruned[1].String())
	require.True(t, l.Pruned[1].Has(Name{1, 12}))
	require.False(t, l.Pruned[1].Has(Name{1, 13}))
}

func TestShipSeesWhatFollowsTheTargetsHead(t *testing.T) {
	w := newWriter(t)
	w.next(Full)
	target := w.copy()
	between := w.next(Delta)
	full := w.next(Full)
	w.next(Delta)
	line := w.sight(Ref{}, Hint{}).Line()
	origin := func(head Ref) Origin {
		o, err := Open(w.place).Origin(context.Background(), line, head)
		require.NoError(t, err)
		return o
	}
	require.Equal(t, Origin{Head: Same, Next: Delta, Chain: full.Name}, origin(target.head.Ref()))
	delete(w.place.entries, Name{1, 2})
	require.Equal(t, Origin{Head: Same, Chain: full.Name}, origin(target.head.Ref()))
	sent := target.head
	delete(w.place.entries, sent.Name)
	w.place.entries[Name{1, 2}] = between.Bytes
	require.Equal(t, Same, origin(sent.Ref()).Head, "the entry behind it names its hash")
	require.Equal(t, Other, origin(Ref{sent.Name, Hash{1}}).Head)
	delete(w.place.entries, Name{1, 2})
	require.Equal(t, Absent, origin(sent.Ref()).Head)
	w.place.entries[sent.Name] = sent.Bytes
	target.next(Full)
	target.next(Full)
	require.Equal(t, Other, origin(target.head.Ref()).Head)
}

// A promotion that died may have closed an epoch in a log before its last increments had arrived there.
func TestAFullLeadsPastAnEpochThatWasClosedTooEarly(t *testing.T) {
	w := newWriter(t)
	standby := w.next(Full)
	other := w.copy()
	missed := w.next(Delta)
	other.promote(missed)
	judged := func() Verdict {
		return Judge(Watch, View{Log: other.sight(standby.Ref(), Hint{}), Node: Node{Role: Standby,
			Lineage: standby.Lineage, Line: Line{At: standby.Ref()}}})
	}
	require.Equal(t, Gap, judged().Rule)
	full := other.next(Full)
	require.Equal(t, BehindByFull, judged().Rule)
	require.Equal(t, full.Name, judged().Entry.Name)
}

// The number of a full may have closed the epoch in another log. What continues the full is of no use there.
func TestWhatClosedAnEpochIsNoFull(t *testing.T) {
	w := newWriter(t)
	standby := w.next(Full)
	other := w.copy()
	other.promote(w.next(Full))
	d := following(other.head, Delta)
	d.Data.Chain = Name{1, 2}
	other.add(d)
	require.Zero(t, other.sight(standby.Ref(), Hint{}).Chain)
}

// shortOnce cuts its first read short.
type shortOnce struct {
	*memory
	once sync.Once
}

func (p *shortOnce) Read(ctx context.Context, name Name) ([]byte, error) {
	b, err := p.memory.Read(ctx, name)
	p.once.Do(func() { b = b[:len(b)/2] })
	return b, err
}

func TestOneShortReadIsNoDamage(t *testing.T) {
	w := newWriter(t)
	want := w.next(Full)
	got, err := Open(&shortOnce{memory: w.place}).Read(t.Context(), want.Name)
	require.NoError(t, err)
	require.Equal(t, want.Ref(), got.Ref())
}
