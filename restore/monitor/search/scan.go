package search

import (
	"cmp"
	"context"
	"errors"
	"io"
	"slices"
	"sync"
	"time"

	"zodbrepl/filestorage"
	"zodbrepl/incremental/catalog"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
)

// scan is a search in its goroutine, which reads only while a call has given it a budget.
type scan struct {
	name   string
	form   Form
	query  query
	cancel context.CancelFunc
	done   chan struct{}
	wake   chan struct{} // there is a new budget
	idle   chan struct{} // the budget is spent

	// The call that has the turn owns these.
	next   *Form       // that continues this scan; nil: none does
	expiry *time.Timer // cancels it

	mu     sync.Mutex
	budget int64
	moved  time.Time
	upper  filestorage.TID // the newest tid that remains to be searched
	found  Result          // since the last call
}

func start(ctx context.Context, name string, open func(context.Context) (Repository, error), f Form, q query) *scan {
	ctx, cancel := context.WithCancel(context.WithoutCancel(ctx)) // it outlives the call
	s := &scan{name: name, form: f, query: q, cancel: cancel, upper: q.to, done: make(chan struct{}),
		wake: make(chan struct{}, 1), idle: make(chan struct{}, 1),
		found: Result{Begun: time.Now(), Asked: catalog.Range{From: q.from, To: q.to}}}
	go func() {
		defer close(s.done)
		defer cancel()
		err := s.run(ctx, open)
		s.update(func() { s.found.Err, s.found.Reading = err, nil })
	}()
	return s
}

func (s *scan) update(change func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	change()
}

func signal(c chan struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

// work lets the scan read so many bytes, and returns what it has found since the last call.
func (s *scan) work(ctx context.Context, budget int64) Result {
	s.update(func() {
		s.budget, s.moved = budget, time.Now()
		select {
		case <-s.idle:
		default:
		}
	})
	signal(s.wake)
	select {
	case <-s.done:
	case <-s.idle:
	case <-time.After(workTime):
	case <-ctx.Done():
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	r, isOver := s.found, false
	select {
	case <-s.done:
		isOver = true
	default:
		r.Unresponsive = time.Since(s.moved) > workTime/2
	}
	if r.Reading != nil {
		r.Reading = new(*r.Reading)
	}
	if s.next = nil; s.upper >= s.query.from {
		r.Next = s.formAt(s.upper)
	}
	if !isOver && ctx.Err() == nil { // else nobody gets the rows that are taken here
		s.next = r.Next
	}
	s.budget, s.found.Rows, s.found.Holes, s.found.Searched = 0, nil, nil, catalog.Range{}
	if s.expiry = time.AfterFunc(pauseTime, s.cancel); s.next == nil {
		s.expiry.Stop()
		s.cancel()
	}
	return r
}

func (s *scan) formAt(upper filestorage.TID) *Form {
	f := s.form
	f.Older = upper.String()
	return &f
}

// spend waits until there is a budget, and takes n bytes of it.
func (s *scan) spend(ctx context.Context, n int64) error {
	for ctx.Err() == nil {
		s.mu.Lock()
		if s.budget > 0 {
			s.budget, s.moved = s.budget-n, time.Now()
			s.mu.Unlock()
			return nil
		}
		signal(s.idle)
		s.mu.Unlock()
		select {
		case <-s.wake:
		case <-ctx.Done():
		}
	}
	return ctx.Err()
}

// meter spends the budget on the bytes that are written to it.
type meter struct {
	ctx context.Context
	*scan
}

func (m meter) Write(p []byte) (int, error) {
	m.update(func() { m.found.Reading.Done += int64(len(p)) })
	return len(p), m.spend(m.ctx, int64(len(p)))
}

// begin announces that a part is read. lower is its first tid that is searched, 0 if that is not known.
func (s *scan) begin(ctx context.Context, p *catalog.Part, lower filestorage.TID) (meter, error) {
	r := &Reading{File: p.File, Size: p.End - p.Start}
	if lower > s.query.from {
		r.Skip = s.formAt(lower - 1)
	}
	s.update(func() { s.found.Reading = nil })
	err := s.spend(ctx, max(atLeast-r.Size, 0))
	s.update(func() { s.found.Reading = r })
	return meter{ctx, s}, err
}

// advance records that all from lower on is searched, and reports whether the result is full.
func (s *scan) advance(lower filestorage.TID, rows []Row, holes ...Hole) (isFull bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	f := &s.found
	if room := maxRows - len(f.Rows); len(rows) >= room {
		rows, lower = rows[:room], rows[room-1].TID
	}
	f.Rows = append(f.Rows, rows...)
	for _, h := range holes {
		h.From = max(h.From, lower)
		if n := len(f.Holes) - 1; n >= 0 && h.Err == nil && f.Holes[n].Err == nil && f.Holes[n].Kind == h.Kind &&
			f.Holes[n].From-1 == h.To {
			f.Holes[n].From = h.From
		} else {
			f.Holes = append(f.Holes, h)
		}
	}
	if lower <= s.upper {
		f.Searched, s.upper = catalog.Range{From: lower, To: cmp.Or(f.Searched.To, s.upper)}, lower-1
	}
	return len(f.Rows) == maxRows || len(f.Holes) >= maxHoles
}

func (s *scan) run(ctx context.Context, open func(context.Context) (Repository, error)) error {
	src, err := open(ctx)
	if err != nil {
		return err
	}
	defer src.Place.Close()
	s.update(func() { s.found.Options = src.Options })
	// The process may be a standby or a live backup, which come first.
	c, err := catalog.Read(ctx, src.Place, catalog.Options{Skim: true, Jobs: 1})
	if err != nil {
		return err
	}
	t, err := c.Timeline(ctx)
	for isFull := false; err == nil && !isFull; {
		s.update(func() { s.found.Last, s.found.Hidden = t.Last(), t.Hidden })
		if s.upper < s.query.from {
			break
		}
		isFull, err = s.step(ctx, c.Repo, t)
	}
	return err
}

// step searches the newest part that remains.
func (s *scan) step(ctx context.Context, repo *repository.Repository, t *catalog.Timeline) (isFull bool, _ error) {
	if err := t.Unabridge(ctx, s.upper); err != nil {
		return false, err
	}
	r, p := t.At(s.upper)
	if r.Kind == catalog.Unexamined {
		return s.examine(ctx, t, t.Unexamined(r.From)[0])
	}
	var rows []Row
	var holes []Hole
	lower := max(r.From, s.query.from)
	if r.Kind == catalog.Gap && r.From == 1 { // the result shows that the repository has nothing older
		lower = 1
	}
	if p != nil && p.Last >= lower {
		lower = max(lower, p.First)
		var err error
		if rows, err = s.read(ctx, repo, p, lower); fault.IsDamage(err) && ctx.Err() == nil {
			holes = append(holes, Hole{catalog.Range{From: lower, To: min(s.upper, p.Last)}, err})
		} else if err != nil {
			return false, err
		}
	}
	for i := range rows {
		before, _ := t.At(rows[i].TID - 1)
		rows[i].Before = before.Kind
	}
	if r.Kind == catalog.Packed || r.Kind == catalog.Gap && r.From > 1 && r.To < catalog.End {
		holes = append(holes, Hole{Range: catalog.Range{Kind: r.Kind, From: lower, To: s.upper}})
	}
	return s.advance(lower, rows, holes...), nil
}

// examine reads an increment of repozo, which has no entry, for the range of its transactions.
func (s *scan) examine(ctx context.Context, t *catalog.Timeline, p *catalog.Part) (isFull bool, _ error) {
	m, err := s.begin(ctx, p, 0)
	if err == nil {
		err = t.Examine(ctx, p, m)
	}
	if fault.IsDamage(err) && ctx.Err() == nil {
		s.update(func() {
			if len(s.found.Holes) < maxHoles {
				s.found.Holes = append(s.found.Holes, Hole{Err: err})
			}
		})
		return false, nil
	}
	return false, err
}

// errEnough ends the reading of a large increment whose other transactions are too new.
var errEnough = errors.New("the rest is not needed")

// read returns the newest matches in a part from lower on, the newest first.
func (s *scan) read(ctx context.Context, repo *repository.Repository, p *catalog.Part,
	lower filestorage.TID) (rows []Row, _ error) {
	m, err := s.begin(ctx, p, lower)
	if err != nil {
		return nil, err
	}
	var tid filestorage.TID
	check := filestorage.NewChecker(p.File, p.Start)
	check.OnTransaction = func(pos int64, h filestorage.TxnHeader) error {
		if tid = h.TID; tid > s.upper && p.End-pos > atLeast {
			return errEnough
		}
		return nil
	}
	check.OnMeta = func(user, description, _ []byte) error {
		if lower <= tid && tid <= s.upper && s.query.matches(string(user), string(description)) {
			rows = append(rows[max(len(rows)-maxRows+1, 0):],
				Row{TID: tid, User: string(user), Description: string(description)})
		}
		return nil
	}
	if err = repo.Copy(ctx, p.Increment, io.MultiWriter(check, m)); err == nil {
		err = check.Close()
	}
	if err != nil && !errors.Is(err, errEnough) {
		return nil, err
	}
	slices.SortStableFunc(rows, func(a, b Row) int { return cmp.Compare(b.TID, a.TID) })
	return rows, nil
}
