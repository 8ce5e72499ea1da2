package live

import (
	"context"
	"errors"
	"log/slog"
	"sync"
	"time"

	"zodbrepl/filestorage"
	"zodbrepl/incremental"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/backend/lockfile"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/journal"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/sys/clock"
	"zodbrepl/internal/sys/nodename"
)

// master reads the commits.
type master struct {
	Options
	stream    *stream
	delivered delivered
	waits     waits
	sweepers  map[string]*sweeper // of the targets that store journals in segments
	ownFrom   sync.Map            // by the name of a place, the entry from which on its journals are of this run

	hint history.Hint // of the log
	head history.Ref  // the entry behind which the journal is
	at   history.Boundary
	// brought is where that ends which the journals have brought. An increment may end before.
	brought history.Boundary
	newest  filestorage.TID // that any journal of this run has had
	enc     *journal.Encoder
	chain   history.Name // of head
	magic   string       // of that chain
	size    int64        // bytes of Data.fs in the journal
	busy    bool         // Options.Backup is running
	failing bool         // its last call has failed
	named   time.Time    // repository.NamesChanged before the last backup
}

// run alternates between backups and the journal.
func (m *master) run(ctx context.Context) error {
	pause := time.Duration(0)
	for ctx.Err() == nil {
		begun := time.Now()
		m.named = repository.NamesChanged(m.Repository)
		err := m.backup(ctx)
		if errors.Is(err, ErrFullIsDue) {
			_ = m.begin(ctx) // a failure comes again below
			err = m.backup(ctx)
		}
		if m.failing = err != nil; ctx.Err() == nil {
			m.Observer.BackedUp(err)
		}
		switch {
		case ctx.Err() != nil:
			return ctx.Err()
		case IsFinal(err):
			return err
		case err != nil:
			pause = min(max(2*pause, between), retryAtMost)
			level := slog.LevelError
			if errors.Is(err, lockfile.ErrElsewhere) { // that host may be dead
				level = slog.LevelWarn
			} else if errors.Is(err, fault.Busy) { // a prune, say
				level = slog.LevelInfo
			}
			m.Log.Log(ctx, level, "the backup failed; retrying", "data", m.Data, "err", err, "next",
				fault.Next(err))
		default:
			pause = 0
		}
		if jerr := m.begin(ctx); jerr == nil && errors.Is(err, lockfile.ErrHere) {
			m.beside(ctx, m.awaitRepository)
			pause = 0
		} else if jerr == nil {
			wait := m.Every
			if err != nil {
				wait = pause
			}
			due, cancel := context.WithDeadline(ctx, begun.Add(wait))
			why := m.follow(due)
			if err != nil && due.Err() == nil && !errors.Is(why, errHasItsSize) && !errors.Is(why, errNamesChanged) {
				m.Log.Warn("new commits are not copied to any repository until a backup succeeds", "data", m.Data,
					"reason", why)
			}
			cancel()
			m.Log.Debug("an increment is due", "data", m.Data, "reason", why)
		} else if ctx.Err() == nil && err == nil {
			m.Log.Error("cannot write the journal", "repository", m.Repository, "err", jerr)
		}
		// Without the journal, which a failure may have ended at once, the pause is kept all the same.
		_ = clock.Sleep(ctx, time.Until(begun.Add(max(pause, between))))
	}
	return ctx.Err()
}

// backup makes an increment.
func (m *master) backup(ctx context.Context) (err error) {
	had := m.brought
	m.beside(ctx, func(ctx context.Context) { err = m.Backup(ctx, had) })
	return err
}

// beside calls work. Commits go on into the journal behind the last increment meanwhile: a full takes long.
func (m *master) beside(ctx context.Context, work func(context.Context)) {
	following, stop := context.WithCancel(ctx)
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		defer stop()
		work(ctx)
	}()
	if m.enc != nil {
		m.busy = true
		_ = m.follow(following) // a backup is running already
		m.busy = false
	}
	<-ended
}

// awaitRepository waits for the run of this host that has the lock of the repository, such as backup --full.
func (m *master) awaitRepository(ctx context.Context) {
	for clock.Sleep(ctx, between) == nil && backend.IsLocked(m.Repository.Path(lockfile.Writing)) {
		m.Observer.Moved()
	}
}

// begin begins the journal behind the newest entry, unless it has begun.
func (m *master) begin(ctx context.Context) error {
	log := repository.ReadLog(m.Repository)
	sight := log.Sight(ctx, history.Line{}, m.hint)
	if sight.Err != nil {
		return sight.Err
	}
	m.hint = sight.Hint()
	head := sight.Line().At
	if head == m.head {
		m.stream.ship()
		return nil
	}
	if err := m.mustHaveWritten(ctx, log, head); err != nil {
		return err
	}
	r, ok, err := log.NewestIncrement(ctx, head)
	if err != nil {
		return err
	}
	if !ok {
		return fault.New(fault.Gap, "%s has no increment", m.Repository).
			Remedy("check the repository: %s", fault.Run("list"))
	}
	magic := m.magic
	if r.Data.Chain != m.chain {
		if magic, err = repository.MagicOf(ctx, m.Repository, r); err != nil {
			return err
		}
	}
	h := journal.Header{Lineage: r.Lineage, Entry: head, Boundary: r.Data.Boundary}
	enc, begin, err := journal.Begin(h)
	if err != nil {
		return err
	}
	if m.enc != nil && magic == m.magic {
		m.lead(ctx, head, h.Boundary)
	}
	m.head, m.at, m.enc, m.size = head, h.Boundary, enc, 0
	m.chain, m.magic = r.Data.Chain, magic
	if r.Kind == history.Full || m.brought.Position < m.at.Position {
		m.brought = m.at
	}
	m.stream.change(func() { m.stream.chain = m.chain })
	m.stream.begin(head.Name, begin)
	return nil
}

// mustHaveWritten refuses an entry of another host or path: a promotion can arrive just after a backup, and one that
// fails may not have read the log. Readers take a journal for that of the host whose entry it follows.
func (m *master) mustHaveWritten(ctx context.Context, log *history.Log, head history.Ref) error {
	r, err := log.Read(ctx, head.Name)
	if err != nil {
		return err
	}
	host, err := nodename.Get(ctx)
	if err != nil {
		return err
	}
	path, err := incremental.ResolveData(m.Data)
	if err != nil {
		return err
	}
	if r.Host != history.Printable(host) || r.Entry.Path != history.Printable(path) {
		return fault.New(nil, "the newest entry, %s, was written by %s:%s", head.Name, r.Host, r.Entry.Path)
	}
	return nil
}

// lead ends the journal so that its readers continue with the one behind the next entry, while the increments up to it
// are on their way to them. Without that they wait for the increments.
func (m *master) lead(ctx context.Context, next history.Ref, from history.Boundary) {
	data, closer, err := filestorage.Open(m.Data)
	if err != nil {
		return
	}
	defer closer.Close()
	for _, b := range []history.Boundary{m.at, from} {
		if holds, err := (repository.Boundary{Boundary: b}).Holds(data); err != nil || !holds {
			return // it was packed
		}
	}
	synced := make(chan error, 1)
	synced <- nil // by the backup
	if m.at.Position < from.Position && m.add(ctx, data, from, synced) != nil {
		return
	}
	m.stream.add(journal.Frame{Start: m.at.Position, End: m.at.Position, Last: m.at.LastTID, Next: next}, m.enc)
}
