package main

import (
	"fmt"
	"maps"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"zodbrepl/internal/testing/s3test"
	"zodbrepl/internal/testing/testkit"
)

// writesPerKey is the limit of docs/format-bucket.md.
const writesPerKey = 500

const meteredStandby = " B --from READ --node-name b --config standby.yaml"

func newVersionedSite(t *testing.T) *meteredSite {
	s := newMeteredSite(t)
	s.memory.With(func(c *s3test.Contents) { c.IsVersioned = true })
	s.run(0, "backup")
	s.run(0, "watch --once"+meteredStandby)
	return s
}

// age makes it look as if each key that counts its writes had got so many more.
func (s *meteredSite) age(writes int) {
	const count = "X-Amz-Meta-Zodbrepl-Writes=%d"
	s.memory.With(func(c *s3test.Contents) {
		for key, o := range c.Objects {
			var had int
			if _, err := fmt.Sscanf(o.Metadata, count, &had); err == nil {
				now := min(had+writes, writesPerKey-1)
				o.Metadata = fmt.Sprintf(count, now)
				c.Objects[key] = o
				c.Versions[key] += now - had
			}
		}
	})
}

// Each day stands for a year: the keys that count their writes age by that much. Any other key that gets a version
// each day would pass every limit in the end.
func TestNoKeyOfAVersionedBucketGrowsWithTime(t *testing.T) {
	s := newVersionedSite(t)
	days := testkit.Size(5, 60)
	for day := range days {
		s.addBlobs(1)
		s.run(0, "backup --full")
		s.run(0, "watch --once"+meteredStandby)
		s.wait(time.Hour)
		s.addBlobs(1)
		s.run(0, "backup")
		s.run(0, "drill -r READ --config standby.yaml --scratch out")
		s.run(0, "prune -r READ --keep-last 1 --config standby.yaml") // the standby holds a chain on some days
		if day%2 == 0 {
			s.run(0, "watch --once"+meteredStandby)
			s.run(0, "wait --timeout 1m")
			s.run(0, "verify")
		}
		if day%3 == 2 {
			s.run(0, "retire b --discard")
		}
		s.age(365)
		s.wait(23 * time.Hour)
	}

	s.memory.With(func(c *s3test.Contents) {
		moved := map[string]bool{}
		for key, versions := range c.Versions {
			if file, _, ok := strings.Cut(key, ".generations/"); ok {
				moved[file] = true
			}
			if c.Objects[key].Metadata != "" {
				require.LessOrEqual(t, versions, writesPerKey, key)
			} else {
				require.LessOrEqual(t, versions, 3, key)
			}
		}
		require.GreaterOrEqual(t, len(moved), 4, "the status, the news, the probe, the mark of a drill: %v",
			maps.Keys(moved))
		require.Zero(t, moved["site/zodbrepl.site"])
	})
}

func TestAStatusThatHasMovedIsCurrentAndCostsNoMoreRequests(t *testing.T) {
	s := newVersionedSite(t)
	commit := func() {
		s.wait(time.Minute)
		s.addBlobs(1)
		s.run(0, "backup")
		s.run(0, "watch --once"+meteredStandby)
	}
	quiet := func() (all [3][2]float64) {
		s.wait(time.Hour)
		for i, line := range []string{"status", "status" + meteredStandby, "backup"} {
			s.run(0, line)
			n := s.measure(line)
			all[i] = [2]float64{n.reads, n.lists + n.writes}
		}
		return all
	}
	commit()
	before := quiet()

	for range 3 {
		s.age(writesPerKey)
		s.run(0, "drill -r READ --config standby.yaml --scratch out") // it changes the news
		commit()
		s.run(0, "wait --timeout 1m")
	}
	require.Equal(t, before, quiet())

	s.age(writesPerKey)
	commit()
	commit()
	require.Regexp(t, `standby.*up to date`, s.run(0, "status"))
}
