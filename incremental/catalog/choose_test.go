package catalog

import (
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/filestorage"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
)

func TestWeigh(t *testing.T) {
	const newest, moment = 0, 100
	type change func(*Candidate)
	// copyOf is a copy whose log ends with an entry, and that has transactions up to a tid.
	copyOf := func(at filestorage.TID, epoch int, number int64, upto filestorage.TID, changes ...change) Candidate {
		head := history.Name{Epoch: epoch, Number: number}
		c := Candidate{Location: Location{Lineage: "ours", Epoch: epoch, Entry: head, Upto: upto, Ends: upto < at,
			head: head, listed: head, at: Moment{TID: at}, Fulls: []repository.Increment{{MD5: "1"}}}}
		for _, change := range changes {
			change(&c)
		}
		return c
	}
	fails := func(c *Candidate) { c.Err = ErrMomentMissing }
	damagedEntry := func(c *Candidate) { c.Err, c.listed = ErrMomentMissing, c.head.Next().Next() }
	foreign := func(c *Candidate) { c.Lineage = "theirs" }
	ofRepozo := func(c *Candidate) { c.Lineage, c.Fulls = "", []repository.Increment{{MD5: "2"}} }
	empty := Candidate{Err: ErrMomentMissing}
	for _, c := range []struct {
		name       string
		own, other Candidate
		want       Verdict
	}{
		{"the new master has the newest state", copyOf(newest, 1, 9, 50), copyOf(newest, 2, 1, 60), Better},
		{"also if the former one has a later tid", copyOf(newest, 1, 9, 70), copyOf(newest, 2, 1, 60), Better},
		{"a former master never has", copyOf(newest, 2, 1, 60), copyOf(newest, 1, 9, 70), NoBetter},
		{"a target from before a rollback has not", copyOf(newest, 1, 9, 50), copyOf(newest, 1, 8, 70), NoBetter},
		{"an equal copy is not used", copyOf(newest, 1, 9, 50), copyOf(newest, 1, 9, 50), NoBetter},
		{"a copy has the damaged entries", copyOf(newest, 1, 7, 0, damagedEntry), copyOf(newest, 1, 9, 50), Better},
		{"a copy has only some of them", copyOf(newest, 1, 7, 0, damagedEntry), copyOf(newest, 1, 8, 50), EndsBefore},
		{"an equal log may hide a journal", copyOf(newest, 1, 9, 0, fails), copyOf(newest, 1, 9, 50), EndsBefore},
		{"an empty repository may be a mount point", empty, copyOf(newest, 1, 9, 50), EndsBefore},
		{"a copy has a pruned moment", copyOf(moment, 1, 9, 0, fails), copyOf(moment, 1, 9, moment), Better},
		{"a copy ends before it", copyOf(moment, 1, 9, 0, fails), copyOf(moment, 1, 5, 50), EndsBefore},
		{"a copy comes nearer to it", copyOf(moment, 1, 5, 50), copyOf(moment, 1, 6, 60), Better},
		{"a copy does not have it", copyOf(moment, 1, 9, 0, fails), copyOf(moment, 1, 9, 0, fails), Lacks},
		{"another database has it", copyOf(moment, 1, 5, 50), copyOf(moment, 1, 9, moment, foreign), Foreign},
		{"an unknown database has it", copyOf(moment, 1, 5, 50), copyOf(moment, 1, 9, moment, ofRepozo), Unrelated},
	} {
		require.Equal(t, c.want, Weigh(c.own, c.other), c.name)
	}
}
