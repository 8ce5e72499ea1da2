package restoretest

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"zodbrepl/filestorage"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/journal"
)

// Simulate runs a test in a bubble of synctest. Time passes there only while every goroutine waits for it, so a
// healthy step beats every timeout and a pause costs nothing. The test fails if it leaves a goroutine blocked.
//
// The test must not poll for the work of another process, nor run in parallel with a test that starts one: simulated
// time does not wait for that process, nor for it to close the descriptors that it has inherited.
func Simulate(t *testing.T, test func(t *testing.T)) {
	t.Helper()
	warmJournals(t)
	synctest.Test(t, func(t *testing.T) {
		time.Sleep(time.Until(time.Date(2026, 6, 1, 0, 0, 0, 0, time.UTC))) // later than the clock of a Pair
		test(t)
	})
}

// Simulated is Simulate for t.Run.
func Simulated(test func(t *testing.T)) func(t *testing.T) {
	return func(t *testing.T) { Simulate(t, test) }
}

// warmJournals lets package journal make its encoder and its decoder: those of a bubble are of no use outside.
func warmJournals(t *testing.T) {
	enc, b, err := journal.Begin(journal.Header{
		Entry:    history.Ref{Name: history.Name{Epoch: 1}, SHA256: history.Hash{1}},
		Boundary: history.Boundary{Position: filestorage.MagicSize, EndHash: history.Hash{1}},
	})
	require.NoError(t, err)
	b = enc.Append(b, journal.Frame{Start: filestorage.MagicSize, End: 4096 + filestorage.MagicSize,
		Raw: make([]byte, 4096)})
	var dec journal.Decoder
	for len(b) > 0 {
		_, n, err := dec.Next(b)
		require.NoError(t, err)
		b = b[n:]
	}
}
