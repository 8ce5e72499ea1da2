package roster

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
)

func TestWhichStatusHasEnded(t *testing.T) {
	noon := time.Date(2026, 3, 1, 12, 0, 0, 0, time.UTC)
	status := repository.StandbyStatus{Node: "b1", Host: "b", Data: "/Data.fs", Lineage: "site", Epoch: 2,
		Role: "standby", Updated: noon}
	status.Entry.Name = history.Name{Epoch: 2, Number: 5}

	promotion := func(node string, epoch int, after time.Duration) *history.Entry {
		return &history.Entry{Kind: history.Promoted, Lineage: "site", Name: history.Name{Epoch: epoch}, Node: node,
			Host: node[:1], Path: "/Data.fs", Created: noon.Add(after)}
	}
	promoted := func(all ...*history.Entry) Facts { return Facts{Promotions: all} }
	reported := func(node string, number int64, after time.Duration) Facts {
		return Facts{Reports: []Report{{Node: node, Host: node[:1], Data: "/Data.fs", Lineage: "site",
			Entry: history.Name{Epoch: 2, Number: number}, Updated: noon.Add(after)}}}
	}
	const hour = time.Hour
	successor := promotion("c1", 4, 2*hour)

	for name, c := range map[string]struct {
		facts    Facts
		hasEnded bool
	}{
		"nothing else is known":                     {Facts{Reports: ReportsOf(status)}, false},
		"it is the master":                          {promoted(promotion("b1", 3, hour)), true},
		"it is the master, and its clock was ahead": {promoted(promotion("b1", 3, -hour)), true},
		"it is the master, with another id":         {promoted(promotion("b2", 3, hour)), true},
		"it has been the master since":              {promoted(promotion("b1", 3, hour), successor), true},
		"it has rejoined after its own epoch":       {promoted(promotion("b1", 2, -hour), successor), false},
		"it replays an epoch before its own":        {promoted(promotion("b1", 3, -hour), successor), false},
		"it was built anew after its promotion":     {promoted(promotion("b2", 3, -hour)), false},
		"another node was promoted":                 {promoted(successor), false},
		"it follows another copy":                   {reported("b1", 5, time.Second), true},
		"it has followed another copy before":       {reported("b1", 5, -hour), false},
		"its clock was ahead in another copy":       {reported("b1", 4, hour), false},
		"it follows another copy with another id":   {reported("b2", 9, 24*hour), true},
		"a clone follows another copy":              {reported("b2", 9, hour), false},
		"another standby has reported since":        {reported("c1", 9, 48*hour), false},
	} {
		require.Equal(t, c.hasEnded, c.facts.HasEnded(status), name)
	}

	status.Role = "promoted"
	require.False(t, reported("b1", 9, hour).HasEnded(status), "an old master learns of the promotion from it")
}
