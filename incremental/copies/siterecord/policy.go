package siterecord

import (
	"maps"
	"strconv"
	"strings"
	"time"

	"zodbrepl/incremental/retention"
)

// Policy is what a master's settings say about one target.
type Policy struct {
	Keep     retention.Keep
	Prunes   bool   // the master applies Keep to the target each day
	TimeZone string // "": not set
}

func (p Policy) stored() settings {
	return settings{Keep: rulesOf(p.Keep), Prunes: p.Prunes, TimeZone: p.TimeZone}
}

func (s settings) hasSameRetention(other settings) bool {
	return s.Prunes == other.Prunes && maps.Equal(s.Keep, other.Keep)
}

// Rule is a setting of a retention policy, such as keep-within with 14d.
type Rule struct{ Name, Value string }

const (
	keepLast   = "keep-last"
	keepWithin = "keep-within"
	all        = "-1" // as a number of recovery points
)

// Rules returns the settings that make up a policy.
func Rules(k retention.Keep) (list []Rule) {
	if age := k.Within.String(); age != "" {
		list = append(list, Rule{keepWithin, age})
	}
	counts := []int{k.Last, k.Hourly, k.Daily, k.Weekly, k.Monthly, k.Yearly}
	for i, period := range strings.Fields("last hourly daily weekly monthly yearly") {
		if counts[i] != 0 {
			list = append(list, Rule{"keep-" + period, strconv.Itoa(counts[i])})
		}
	}
	return list
}

// rules has the values of a policy by the names of their settings.
type rules map[string]string

func rulesOf(k retention.Keep) rules {
	r := rules{}
	for _, rule := range Rules(k) {
		// Stored rules are compared as text, so months keep the spelling of the first records.
		r[rule.Name] = strings.Replace(rule.Value, "mo", "m", 1)
	}
	return r
}

func (r rules) parse() (k retention.Keep, err error) {
	for name, value := range r {
		if err := k.Set(name, value); err != nil {
			return retention.Keep{}, err
		}
	}
	return k, nil
}

func (r rules) areValid() bool {
	k, err := r.parse()
	return err == nil && min(k.Last, k.Hourly, k.Daily, k.Weekly, k.Monthly, k.Yearly) >= -1
}

// beyond returns the rules that retain more than the same rule of another policy.
func (r rules) beyond(other rules) rules {
	longer := rules{}
	for name, value := range r {
		if other[keepLast] != all && isLonger(name, value, other[name]) {
			longer[name] = value
		}
	}
	return longer
}

// isLonger compares two valid values of a rule. The second may be "".
func isLonger(name, a, b string) bool {
	if name == keepWithin {
		first, _ := retention.ParseAge(a)
		second, _ := retention.ParseAge(b)
		sometime := time.Date(2001, time.February, 1, 0, 0, 0, 0, time.UTC) // the month before it has 31 days
		return first.Before(sometime).Before(second.Before(sometime))
	}
	first, _ := strconv.Atoi(a)
	second, _ := strconv.Atoi(b)
	return b != all && (a == all || first > second)
}

// retained returns the record's own rules, extended by the inherited ones.
func (r record) retained() rules {
	both := rules{}
	maps.Copy(both, r.Keep)
	maps.Copy(both, r.Inherited.beyond(r.Keep))
	return both
}

// inheritedBy returns the rules that a master with some settings takes over from this record. A new master inherits
// every longer rule, and keeps it until a person changes that rule in its settings.
func (r record) inheritedBy(m master, own settings) rules {
	switch {
	case r.Lineage != m.Lineage:
		return nil
	case r.master != m && own.Prunes && !r.Prunes && len(r.Keep) > 0: // it has spared this target
		return rules{keepLast: all}.beyond(own.Keep)
	case r.master != m:
		return r.retained().beyond(own.Keep)
	}

	inherited := r.Inherited.beyond(own.Keep)
	maps.DeleteFunc(inherited, func(name, value string) bool {
		keepsAll := name == keepLast && value == all // any new policy replaces that
		return own.Keep[name] != r.Keep[name] || keepsAll && !maps.Equal(own.Keep, r.Keep)
	})
	return inherited
}
