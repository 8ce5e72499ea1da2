package live

import (
	"context"
	"errors"
	"io"
	"io/fs"
	"log/slog"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"zodbrepl/filestorage"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/blob"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/journal"
)

// memory is a place with one journal. Time passes in it only where a test lets it.
type memory struct {
	backend.Place
	mu       sync.Mutex // held by those that change the fields below
	err      error
	takes    time.Duration // each change
	tries    []time.Time
	bytes    []byte
	durable  int
	fsyncs   int
	forgets  bool // what was appended since the last fsync: the server has died
	reported filestorage.TID
	blobs    map[filestorage.OID]bool
	loses    int // blobs
	shipped  int
}

func (m *memory) change(do func()) {
	m.mu.Lock()
	defer m.mu.Unlock()
	do()
}

func (m *memory) String() string { return "/target" }

func (m *memory) ship(context.Context, bool) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.shipped++
	return m.err
}

func (m *memory) List(context.Context, string) ([]fs.DirEntry, error) { return nil, fs.ErrNotExist }

func (m *memory) Open(context.Context, string) (io.ReadCloser, error) { return nil, fs.ErrNotExist }

func (m *memory) Append(_ context.Context, name string, at int64, content []byte) error {
	m.tries = append(m.tries, time.Now())
	m.mu.Lock()
	takes := m.takes
	m.mu.Unlock()
	time.Sleep(takes)
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.forgets {
		m.bytes, m.forgets = m.bytes[:m.durable], false
		return backend.Short(m, name, int64(m.durable), at)
	}
	if m.err != nil {
		return m.err
	}
	m.bytes = append(m.bytes[:at], content...)
	return nil
}

func (m *memory) Extend(ctx context.Context, name string, at int64, content []byte) error {
	m.change(func() { m.forgets = false })
	if int64(len(m.bytes)) < at {
		return backend.Short(m, name, int64(len(m.bytes)), at)
	}
	if err := m.Append(ctx, name, at, content); err != nil {
		return err
	}
	m.change(func() { m.fsyncs, m.durable = m.fsyncs+1, len(m.bytes) })
	return nil
}

// pass lets time pass.
func (m *memory) pass(d time.Duration) {
	m.change(func() {}) // the race detector must see that the test has read before
	time.Sleep(d)
	synctest.Wait()
}

// sending runs a sender in a bubble of synctest, where time passes as soon as everybody waits.
func sending(t *testing.T, every time.Duration, do func(m *memory, s *stream, commit func(...blob.Blob))) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		m, stream := &memory{}, newStream(unobserved{})
		stream.fails = true // there is no repository that it would wait for
		ctx, stop := context.WithCancelCause(t.Context())
		s := &sender{Target: Target{Place: m, Ship: m.ship},
			stream: stream, log: slog.New(slog.DiscardHandler), stop: stop, durableEvery: every,
			removeOlder: new(master).removeOlder,
			tidy:        func(context.Context, backend.Place, history.Name) error { return nil },
			delivered: func(_ string, all streamed) {
				require.Len(t, all.bytes, m.durable, "what counts as delivered is durable")
				m.reported = all.last
			}}
		go s.run(ctx)
		enc, begin, err := journal.Begin(journal.Header{})
		require.NoError(t, err)
		stream.begin(history.Name{Epoch: 1}, begin)
		synctest.Wait()
		last := int64(0)
		do(m, stream, func(blobs ...blob.Blob) {
			last++
			stream.add(journal.Frame{Start: last, End: last + 1, Last: filestorage.TID(last), Raw: []byte{1},
				Blobs: blobs}, enc)
			synctest.Wait()
		})
		stop(nil)
		synctest.Wait()
	})
}

func TestManyCommitsAreMadeDurableTogetherAndALoneOneAtOnce(t *testing.T) {
	sending(t, time.Second, func(m *memory, s *stream, commit func(...blob.Blob)) {
		m.pass(time.Minute)
		before := m.fsyncs
		commit()
		require.EqualValues(t, 1, m.reported)
		for range 50 {
			commit()
			require.Len(t, m.bytes, len(s.now().bytes), "readers see it at once")
			require.EqualValues(t, 1, m.reported)
			m.pass(10 * time.Millisecond)
		}
		require.Equal(t, before+1, m.fsyncs)
		m.pass(time.Second)
		require.EqualValues(t, 51, m.reported)
		m.pass(time.Hour)
		require.Equal(t, before+2, m.fsyncs, "a quiet database costs nothing")
	})
	sending(t, 0, func(m *memory, s *stream, commit func(...blob.Blob)) {
		before := m.fsyncs
		for n := range 5 {
			commit()
			require.EqualValues(t, n+1, m.reported)
		}
		require.Equal(t, before+5, m.fsyncs)
	})
}

func TestWhatAServerLosesWithItsPowerIsSentAgain(t *testing.T) {
	sending(t, time.Hour, func(m *memory, s *stream, commit func(...blob.Blob)) {
		for range 3 {
			commit()
		}
		require.Less(t, m.durable, len(m.bytes))
		m.change(func() { m.forgets = true })
		commit()
		require.Equal(t, s.now().bytes, m.bytes)
		require.Len(t, m.bytes, m.durable)

		m.change(func() { m.bytes, m.durable = nil, 0 }) // somebody has removed the file
		m.pass(time.Hour)
		commit()
		require.Equal(t, s.now().bytes, m.bytes)
		require.Equal(t, 2, m.shipped, "it may be another repository")
	})
}

func TestThePausesOfATargetThatIsAwayGrow(t *testing.T) {
	sending(t, time.Second, func(m *memory, s *stream, commit func(...blob.Blob)) {
		m.change(func() { m.err, m.tries = errors.New("away"), nil })
		commit()
		m.pass(10 * time.Minute)
		var pauses []time.Duration
		for i := range m.tries[1:] {
			pauses = append(pauses, m.tries[i+1].Sub(m.tries[i]))
		}
		require.Equal(t, []time.Duration{1e9, 2e9, 4e9, 8e9, 16e9, 32e9, 60e9, 60e9}, pauses[:8])
		m.change(func() { m.err = nil })
		m.pass(time.Minute)
		require.Equal(t, s.now().bytes, m.bytes)
		require.EqualValues(t, 1, m.reported)
	})
}

// A commit that finds a slow target at work waits for nobody else, and what is queued is only the journal.
func TestASlowTargetGetsTheIncrementInPlaceOfTheJournal(t *testing.T) {
	sending(t, time.Second, func(m *memory, s *stream, commit func(...blob.Blob)) {
		m.change(func() { m.takes = time.Minute })
		for range 10 {
			commit()
		}
		require.Less(t, len(m.bytes), len(s.now().bytes))
		_, begin, err := journal.Begin(journal.Header{})
		require.NoError(t, err)
		s.begin(history.Name{Epoch: 1, Number: 1}, begin) // what follows the next increment
		before, shipped := len(m.tries), m.shipped
		m.pass(10 * time.Minute)
		require.Equal(t, begin, m.bytes)
		require.Equal(t, shipped+1, m.shipped)
		require.LessOrEqual(t, len(m.tries), before+2, "nothing of the old journal")
	})
}
