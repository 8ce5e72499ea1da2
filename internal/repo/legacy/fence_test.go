package legacy

import (
	"log/slog"
	"os"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/history"
	"zodbrepl/internal/sys/crashpoint"
)

func TestWhatTheMasterAddsBeforeTheFenceIsInTheEpochThatIsClosed(t *testing.T) {
	w, dir := newWriter(t), backend.Dir(t.TempDir())
	ship := func(s stamp) { require.NoError(t, os.WriteFile(dir.Path(string(s)+ManifestExt), w.docs[s], 0o644)) }
	ship(w.add(history.Full))
	names, err := List(t.Context(), dir, history.Listing{}, nil)
	require.NoError(t, err)
	doc, err := Read(dir, names[1])
	require.NoError(t, err)
	head, err := history.Decode(names[1], doc)
	require.NoError(t, err)
	closed := closedByFence(head, fence{Seen: time.Now()})
	closed.Format = history.Format
	doc, err = closed.Encode()
	require.NoError(t, err)

	ctx := crashpoint.With(t.Context(), func(point string) {
		if point == "fenced" {
			require.NoDirExists(t, dir.Path(history.Dir), "the fence must not wait for the migration")
			ship(w.add(history.Delta))
		}
	})
	require.NoError(t, Prepare(ctx, dir, closed.Name, doc, slog.New(slog.DiscardHandler)))

	late, err := readStored(ctx, dir, closed.Name)
	require.NoError(t, err)
	require.Equal(t, history.Delta, late.Kind)
}
