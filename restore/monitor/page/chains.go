package page

import (
	"cmp"
	"fmt"
	"math"
	"time"

	"zodbrepl/internal/fault"
	"zodbrepl/internal/text/units"
)

// chainsView is the picture of the backups: a row for each chain, on a common axis of time with more room
// for what is younger.
type chainsView struct {
	Text  string
	Rows  []chainView // the newest first
	Ticks []tick
}

type chainView struct {
	Name, Count, Size         string
	Span, Fulls, Deltas, Gone string // paths
}

// counted is a chain with the number of its increments.
type counted struct {
	ChainSpan
	count int
}

// maxChains is the number of rows. The last one has all older chains.
const maxChains = 6

// lastTick is the part of the axis that may have labels. The rest keeps them apart from "now" in a narrow window.
const lastTick = 0.8

func chainsOf(p Past, read Moment) *chainsView {
	now := read.Time
	if len(p.Chains) == 0 {
		return nil
	}
	oldest, count, greatest := now, 0, int64(2)
	var chains []counted
	var blobs int64 // each is stored once, as in the size of the repository
	for n, c := range p.Chains {
		chains = append(chains, counted{c, cmp.Or(p.counts[n], len(c.Increments))})
		oldest = earlier(oldest, c.Increments[0].At)
		count += chains[n].count
		stored := int64(0)
		for _, i := range c.Increments {
			stored += i.Stored
		}
		greatest, blobs = max(greatest, stored), max(blobs, c.Blobs)
	}
	v := &chainsView{Text: fmt.Sprintf("%s since %s", fault.Count(count, "increment"), Moment{oldest, read.Now})}
	if blobs > 0 {
		v.Text += fmt.Sprintf(", and at least %s of blobs", units.Bytes(blobs))
	}
	total := max(now.Sub(oldest), time.Minute)
	at := func(t time.Time) float64 { // 0 for the oldest, 1 for now, and for what a wrong clock has put behind it
		return 1 - math.Log1p(min(max(now.Sub(t), 0), total).Hours())/math.Log1p(total.Hours())
	}
	for _, t := range []struct {
		name string
		age  time.Duration
	}{{"1 hour", time.Hour}, {"1 day", day}, {"1 week", 7 * day}, {"1 month", 30 * day}, {"1 year", 365 * day}} {
		if x := at(now.Add(-t.age)); x > 0.05 && x < lastTick {
			v.Ticks = append(v.Ticks, tick{fmt.Sprintf("%.0f%%", 100*x), "middle", t.name})
		}
	}
	v.Ticks = append(v.Ticks, read.lastTick())
	for rest := chains; len(rest) > 0; {
		n := 1
		if len(v.Rows) == maxChains-1 {
			n = len(rest)
		}
		v.Rows = append(v.Rows, rowOf(rest[len(rest)-n:], at, greatest, read.Now))
		rest = rest[:len(rest)-n]
	}
	return v
}

// rowOf returns the row of a chain, or of several old ones.
func rowOf(chains []counted, at func(time.Time) float64, greatest int64, now time.Time) chainView {
	var stored [3][columns]int64 // of the deltas, of the fulls, and of what the next prune removes
	var all int64
	increments, removed := 0, 0
	column := func(t time.Time) int { return min(int(at(t)*columns), columns-1) }
	for _, c := range chains {
		increments += c.count
		removed += c.Removed
		for i, made := range c.Increments {
			kind := 0
			if c.Removed == c.count || i > 0 && i >= len(c.Increments)-c.Removed {
				kind = 2
			} else if i == 0 {
				kind = 1
			}
			stored[kind][column(made.At)] += max(made.Stored, 1)
			all += made.Stored
		}
	}
	heights := func(of [columns]int64) string {
		h := make([]float64, columns)
		for i, n := range of {
			if n > 0 { // a full is thousands of times as large as a delta
				h[i] = max(math.Log(float64(n))/math.Log(float64(greatest)), 0.1)
			}
		}
		return steps(h)
	}
	first, last := chains[0].Increments[0], chains[len(chains)-1].Increments
	begin := column(first.At)
	width := max(column(last[len(last)-1].At)-begin, 1)
	v := chainView{Name: Moment{first.At, now}.String(), Deltas: heights(stored[0]), Fulls: heights(stored[1]),
		Gone:  heights(stored[2]),
		Span:  fmt.Sprintf("M%d %dh%dv-4h-%dz", begin, rows, width, width),
		Count: fault.Count(increments, "increment"), Size: units.Bytes(all)}
	if removed > 0 {
		v.Count += fmt.Sprintf(", %d expire", removed)
	}
	if len(chains) > 1 {
		v.Name = fmt.Sprintf("%d older chains", len(chains))
	}
	return v
}

// nextPrune says what the next prune removes.
func (p Past) nextPrune() string {
	removed := 0
	for _, c := range p.Chains {
		removed += c.Removed
	}
	if removed == 0 {
		return "the next prune removes none"
	}
	return fmt.Sprintf("the next prune removes %d", removed)
}
