package monitor

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"zodbrepl/internal/dirlimit"
)

func TestCheckWarnsLongBeforeAHistoryCannotBeListed(t *testing.T) {
	const year = 2 * 366 * 24 * 60 // a delta and a blob list each minute
	for names, want := range map[int]Level{year: OK, dirlimit.MaxRemote / 4: Warning} {
		s := Status{Copies: []Copy{{Where: "target", names: names}}}
		require.Equal(t, want, s.Check(Limits{}, time.Now()).Level)
	}
}
