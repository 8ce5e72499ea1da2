package streams

import (
	"context"
	"iter"
	"math"
	"slices"
	"sync"
)

// ForEach calls do for each value, n at the same time. Unlike in Ahead, a slow call holds up no other. It returns the
// first error in the order of the values: the calls before that one are finished, and the later ones are cancelled.
// No goroutine is left when it returns.
func ForEach[T any](ctx context.Context, values iter.Seq2[T, error], n int, do func(context.Context, T) error) error {
	type call struct {
		index int
		value T
		err   error
	}
	ctx, cancel := context.WithCancel(ctx)
	work, done := make(chan call, n), make(chan call, n)
	var workers sync.WaitGroup
	defer func() {
		cancel()
		close(work)
		workers.Wait()
	}()
	worker := func() {
		for c := range work {
			c.err = do(ctx, c.value)
			done <- c
		}
	}
	var running []int // indexes, in order
	next, failed := 0, call{index: math.MaxInt}
	await := func() {
		c := <-done
		running = slices.DeleteFunc(running, func(index int) bool { return index == c.index })
		if c.err != nil && c.index < failed.index {
			failed = c
		}
	}
	for value, err := range values {
		if err != nil {
			failed = call{index: next, err: err}
			break
		}
		if next < n {
			workers.Go(worker)
		}
		work <- call{index: next, value: value}
		running, next = append(running, next), next+1
		for len(running) == n || len(done) > 0 {
			await()
		}
		if failed.err != nil {
			break
		}
	}
	for len(running) > 0 && running[0] < failed.index {
		await()
	}
	return failed.err
}
