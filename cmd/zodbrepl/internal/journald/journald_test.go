package journald

import (
	"bytes"
	"fmt"
	"io"
	"log/slog"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestLinesInTheJournalHaveTheirPriority(t *testing.T) {
	o := &slog.HandlerOptions{Level: slog.LevelDebug}
	for format, newHandler := range map[string]func(io.Writer) slog.Handler{
		"text": func(w io.Writer) slog.Handler { return slog.NewTextHandler(w, o) },
		"json": func(w io.Writer) slog.Handler { return slog.NewJSONHandler(w, o) },
	} {
		write := func(w io.Writer) {
			log := slog.New(Handler(w, newHandler)).With("storage", "main")
			log.Debug("polling")
			log.Info("current")
			log.Warn("lags", "err", `a level=ERROR msg= "level":"ERROR"`)
			log.Error("not following")
			fmt.Fprint(At(w, slog.LevelError), "zodbrepl: failed\n  next: do this\n")
			fmt.Fprintln(w, "other output")
		}
		var journal, file bytes.Buffer
		write(Stream{W: &journal})
		var got []string
		for line := range bytes.Lines(journal.Bytes()) {
			got = append(got, string(line[:3]))
		}
		require.Equal(t, []string{"<7>", "<6>", "<4>", "<3>", "<3>", "<3>", "<6>"}, got, format)
		require.Equal(t, 4, bytes.Count(journal.Bytes(), []byte("main")), format)
		write(&file)
		require.NotContains(t, file.String(), "<", format)
	}
}
