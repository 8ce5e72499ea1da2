package streams

import (
	"context"
	"io"
	"iter"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

// countTo yields the numbers below n, and then the error, if there is one.
func countTo(n int, err error) iter.Seq2[int, error] {
	return func(yield func(int, error) bool) {
		for i := range n {
			if !yield(i, nil) {
				return
			}
		}
		if err != nil {
			yield(0, err)
		}
	}
}

func TestForEachPassesASlowCallAndWaitsForIt(t *testing.T) {
	for _, ofList := range []error{nil, io.ErrUnexpectedEOF} {
		synctest.Test(t, func(t *testing.T) {
			var ended, afterTenSeconds atomic.Int64
			err := ForEach(t.Context(), countTo(100, ofList), 4, func(ctx context.Context, i int) error {
				if i == 0 {
					time.Sleep(10500 * time.Millisecond)
					afterTenSeconds.Store(ended.Load())
					time.Sleep(time.Hour)
				}
				if time.Sleep(time.Second); ctx.Err() == nil {
					ended.Add(1)
				}
				return nil
			})
			require.Equal(t, ofList, err)
			require.EqualValues(t, 30, afterTenSeconds.Load())
			require.EqualValues(t, 100, ended.Load())
		})
	}
}

func TestForEachReturnsTheFirstErrorInOrderAndCancelsLaterCalls(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var ended atomic.Int64
		require.Equal(t, io.EOF, ForEach(t.Context(), countTo(100, nil), 5, func(ctx context.Context, i int) error {
			defer ended.Add(1)
			if i > 3 {
				<-ctx.Done()
				return ctx.Err()
			}
			time.Sleep([]time.Duration{4, 2, 1, 3}[i])
			return []error{ctx.Err(), io.EOF, io.ErrShortWrite, io.ErrClosedPipe}[i]
		}))
		require.EqualValues(t, 5, ended.Load())
	})
}
