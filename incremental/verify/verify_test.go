package verify

import (
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/incremental/codec"
)

func TestALargeIncrementTakesAllJobsAndASmallOneOne(t *testing.T) {
	for _, c := range []struct {
		raw        int64
		jobs, want int
	}{{0, 3, 1}, {codec.MemberSize - 1, 3, 1}, {codec.MemberSize, 3, 2}, {1 << 40, 3, 3}, {1 << 40, 1, 1}} {
		require.Equal(t, c.want, jobsFor(c.raw, c.jobs), "%d bytes, %d jobs", c.raw, c.jobs)
	}
}
