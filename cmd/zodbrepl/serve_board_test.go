package main

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

func TestAReadingWaitsForTheOtherOneUnlessThatHangs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		readings, begun := make(turn, 1), time.Now()
		time.AfterFunc(shortPatience/2, readings.take())
		readings.take() // it hangs
		require.Equal(t, shortPatience/2, time.Since(begun))
		readings.take()()
		require.Equal(t, shortPatience/2+shortPatience, time.Since(begun))
	})
}
