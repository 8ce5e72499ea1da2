package retention

import (
	"cmp"
	"fmt"
	"iter"
	"slices"
	"strconv"
	"strings"
	"time"

	"zodbrepl/incremental/history"
	"zodbrepl/incremental/internal/layout"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/text/units"
)

// Keep says which moments of a repository stay, in the words and the meaning of restic. Each increment is a moment.
// Of the moments of an hour, a day and so on, in local time, the newest one counts. While a word has some left to
// keep, it also keeps the oldest moment.
type Keep struct {
	Last    int // that many moments; in each word -1 means all
	Hourly  int
	Daily   int
	Weekly  int
	Monthly int
	Yearly  int
	Within  Age // and all moments of that time before the newest
}

// Set sets the word of an option: keep-last, keep-within and so on.
func (k *Keep) Set(option, value string) (err error) {
	if option == "keep-within" {
		k.Within, err = ParseAge(value)
		return err
	}
	word := map[string]*int{"keep-last": &k.Last, "keep-hourly": &k.Hourly, "keep-daily": &k.Daily,
		"keep-weekly": &k.Weekly, "keep-monthly": &k.Monthly, "keep-yearly": &k.Yearly}[option]
	if word == nil {
		return fault.New(fault.Usage, "unknown option %s", option)
	}
	if *word, err = strconv.Atoi(value); err != nil {
		return fault.New(fault.Usage, "%q is not a whole number", value)
	}
	return nil
}

// Age is a time in calendar units.
type Age struct{ Years, Months, Days, Hours, Minutes int }

// ParseAge parses an age as restic writes it, 1y5m7d2h, or with other names of the units: "2 weeks", 6mo.
func ParseAge(text string) (a Age, err error) {
	age, err := units.ParseAge(text)
	if err != nil {
		if n, noNumber := strconv.Atoi(text); noNumber == nil && n > 0 {
			return Age{}, fault.New(fault.Usage, "%q is not a valid age: it has no unit", text).
				Remedy("for days, write %dd; other units are h, w, mo and y", n)
		}
		return Age{}, fault.New(fault.Usage, "%q is not a valid age", text).Remedy("%s", err.Error())
	}
	return Age(age), nil
}

// String returns the form that ParseAge parses.
func (a Age) String() string {
	var b strings.Builder
	for _, part := range []struct {
		n    int
		unit string
	}{{a.Years, "y"}, {a.Months, "mo"}, {a.Days, "d"}, {a.Hours, "h"}, {a.Minutes, "min"}} {
		if part.n > 0 {
			fmt.Fprintf(&b, "%d%s", part.n, part.unit)
		}
	}
	return b.String()
}

// Before returns the time of that age at t.
func (a Age) Before(t time.Time) time.Time {
	return t.AddDate(-a.Years, -a.Months, -a.Days).
		Add(-time.Duration(a.Hours) * time.Hour).Add(-time.Duration(a.Minutes) * time.Minute)
}

// words is a set of the words of Keep, by their places in wordNames.
type words uint8

var wordNames = [...]string{"last", "hourly", "daily", "weekly", "monthly", "yearly", "within"}

func (w words) names() (names []string) {
	for i, name := range wordNames {
		if w&(1<<i) != 0 {
			names = append(names, name)
		}
	}
	return names
}

// keeps returns for each of several moments, the newest first, the words that keep it.
func (k Keep) keeps(moments iter.Seq[time.Time]) []words {
	left := [...]int{k.Last, k.Hourly, k.Daily, k.Weekly, k.Monthly, k.Yearly}
	var last [len(left)]int // the period of the moment that each has kept last
	pause, n := longestPause(moments)
	kept, skipped := make([]words, 0, n), time.Duration(0)
	var before, within time.Time
	for at := range moments {
		i := len(kept)
		if at = at.Local(); i == 0 {
			within = k.Within.Before(at)
		} else {
			skipped += max(before.Sub(at)-pause, 0)
		}
		kept, before = append(kept, 0), at
		year, month, day := at.Date()
		weekYear, week := at.ISOWeek()
		date := (year*100+int(month))*100 + day
		for w, period := range [...]int{i + 1, date*100 + at.Hour(), date, weekYear*100 + week, date / 100, year} {
			if left[w] != 0 && (period != last[w] || i == n-1) {
				last[w], left[w] = period, max(left[w]-1, -1) // -1 stays
				kept[i] |= 1 << w
			}
		}
		if k.Within != (Age{}) && at.Add(skipped).After(within) {
			kept[i] |= 1 << len(left)
		}
	}
	return kept
}

// Retains reports for each of several recovery points, the newest first, whether the policy selects it.
func (k Keep) Retains(points []time.Time) []bool {
	retained := make([]bool, len(points))
	for i, by := range k.keeps(slices.Values(points)) {
		retained[i] = by != 0
	}
	return retained
}

// longestPause returns the longest pause between moments that --keep-within counts whole: the second longest, at least
// a day. If a clock is a year ahead, the first moment with that time must not make all others old.
// It also returns the number of moments.
func longestPause(moments iter.Seq[time.Time]) (_ time.Duration, n int) {
	first, second := 24*time.Hour, 24*time.Hour
	var before time.Time
	for at := range moments {
		if gap := before.Sub(at); n > 0 {
			first, second = max(first, gap), max(second, min(first, gap))
		}
		before, n = at, n+1
	}
	return second, n
}

// file is a stored increment as its name tells it.
type file struct {
	stamp  int64 // seconds since 1970
	isFull bool
}

func (f file) compare(stamp int64) int { return cmp.Compare(f.stamp, stamp) }

// filesIn returns the increments among sorted names.
func filesIn(names iter.Seq[string]) (files []file) {
	for name := range names {
		if inc, ok := repository.ParseFileName(name); ok {
			files = append(files, file{inc.Stamp.Time().Unix(), inc.Kind == history.Full})
		}
	}
	return files
}

// keepsFiles is keeps for files, which are given with the oldest first.
func (k Keep) keepsFiles(files []file) []words {
	return k.keeps(func(yield func(time.Time) bool) {
		for i := len(files) - 1; i >= 0 && yield(time.Unix(files[i].stamp, 0)); i-- {
		}
	})
}

// nothingIsOld reports whether every chain stays, as far as the names of the files tell. Increments without a file are
// no moments then, so that a chain may go a little later.
func (p *prune) nothingIsOld(names iter.Seq[string]) bool {
	expires := p.Quarantine != Age{}
	if p.Orphans || expires && (p.Local != "" || isBucket(p.removal.place)) {
		return false
	}
	files := filesIn(names)
	for name := range names {
		stamp := repository.StampOf(name)
		_, hasData := slices.BinarySearchFunc(files, stamp.Time().Unix(), file.compare)
		switch {
		case expires && strings.HasPrefix(name, layout.QuarantinePrefix):
			return false
		case p.isFarAhead(stamp.Time()): // the names tell no age
			return false
		case strings.HasSuffix(name, layout.BlobsExt) && !hasData: // a run may have died that was removing blobs
			return false
		}
	}
	kept, newest, stays := p.Keep.keepsFiles(files), true, false
	for i, f := range slices.Backward(files) {
		stays = stays || newest || kept[len(files)-1-i] != 0
		if !stays && (p.CutChains || f.isFull) {
			return false
		}
		if f.isFull {
			newest, stays = false, false
		}
	}
	return true
}
