package hints

import (
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestAnErrorThatLastsIsOneWarning(t *testing.T) {
	var hint Header
	var out strings.Builder
	log := slog.New(slog.NewTextHandler(&out, &slog.HandlerOptions{Level: slog.LevelWarn}))
	short := func(n int) error { return fmt.Errorf("read %d bytes", n) }
	for i, c := range []struct {
		err   error
		warns bool
	}{{short(1), true}, {short(2), false}, {errors.New("denied"), true}, {nil, false}, {errors.New("denied"), true}} {
		out.Reset()
		hint.WarnOf(log, "chain", c.err, "cannot read the chain")
		require.Equal(t, c.warns, out.Len() > 0, "run %d", i)
	}
}
