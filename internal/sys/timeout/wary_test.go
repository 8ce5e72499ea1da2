package timeout

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"zodbrepl/internal/fault"
)

func TestNoCallFollowsOneThatStillHangs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var w Wary
		limit, answer, calls := Limit{Where: Path("/mnt"), After: time.Second}, make(chan struct{}), 0
		do := func() error {
			calls++
			<-answer
			return nil
		}
		for range 3 {
			require.ErrorIs(t, w.Do(t.Context(), limit, do), fault.Unreachable)
		}
		close(answer)
		synctest.Wait()
		require.Equal(t, 1, calls)
		require.NoError(t, w.Do(t.Context(), limit, do))
		require.Equal(t, 2, calls)
	})
}
