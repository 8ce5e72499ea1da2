package continuity

import (
	"cmp"
	"testing"

	"github.com/stretchr/testify/require"
)

// answer plays the caller: it gives Judge those parts of the facts that it asks for, and returns which they were.
func answer(facts Evidence) (v Verdict, asked Probe) {
	e := facts
	e.Newest.Is, e.Refused.Is, e.Mark, e.Shared, e.Old, e.Chain = 0, 0, false, 0, Survey{}, Survey{}
	for v = Judge(e); v.Needs != 0 && asked&v.Needs == 0; v = Judge(e) {
		asked, e.Tried = asked|v.Needs, e.Tried|v.Needs
		switch v.Needs {
		case ProbeNewest:
			e.Newest = facts.Newest
		case ProbeRefused:
			e.Refused = facts.Refused
		case ProbeMark:
			e.Mark = facts.Mark
		case ProbeShared:
			e.Shared = facts.Shared
		case ProbeOld:
			e.Old = facts.Old
		case ProbeChain:
			e.Chain = facts.Chain
		}
	}
	return v, asked
}

func TestJudge(t *testing.T) {
	const surveys = ProbeOld | ProbeChain
	var (
		present, packable, missing = Sought{9, Present}, Sought{9, Packable}, Sought{9, Missing}

		whole    = Survey{IsDone: true, IsShared: true}
		packed   = Survey{IsDone: true, IsShared: true, Removed: 2, IsRepacked: true}
		unmarked = Survey{IsDone: true, IsShared: true, Removed: 2}
		lossy    = Survey{IsDone: true, IsShared: true, Removed: 2, IsRepacked: true, Lost: 5}
		alien    = Survey{IsDone: true, Removed: 1, IsRepacked: true}
	)
	for _, c := range []struct {
		name  string
		facts Evidence
		want  Verdict
		asked Probe
	}{
		{"a file with the end continues unread", Evidence{HasEnd: true}, Verdict{Relation: Continues}, 0},
		{"it must have the journal too", Evidence{HasEnd: true, Newest: missing},
			Verdict{Relation: RolledBack, Lost: 9}, ProbeNewest},
		{"a pack may remove a transaction of the journal", Evidence{HasEnd: true, Newest: packable},
			Verdict{Relation: Continues}, ProbeNewest | ProbeChain},
		{"the marks of an earlier pack do not", Evidence{HasEnd: true, Newest: packable, Chain: lossy},
			Verdict{Relation: RolledBack, Lost: 5}, ProbeNewest | ProbeChain},
		{"the right file ends a refusal", Evidence{HasEnd: true, Newest: present, Refused: Sought{5, Missing}},
			Verdict{Relation: Continues}, ProbeNewest},
		{"other bytes before the end are damage", Evidence{HasEnd: true, Bytes: Altered},
			Verdict{Relation: Damaged}, 0},
		{"other transactions before the end are not", Evidence{HasEnd: true, Bytes: Unlike},
			Verdict{Relation: Packed}, 0},
		{"damage in the end", Evidence{Bytes: Altered, Newest: present, Chain: whole},
			Verdict{Relation: Damaged}, ProbeNewest | surveys},

		{"the newest transaction is missing", Evidence{Newest: missing},
			Verdict{Relation: RolledBack, Lost: 9}, ProbeNewest},
		{"a pack after its refusal explains nothing", Evidence{Newest: packable, Refused: packable},
			Verdict{Relation: RolledBack, Lost: 9}, ProbeNewest},
		{"nor after that of an earlier one", Evidence{Newest: present, Refused: Sought{5, Packable}},
			Verdict{Relation: RolledBack, Lost: 5}, ProbeNewest | ProbeRefused},

		{"Data.fs.old explains a pack, and the chain is not read",
			Evidence{Bytes: Unlike, Newest: present, Old: packed}, Verdict{Relation: Packed}, ProbeNewest | ProbeOld},
		{"also one that leaves no new mark", Evidence{Bytes: Unlike, Newest: present, Old: unmarked},
			Verdict{Relation: Packed}, ProbeNewest | ProbeOld},
		{"without it the chain does", Evidence{Bytes: Unlike, Newest: packable, Shared: Present, Chain: packed},
			Verdict{Relation: Packed}, ProbeNewest | ProbeShared | surveys},
		{"the chain overrules a loss in Data.fs.old",
			Evidence{Bytes: Unlike, Newest: present, Old: lossy, Chain: packed},
			Verdict{Relation: Packed}, ProbeNewest | surveys},
		{"a pack brings back no older revision",
			Evidence{Bytes: Unlike, Newest: packable, Shared: Present, Chain: lossy},
			Verdict{Relation: RolledBack, Lost: 5}, ProbeNewest | ProbeShared | surveys},
		{"not on a standby either", Evidence{Bytes: Unlike, IsAccepted: true, Tried: ^ProbeChain, Chain: lossy},
			Verdict{Relation: RolledBack, Lost: 5}, ProbeChain},
		{"the marks of an earlier pack explain nothing", Evidence{Bytes: Unlike, Newest: present, Chain: unmarked},
			Verdict{Relation: RolledBack, Lost: 2}, ProbeNewest | surveys},
		{"unless the master has accepted the file",
			Evidence{Bytes: Unlike, IsAccepted: true, Tried: ^ProbeChain, Chain: unmarked},
			Verdict{Relation: Packed}, ProbeChain},
		{"a file that was rewritten without a loss", Evidence{Bytes: Unlike, Newest: present, Chain: whole},
			Verdict{Relation: Packed}, ProbeNewest | surveys},
		{"a chain that cannot be read shows nothing", Evidence{Bytes: Unlike, Newest: present, Tried: ProbeMark},
			Verdict{}, ProbeNewest | surveys},

		{"the newest transaction shows the descent from a target", Evidence{IsDescent: true, Newest: present},
			Verdict{Relation: Packed}, ProbeNewest},
		{"a mark in its place does not",
			Evidence{IsDescent: true, Tried: ProbeMark, Newest: packable, Shared: Present},
			Verdict{}, ProbeNewest | ProbeShared | surveys},

		{"without hashes and a new mark it may be damage", Evidence{Newest: present, Chain: lossy},
			Verdict{}, ProbeNewest | ProbeMark},
		{"a new mark does for a file too large to survey", Evidence{Newest: present, Mark: true, Tried: surveys},
			Verdict{Relation: Packed}, ProbeNewest | ProbeMark},
		{"but not if it may be of another database", Evidence{Newest: packable, Mark: true, Tried: surveys},
			Verdict{}, ProbeNewest | ProbeMark | ProbeShared},

		{"a packed file that shares nothing", Evidence{Newest: packable, Mark: true, Shared: Missing},
			Verdict{Relation: Foreign}, ProbeNewest | ProbeMark | ProbeOld | ProbeShared},
		{"the same by a survey", Evidence{Bytes: Unlike, IsAccepted: true, Tried: ^ProbeChain, Chain: alien},
			Verdict{Relation: Foreign, Lost: 1}, ProbeChain},
		{"Data.fs.old shows whose it is", Evidence{Bytes: Unlike, Newest: packable, Old: packed, Shared: Missing},
			Verdict{Relation: Packed}, ProbeNewest | ProbeOld},
		{"at another path it is another database", Evidence{IsStranger: true, Newest: missing, Shared: Missing},
			Verdict{Relation: Foreign, IsCertain: true}, ProbeNewest | ProbeShared},
		{"or an old copy", Evidence{IsStranger: true, Newest: missing, Shared: Present},
			Verdict{Relation: RolledBack, Lost: 9}, ProbeNewest | ProbeShared},

		{"a damaged header before the newest transaction", Evidence{IsBroken: true, Newest: present},
			Verdict{Relation: Damaged}, ProbeNewest},
		{"one that hides it", Evidence{IsBroken: true, Newest: packable, Shared: Present},
			Verdict{Relation: Damaged}, ProbeNewest | ProbeShared},
		{"in another database", Evidence{IsBroken: true, Newest: packable, Shared: Missing},
			Verdict{Relation: Foreign}, ProbeNewest | ProbeShared},
		{"one that does not explain its absence", Evidence{IsBroken: true, Newest: Sought{TID: 9}},
			Verdict{}, ProbeNewest},
		{"damage ends no refusal", Evidence{IsBroken: true, Newest: present, Refused: Sought{5, Present}},
			Verdict{}, ProbeNewest},
	} {
		t.Run(c.name, func(t *testing.T) {
			v, asked := answer(c.facts)
			require.Equal(t, c.want, v)
			require.Equal(t, c.asked, asked, "the probes")
			isRefused := v.Relation == RolledBack || v.Relation == Foreign
			require.Equal(t, isRefused, v.Refusal("Data.fs", "repo", "") != nil)
		})
	}
}

// SetMaxSuspects makes a survey take several passes.
func SetMaxSuspects(t *testing.T, n int) {
	before := maxSuspects
	maxSuspects = cmp.Or(n, before)
	t.Cleanup(func() { maxSuspects = before })
}
