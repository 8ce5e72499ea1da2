package board

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

func TestAReadingWaitsForTheOtherOneUnlessThatHangs(t *testing.T) {
	const timeout = 10 * time.Second
	synctest.Test(t, func(t *testing.T) {
		readings, begun := newTurn(timeout), time.Now()
		time.AfterFunc(timeout/2, readings.take())
		readings.take() // it hangs
		require.Equal(t, timeout/2, time.Since(begun))
		readings.take()()
		require.Equal(t, timeout/2+timeout, time.Since(begun))
	})
}
