package page

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"zodbrepl/incremental/finding/triage"
)

// A picture has columns of which each is an amount, and is stretched to the width of the screen.
const (
	columns = 144
	rows    = 100
)

// steps returns the path of the area below the columns.
func steps(heights []float64) string {
	var b strings.Builder
	open := false
	for i, h := range heights {
		switch {
		case h > 0 && !open:
			fmt.Fprintf(&b, "M%d %d", i, rows)
		case h <= 0 && open:
			fmt.Fprintf(&b, "V%dz", rows)
		}
		if open = h > 0; open {
			fmt.Fprintf(&b, "V%dh1", rows-int(min(max(h, 0.01), 1)*rows))
		}
	}
	if open {
		fmt.Fprintf(&b, "V%dz", rows)
	}
	return b.String()
}

// lagView is the picture of the last day: the longest delay in each ten minutes.
type lagView struct {
	Title string
	Text  string
	Areas []area // by level
	Limit int    // row of the line of the limit; 0: there is none
	Ticks []tick
	Notes []string
}

// area is a part of a picture in the colour of its level.
type area struct {
	Level triage.Level
	Path  string
}

// tick is a name on the axis of time.
type tick struct{ At, Anchor, Name string }

// lastTick returns the end of an axis whose picture was read at that moment.
func (m Moment) lastTick() tick {
	if m.IsOld() {
		return tick{"100%", "end", m.String()}
	}
	return tick{"100%", "end", "now"}
}

// usualLimit is the height of the picture at least, so that a usual lag looks as calm as it is.
const usualLimit = 15 * time.Minute

// backupLag shows how long transactions have waited for a backup.
func backupLag(d Database, now time.Time) lagView {
	delays, read := d.Past.Delays, d.Past.readAt(now)
	if d.IsOld {
		read.Time = earlier(read.Time, d.Read)
	}
	if !d.Waiting.IsZero() {
		delays = append(slices.Clip(delays), Delay{Since: d.Waiting, Until: read.Time})
	}
	return lagOf("Waiting for a backup", delays, d.MaxWait, read)
}

// lagOf shows the delays of the day before they were read. limit is 0 if there is none.
func lagOf(title string, delays []Delay, limit time.Duration, read Moment) lagView {
	sure, perhaps := lagsOf(delays, read.Time)
	longest := slices.Max(sure)
	top := float64(max(longest, limit, usualLimit)) * 1.1
	heights := map[triage.Level][]float64{}
	levels := []triage.Level{triage.Unknown, triage.OK, triage.Warning, triage.Critical}
	for _, level := range levels {
		heights[level] = make([]float64, columns)
	}
	for i, lag := range sure {
		level := triage.OK
		if limit > 0 && lag > limit {
			level = triage.Critical
		} else if limit > 0 && lag > limit/2 {
			level = triage.Warning
		}
		heights[level][i] = float64(lag) / top
		heights[triage.Unknown][i] = float64(perhaps[i]) / top
	}
	period := ", last 24 hours"
	if read.IsOld() {
		period = ", 24 hours up to " + read.Seconds()
	}
	v := lagView{Title: title + period, Text: "At most " + span(max(longest, time.Second)),
		Ticks: []tick{{"0%", "start", Moment{read.Add(-day), read.Now}.String()},
			{"50%", "middle", Moment{read.Add(-day / 2), read.Now}.String()}, read.lastTick()}}
	for _, level := range levels {
		v.Areas = append(v.Areas, area{level, steps(heights[level])})
	}
	if limit > 0 {
		v.Limit = rows - int(rows*float64(limit)/top)
		v.Text += ", and the limit is " + span(limit)
	}
	if slices.Max(perhaps) > usualLimit {
		v.Notes = append(v.Notes, "Grey: an upper bound, as for the transactions that a full backup has copied.")
	}
	return v
}

// lagsOf returns the longest delay in each column of the last day, and the longest one that may have been shorter.
func lagsOf(delays []Delay, now time.Time) (sure, perhaps []time.Duration) {
	sure, perhaps = make([]time.Duration, columns), make([]time.Duration, columns)
	for _, d := range delays {
		lags := sure
		if d.AtMost {
			lags = perhaps
		}
		for i := range lags {
			end := now.Add(-day / columns * time.Duration(columns-1-i))
			if d.Since.Before(end) && d.Until.After(end.Add(-day/columns)) {
				lags[i] = max(lags[i], earlier(d.Until, end).Sub(d.Since))
			}
		}
	}
	return sure, perhaps
}

func earlier(a, b time.Time) time.Time {
	if a.Before(b) {
		return a
	}
	return b
}
