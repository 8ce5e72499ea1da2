package segments_test

import (
	"bytes"
	"context"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/filestorage"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/journal"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
	"zodbrepl/transport/encrypted"
	"zodbrepl/transport/segments"
)

var (
	head    = history.Ref{Name: history.Name{Epoch: 1, Number: 7}, SHA256: history.Hash{1}}
	name    = journal.Name(head.Name)
	errLost = errors.New("the connection was lost")
)

// store is a directory that counts reads and fails on demand, with a journal of 40 frames to write there.
type store struct {
	backend.Dir
	t              *testing.T
	writer, reader segments.Sealer
	content        []byte
	ends           []int64 // of the frames with the tids 1 to 40, after a 0
	opens, lists   atomic.Int64
	losesAnswer    bool
	fails          string // the name that can be neither read nor removed
}

func (s *store) Open(ctx context.Context, name string) (io.ReadCloser, error) {
	if s.opens.Add(1); name == s.fails {
		return nil, errLost
	}
	return s.Dir.Open(ctx, name)
}

func (s *store) List(ctx context.Context, dir string) ([]fs.DirEntry, error) {
	s.lists.Add(1)
	return s.Dir.List(ctx, dir)
}

func (s *store) Publish(ctx context.Context, name, to string) error {
	if err := s.Dir.Publish(ctx, name, to); err != nil || !s.losesAnswer {
		return err
	}
	return errLost
}

func (s *store) Remove(ctx context.Context, names ...string) error {
	for _, name := range names {
		if name == s.fails {
			return errLost
		}
		require.NoError(s.t, s.Dir.Remove(ctx, name))
	}
	return nil
}

func frames(t *testing.T, raw string) (content []byte, ends []int64) {
	at := int64(filestorage.MagicSize)
	enc, content, err := journal.Begin(journal.Header{Entry: head,
		Boundary: history.Boundary{Position: at, EndHash: history.Hash{1}}})
	require.NoError(t, err)
	ends = []int64{0}
	for i := range filestorage.TID(40) {
		end := at + int64(len(raw))
		content = enc.Append(content, journal.Frame{Start: at, End: end, Last: i + 1, Raw: []byte(raw)})
		at, ends = end, append(ends, int64(len(content)))
	}
	return content, ends
}

func plainAndSealed(t *testing.T, test func(*testing.T, *store)) {
	for _, kind := range []string{"plain", "sealed"} {
		t.Run(kind, func(t *testing.T) {
			s := &store{Dir: backend.Dir(t.TempDir()), t: t}
			if s.content, s.ends = frames(t, "a secret"); kind == "sealed" {
				keys := t.TempDir()
				var err error
				s.reader, err = encrypted.Generate(keys)
				require.NoError(t, err)
				s.writer, err = encrypted.ReadKey(filepath.Join(keys, encrypted.WriterFile))
				require.NoError(t, err)
			}
			test(t, s)
		})
	}
}

func (s *store) newWriter() backend.Place { return segments.New(s, s.writer) }
func (s *store) newReader() backend.Place { return segments.New(s, s.reader) }
func (s *store) segment(i int) string     { return journal.SegmentName(head.Name, s.ends[i]) }

func (s *store) extend(p backend.Place, from, to int) error {
	return p.Extend(s.t.Context(), name, s.ends[from], s.content[s.ends[from]:s.ends[to]])
}

// write stores n frames, each as a segment.
func (s *store) write(n int) backend.Place {
	p := s.newWriter()
	for i := range n {
		require.NoError(s.t, s.extend(p, i, i+1))
	}
	return p
}

func (s *store) requireFrames(n int, want error) {
	s.t.Helper()
	got, err := backend.ReadSmall(s.t.Context(), s.newReader(), name, 1<<20)
	require.ErrorIs(s.t, err, want)
	require.Equal(s.t, string(s.content[:s.ends[n]]), string(got))
}

func TestAFollowerAsksOnlyForTheNextSegment(t *testing.T) {
	plainAndSealed(t, func(t *testing.T, s *store) {
		w, r := s.newWriter(), s.newReader()
		for i := range 40 {
			require.NoError(t, s.extend(w, i, i+1))
			got, err := r.Tail(t.Context(), name, s.ends[i])
			require.NoError(t, err)
			require.Equal(t, s.content[s.ends[i]:s.ends[i+1]], got)
		}
		s.opens.Store(0)
		got, err := r.Tail(t.Context(), name, s.ends[40])
		require.NoError(t, err)
		require.Empty(t, got)
		require.EqualValues(t, 1, s.opens.Load())
		require.Zero(t, s.lists.Load())
		s.requireFrames(40, nil)
		stored, err := os.ReadFile(s.Path(s.segment(1)))
		require.NoError(t, err)
		require.Equal(t, s.writer == nil, bytes.Contains(stored, []byte("a secret")))
	})
}

func TestTailBeginsAtAnyOffset(t *testing.T) {
	plainAndSealed(t, func(t *testing.T, s *store) {
		s.write(3)
		for _, at := range []int64{1, s.ends[1] - 1, s.ends[1], s.ends[2] + 1, s.ends[3]} {
			got, err := s.newReader().Tail(t.Context(), name, at)
			require.NoError(t, err)
			require.Equal(t, s.content[at:s.ends[3]], got)
		}
		_, err := s.newReader().Tail(t.Context(), name, s.ends[3]+1)
		require.ErrorIs(t, err, backend.ErrShort)
	})
}

func TestExtendContinuesTheSameBytesAndNoOthers(t *testing.T) {
	plainAndSealed(t, func(t *testing.T, s *store) {
		w := s.write(1)
		s.losesAnswer = true
		require.ErrorIs(t, s.extend(w, 1, 2), errLost)
		s.losesAnswer = false
		require.NoError(t, s.extend(w, 1, 4), "a retry with more")
		restarted := s.newWriter()
		require.NoError(t, s.extend(restarted, 0, 5))
		require.NoError(t, s.extend(w, 5, 7), "a late request of the first run")
		require.ErrorIs(t, s.extend(restarted, 5, 6), backend.ErrExists, "nothing is cut")
		require.ErrorIs(t, s.extend(restarted, 6, 8), backend.ErrExists, "nothing overlaps")
		other, _ := frames(t, "its like")
		require.ErrorIs(t, s.newWriter().Extend(t.Context(), name, 0, other), backend.ErrExists)
		require.ErrorIs(t, w.Extend(t.Context(), name, s.ends[7], s.content[s.ends[7]:s.ends[8]-1]), fs.ErrInvalid)
		s.requireFrames(7, nil)
		require.NoError(t, os.RemoveAll(s.Path(journal.Dir)))
		require.ErrorIs(t, s.extend(w, 7, 8), backend.ErrShort)
	})
}

func TestAMissingOrCutSegmentBeforeOthersIsDamage(t *testing.T) {
	plainAndSealed(t, func(t *testing.T, s *store) {
		s.write(5)
		require.NoError(t, os.Remove(s.Path(s.segment(3))))
		s.requireFrames(3, fault.Corrupt)
		require.NoError(t, os.Truncate(s.Path(s.segment(1)), 60))
		_, err := backend.ReadSmall(t.Context(), s.newReader(), name, 1<<20)
		require.ErrorIs(t, err, fault.Corrupt)
		require.NoError(t, os.Remove(s.Path(s.segment(0))))
		problems, err := repository.JournalProblems(t.Context(), s.newWriter(), head)
		require.NoError(t, err)
		require.Len(t, problems, 1)
		require.ErrorContains(t, problems[0], "its first segment is missing")
	})
}

func TestTheLastTransactionTakesFewReadsWithEveryKey(t *testing.T) {
	plainAndSealed(t, func(t *testing.T, s *store) {
		for _, p := range []backend.Place{s.write(40), s.newReader()} {
			s.opens.Store(0)
			last, err := repository.LastInJournal(t.Context(), p, head.Name)
			require.NoError(t, err)
			require.EqualValues(t, 40, last)
			require.LessOrEqual(t, s.opens.Load(), int64(4))
			s.fails = s.segment(39)
			_, err = repository.LastInJournal(t.Context(), p, head.Name)
			require.ErrorIs(t, err, errLost)
			s.fails = ""
		}
		require.NoError(t, os.Truncate(s.Path(s.segment(39)), 20))
		last, err := repository.LastInJournal(t.Context(), s.newWriter(), head.Name)
		require.NoError(t, err)
		require.EqualValues(t, 39, last, "the last that can be recovered")
	})
}

func TestALaterFormatIsRefusedWithEveryKey(t *testing.T) {
	plainAndSealed(t, func(t *testing.T, s *store) {
		w, later := s.write(2), "zrsegm2\n"
		if s.writer == nil {
			later = "zrjrnl2\n"
		}
		require.NoError(t, os.WriteFile(s.Path(s.segment(0)), bytes.Repeat([]byte(later), 100), 0o644))
		for _, p := range []backend.Place{w, s.newReader()} {
			_, err := repository.LastInJournal(t.Context(), p, head.Name)
			require.ErrorIs(t, err, fault.LaterFormat)
			require.ErrorIs(t, repository.RefuseLaterJournals(t.Context(), p, head.Name), fault.LaterFormat)
		}
	})
}

func TestAnInterruptedRemovalLeavesTheBeginning(t *testing.T) {
	plainAndSealed(t, func(t *testing.T, s *store) {
		w := s.write(5)
		s.fails = s.segment(2)
		require.ErrorIs(t, w.Remove(t.Context(), name), errLost)
		s.fails = ""
		s.requireFrames(3, nil)
		require.NoError(t, w.Remove(t.Context(), name))
		require.NoDirExists(t, s.Path(name))
	})
}

func TestAJournalThatWasSetAsideIsHiddenAndKept(t *testing.T) {
	plainAndSealed(t, func(t *testing.T, s *store) {
		w := s.write(2)
		require.NoError(t, w.Create(t.Context(), name+journal.AsideExt, []byte("\n")))
		s.requireFrames(0, fs.ErrNotExist)
		listed, err := repository.Journals(t.Context(), w)
		require.NoError(t, err)
		require.Empty(t, listed)
		require.ErrorIs(t, s.extend(w, 0, 3), backend.ErrExists)
		require.NoError(t, w.Remove(t.Context(), name, name+journal.AsideExt))
		s.requireFrames(2, nil)
	})
}
