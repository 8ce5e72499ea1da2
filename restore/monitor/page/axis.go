package page

import (
	"fmt"
	"math"
	"time"
)

func percent(x float64) string { return fmt.Sprintf("%.2f%%", 100*x) }

// axis is a logarithmic scale of age, on which both the last minutes and the last months have room.
type axis struct {
	begin, end time.Time
	unit       time.Duration // up to this age the scale is about linear
}

func newAxis(begin, end time.Time) axis {
	begin = earlier(begin, end.Add(-time.Minute))
	return axis{begin, end, min(end.Sub(begin)/4, 30*time.Minute)}
}

func (a axis) log(t time.Time) float64 {
	return math.Log1p(max(a.end.Sub(t), 0).Seconds() / a.unit.Seconds())
}

// at returns 0 for the beginning, and 1 for the end and for what a wrong clock has put after it.
func (a axis) at(t time.Time) float64 { return max(1-a.log(t)/a.log(a.begin), 0) }

// dayTick is a tick with a time above a date. A narrow window has no room for one that IsExtra.
type dayTick struct {
	At, Anchor, Time, Day string
	IsExtra               bool
}

// ticks returns round times at about even distances.
func (a axis) ticks(read Moment) []dayTick {
	name := func(at float64, anchor string, t time.Time, step time.Duration) dayTick {
		t = t.In(zone())
		d := dayTick{At: percent(at), Anchor: anchor, Time: t.Format("15:04"), Day: t.Format("2 Jan")}
		switch {
		case step < time.Minute:
			d.Time = t.Format(time.TimeOnly)
		case a.end.Sub(t) > 300*day:
			d.Time, d.Day = d.Day, t.Format("2006")
		}
		return d
	}
	ticks := []dayTick{name(0, "start", a.begin, time.Minute)}
	for i, want := range []float64{0.14, 0.27, 0.385, 0.5, 0.615, 0.73, 0.86} {
		exact := a.end.Add(-time.Duration(math.Expm1((1-want)*a.log(a.begin)) * float64(a.unit)))
		east := time.Duration(Moment{Time: exact}.Offset()) * time.Second
		for _, step := range []time.Duration{day, 6 * time.Hour, time.Hour, 30 * time.Minute, 10 * time.Minute,
			5 * time.Minute, time.Minute, 10 * time.Second, time.Second} {
			if t := exact.Add(east).Round(step).Add(-east); math.Abs(a.at(t)-want) < 0.018 {
				d := name(a.at(t), "middle", t, step)
				d.IsExtra = i%2 == 0
				ticks = append(ticks, d)
				break
			}
		}
	}
	end := name(1, "end", a.end, time.Minute)
	if !read.IsOld() {
		end.Time, end.Day = "now", read.Text("MST")
	}
	return append(ticks, end)
}
