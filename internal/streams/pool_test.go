package streams

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

func TestAPoolHasNoMoreThanWereInUseAtOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		made := 0
		p := Pool[*int]{Make: func() *int { made++; return new(int) }}
		for range 100 { // three at once, in goroutines that come and go
			given := make(chan *int, 3)
			for range 3 {
				v := p.Get()
				go func() { given <- v }()
			}
			for range 3 {
				p.Put(<-given)
			}
		}
		require.Equal(t, 3, made)
		require.Len(t, p.free, 3)
	})
}

func TestAPoolThatMakesNothingGivesZeroValues(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var p Pool[*int]
		require.Nil(t, p.Get())
		one := new(int)
		p.Put(one)
		require.Same(t, one, p.Get())
		require.Nil(t, p.Get())
	})
}

func TestAPoolDropsWhatNobodyUses(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var p Pool[*int]
		for range 10 {
			p.Put(new(int))
			time.Sleep(unused / 2)
		}
		p.mu.Lock()
		require.Len(t, p.free, 10)
		p.mu.Unlock()
		time.Sleep(2 * unused)
		synctest.Wait()
		p.mu.Lock()
		defer p.mu.Unlock()
		require.Empty(t, p.free)
	})
}
