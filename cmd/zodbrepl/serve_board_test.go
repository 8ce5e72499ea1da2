package main

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"zodbrepl/cmd/zodbrepl/internal/app"
)

func TestAReadingWaitsForTheOtherOneUnlessThatHangs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		readings, begun := make(turn, 1), time.Now()
		time.AfterFunc(app.ShortPatience/2, readings.take())
		readings.take() // it hangs
		require.Equal(t, app.ShortPatience/2, time.Since(begun))
		readings.take()()
		require.Equal(t, app.ShortPatience/2+app.ShortPatience, time.Since(begun))
	})
}
