package sftp_test

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"zodbrepl/incremental/backend"
	"zodbrepl/internal/testing/sshtest"
)

// prepare waits until the journal, which has the bytes "begin", is open on its channel, and nothing is under way.
func prepare(t *testing.T, h *sshtest.Server, p backend.Place) {
	t.Helper()
	h.Reset()
	require.Eventually(t, func() bool {
		r := requests(h) // the close of the first handle, and the looks for the journal and for a store of blobs
		return p.Append(t.Context(), "journal/a", 5, nil) == nil && r["close"] == 1 && r["lstat"] == 2
	}, time.Minute, time.Millisecond)
	h.Reset()
}

func TestAFrameOfAJournalCostsOneRequest(t *testing.T) {
	h := start(t, sshtest.Options{})
	p := creator(t, h, 0)
	require.NoError(t, p.Extend(t.Context(), "journal/a", 0, []byte("begin")))
	prepare(t, h, p)
	require.NoError(t, p.Append(t.Context(), "journal/a", 5, []byte(", more")))
	require.NoError(t, p.Append(t.Context(), "journal/a", 11, []byte(", more")))
	require.NoError(t, p.Extend(t.Context(), "journal/a", 17, nil))
	require.Equal(t, map[string]int{"write": 2, "fsync": 2, "lstat": 1}, requests(h),
		"and what makes the file and its name durable")
}

// Between two connections the server may have lost its power, and what was not durable.
func TestAnotherConnectionDoesNotTrustWhatWasAppended(t *testing.T) {
	h := start(t, sshtest.Options{})
	p := creator(t, h, 0)
	require.NoError(t, p.Extend(t.Context(), "journal/a", 0, []byte("begin")))
	require.NoError(t, p.Append(t.Context(), "journal/a", 5, []byte(", more")))
	h.CutAll()
	require.Eventually(t, func() bool { // until then this end does not know that the line is cut
		return errors.Is(p.Append(t.Context(), "journal/a", 11, nil), backend.ErrShort)
	}, time.Minute, time.Millisecond)
	require.NoError(t, p.Extend(t.Context(), "journal/a", 5, []byte(", and the end")))
	require.Equal(t, map[string]string{"journal/a": "begin, and the end"}, found(t, h))
}

func TestAJournalThatSomebodyHasBegunAnewIsNotContinued(t *testing.T) {
	h := start(t, sshtest.Options{})
	p := creator(t, h, 0)
	require.NoError(t, p.Extend(t.Context(), "journal/a", 0, []byte("begin")))
	require.NoError(t, os.Remove(filepath.Join(h.Dir, "journal/a")))
	require.NoError(t, os.WriteFile(filepath.Join(h.Dir, "journal/a"), []byte("new"), 0o640))
	require.Eventually(t, func() bool {
		return errors.Is(p.Append(t.Context(), "journal/a", 5, nil), backend.ErrShort)
	}, time.Minute, time.Millisecond)
	require.Equal(t, map[string]string{"journal/a": "new"}, found(t, h))
}

// What is appended needs no answer, so a refusal is the error of a later call, and what follows it is sent again.
func TestWhatAServerRefusedToAppendIsReported(t *testing.T) {
	h := start(t, sshtest.Options{})
	p := creator(t, h, 0)
	require.NoError(t, p.Extend(t.Context(), "journal/a", 0, []byte("begin")))
	prepare(t, h, p)
	h.SetRule(sshtest.Once(1, sshtest.When(sshtest.Fail(sshtest.Failure), "write")))
	err := p.Append(t.Context(), "journal/a", 5, []byte(", mo")) // the answer may be there by now
	if err == nil {
		err = p.Append(t.Context(), "journal/a", 9, []byte("re"))
	}
	if err == nil {
		err = p.Extend(t.Context(), "journal/a", 11, nil)
	}
	require.Error(t, err)
	require.ErrorIs(t, p.Append(t.Context(), "journal/a", 11, []byte("more")), backend.ErrShort)
	require.NoError(t, p.Extend(t.Context(), "journal/a", 5, []byte(", and the end")))
	require.Equal(t, map[string]string{"journal/a": "begin, and the end"}, found(t, h))
}
