package retention

import (
	"cmp"
	"context"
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
	"zodbrepl/internal/units"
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
	}{{a.Years, "y"}, {a.Months, "m"}, {a.Days, "d"}, {a.Hours, "h"}, {a.Minutes, "min"}} {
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

// newestOfLog returns the index of the newest chain that the log names, -1 for none.
func (p *prune) newestOfLog() int {
	for i, c := range slices.Backward(p.chains) {
		if firstEntry(c.Increments) != nil {
			return i
		}
	}
	return -1
}

// firstEntry returns the first entry of some increments, nil when repozo alone has written them.
func firstEntry(incs []repository.Increment) *history.Record {
	for _, inc := range incs {
		if inc.Entry != nil {
			return inc.Entry
		}
	}
	return nil
}

// isNewest reports whether a chain is the newest one for some reader: for a recovery, for a standby, which follows the
// log, or for the real repozo, which goes by the stamps up to its clock.
func (p *prune) isNewest(i int) bool {
	if p.decisive[p.chains[i].Stamp] || i == p.inLog || i == len(p.chains)-1 {
		return true
	}
	return !p.isUnplaced(momentOf(p.chains[i].Increments[0])) && p.isUnplaced(momentOf(p.chains[i+1].Increments[0]))
}

// decide fills keep and the result.
func (p *prune) decide(standbys []repository.StandbyStatus) {
	kept := p.kept()
	var good history.Name // the oldest chain with good records of a damaged one that stays; zero: there is none
	for i, c := range slices.Backward(p.chains) {
		digest := p.digestOf(c)
		count := digest.count
		d := PrunedChain{Chain: c.Stamp, First: c.Increments[0].Made(p.now), Last: c.Last().Made(p.now),
			Increments: count, Stored: digest.stored, Reasons: []string{}}
		because := func(reason string, increments int) {
			if !slices.Contains(d.Reasons, reason) {
				d.Reasons = append(d.Reasons, reason)
			}
			p.keep[i] = max(p.keep[i], increments)
		}
		cuts := func() bool { return p.keep[i] == 0 || p.CutChains && p.keep[i] < count }
		if p.isNewest(i) {
			because("newest", count)
		}
		if p.Keep == (Keep{}) {
			because("all", count)
		}
		for n := count; n > 0; n-- {
			for _, word := range kept[i][n-1].names() {
				because(word, n)
			}
		}
		for _, pin := range p.pins {
			if pin.chain == c.Stamp {
				because(pin.reason(), pin.increments)
			}
		}
		for _, f := range p.forks {
			if f.chain == c.Stamp {
				because(f.reason(), count)
			}
		}
		for _, o := range p.orphans {
			if o.stays != "" && o.of == c.Stamp {
				because(o.stays, count)
			}
		}
		for _, s := range standbys {
			if last := c.Last().Entry; last != nil && last.Name.Compare(s.Entry.Name) > 0 && !p.isNewest(i) {
				because("standby "+s.Host, count)
			}
		}
		for _, reader := range p.readers.reasons(c, p.repo.IsAbridged(c.Stamp)) {
			because(reader, count)
		}
		first := firstEntry(c.Increments)
		if good != (history.Name{}) && (good.Number == 0 || first != nil && first.Compare(good) >= 0) {
			because("good records of a damaged chain", count)
		}
		if file := p.unlisted[c.Stamp]; file != "" && cuts() {
			because("unlisted "+file, count)
		}
		if f, ok := p.damage.needing(d.First); ok && cuts() {
			because(p.keptFor(f), count)
		}
		older, isDamaged := c.Increments[0].GoodChain()
		if isDamaged && p.keep[i] > 0 && (good == history.Name{} || older.Compare(good) < 0) {
			good = older
		}
		if p.keep[i] > 0 && !p.CutChains {
			p.keep[i] = count
		}
		if d.Removed = count - p.keep[i]; p.repo.IsAbridged(c.Stamp) {
			p.abridged, p.keep[i] = append(p.abridged, abridged{c, digest, p.keep[i]}), len(c.Increments)
		}
		p.res.Chains = append(p.res.Chains, d)
	}
	slices.Reverse(p.res.Chains)
	slices.Reverse(p.abridged)
	for _, o := range p.orphans {
		p.res.Chains = append(p.res.Chains, o.result(p.now))
	}
}

// cuts reports whether a chain loses an increment, unless a further reason retains it.
func (p *prune) cuts(i int) bool {
	return p.keep[i] == 0 || p.CutChains && p.keep[i] < len(p.chains[i].Increments)
}

// standbys returns the standbys that follow the repository and have applied something.
func (p *prune) standbys(ctx context.Context) (all []repository.StandbyStatus, err error) {
	if p.IgnoreStandbys {
		return nil, nil
	}
	statuses, problems, err := repository.ReadStandbyStatuses(ctx, p.repo.Source())
	if err == nil && len(problems) > 0 {
		err = problems[0]
	}
	if err != nil {
		return nil, fault.New(nil, "cannot read the positions of the standbys").Because(err).
			Keeping("nothing was removed").
			Remedy("%s\nto prune even the increments that a standby still needs, give --ignore-standbys",
				fault.UnlessLater(err, fault.Text("repair or remove that status file")))
	}
	for _, s := range statuses {
		if s.IsStandby() && s.Entry != (history.Ref{}) {
			all = append(all, s)
		}
	}
	return all, nil
}

// goes reports whether an entry is to be removed: it belongs to what goes of a chain, or stands behind that, such as
// the entry of an offer or of a stale increment, and before the next chain.
func (p *prune) goes(name history.Name) bool {
	if p.quarantined[name] {
		return false
	}
	for _, o := range p.orphans {
		if o.has(name) {
			return o.stays == ""
		}
	}
	for i, c := range slices.Backward(p.chains) {
		if first := firstEntry(c.Increments); first == nil || name.Compare(first.Name) < 0 {
			continue
		}
		if p.keep[i] == 0 {
			return true
		}
		if p.keep[i] == len(c.Increments) {
			return false
		}
		next := firstEntry(c.Increments[p.keep[i]:])
		return next != nil && name.Compare(next.Name) >= 0
	}
	return false // before every chain
}

// loose returns the files of the increments that go and have no entry: repozo made them.
func (p *prune) loose(ctx context.Context) (files []string) {
	add := func(file string) {
		files = append(files, file)
		if index := string(repository.StampOf(file)) + layout.IndexExt; p.repo.Has(index) {
			files = append(files, index)
		}
	}
	for i, c := range p.chains {
		going := c.Increments[p.keep[i]:]
		for _, inc := range going {
			if inc.Entry == nil {
				add(inc.File)
			}
		}
		if len(going) == 0 {
			continue
		}
		lines, _, _ := p.repo.Dat(ctx, c.Stamp) // its error is among the chain's problems
		for _, l := range lines {               // a delta of no bytes is no increment, but has a file
			if l.Start == l.End && l.Start > going[0].Start && p.repo.Has(l.File) &&
				repository.IsKnownName(l.File) && !p.past.Mentions(l.File) {
				add(l.File)
			}
		}
		if p.keep[i] == 0 && p.repo.Has(string(c.Stamp)+layout.DatExt) {
			files = append(files, string(c.Stamp)+layout.DatExt)
		}
	}
	return files
}

// keepsUnlisted reports whether an increment stays that has no list, so that it may name any blob: repozo made it, or
// others have removed the list.
func (p *prune) keepsUnlisted() bool {
	lost := func(inc repository.Increment) bool {
		list := inc.Entry.Data.Blobs
		return list != nil && !p.repo.Has(list.File)
	}
	for _, o := range p.orphans {
		if o.stays != "" && slices.ContainsFunc(o.incs, lost) {
			return true
		}
	}
	for i, c := range p.chains {
		if slices.ContainsFunc(c.Increments[:p.keep[i]], func(inc repository.Increment) bool {
			return inc.Entry == nil || lost(inc)
		}) {
			return true
		}
	}
	return p.hidesIncrements
}
