package history

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"zodbrepl/internal/fault"
	"zodbrepl/internal/testing/testkit"
)

// The files of testdata/judge hold the cases of the judge. A case is a name, the view, "----", and what the judge
// says:
//
//	# a comment
//	case a standby has all that there is
//	watch
//	node standby b at=1-5x
//	turn 1-0a
//	log here=same
//	epoch zero=1-0a head=1-5x kind=delta host=a
//	----
//	current, stop, exit 0
//	  Data.fs has everything that /repo has
//
// A Ref is epoch-number and a letter for its hash. Run the test with -update to write the answers again, then read
// them.

var stepNames = []string{"stop", "create begin", "create next", "create closed", "create promoted", "create offer",
	"create taken", "copy next", "copy outcome", "copy promoted", "apply next", "apply full", "record head",
	"record promoted", "record standby", "cut back"}

var questions = map[string]Question{"backup": Backup, "ship": Ship, "watch": Watch, "promote": Promote,
	"handover": Handover, "rejoin": Rejoin}

func TestTheJudgesCases(t *testing.T) {
	files, err := filepath.Glob("testdata/judge/*.txt")
	require.NoError(t, err)
	require.NotEmpty(t, files)
	rules := map[Rule]bool{}
	for _, file := range files {
		b, err := os.ReadFile(file)
		require.NoError(t, err)
		var out []string
		for _, c := range strings.Split("\n"+string(b), "\ncase ")[1:] {
			in, want, ok := strings.Cut(c, "\n----\n")
			name, view, _ := strings.Cut(in, "\n")
			require.True(t, ok || *update, "%s: %s has no answer", file, name)
			q, v := parseView(t, view)
			d := Judge(q, v)
			rules[d.Rule] = true
			got := answer(t, d)
			out = append(out, "case "+in+"\n----\n"+got)
			if !*update {
				t.Run(name, func(t *testing.T) { require.Equal(t, got, strings.TrimRight(want, "\n")+"\n") })
			}
		}
		if *update {
			head, _, _ := strings.Cut("\n"+string(b), "\ncase ")
			text := strings.TrimPrefix(head, "\n") + "\n" + strings.Join(out, "\n")
			require.NoError(t, os.WriteFile(file, []byte(text), 0o644))
		}
	}
	for r := range sentences {
		require.True(t, rules[r], "no case comes to %q", r)
	}
}

func answer(t *testing.T, d Verdict) string {
	var b strings.Builder
	err := d.Error()
	fmt.Fprintf(&b, "%s, %s, exit %d\n", d.Rule, stepNames[d.Step], fault.ExitCode(err))
	if err != nil {
		fmt.Fprintf(&b, "  %s\n", fault.Explain(err))
		require.NotRegexp(t, `\d{5}-\d{10}`, b.String(), "an error has no entry numbers")
		if d.Entry.Epoch != 0 {
			fmt.Fprintf(&b, "  (about %s)\n", d.Entry)
		}
		return b.String()
	}
	fmt.Fprintf(&b, "  %s\n", d.Text())
	if d.Next() != "" {
		fmt.Fprintf(&b, "  next: %s\n", d.Next())
	}
	return b.String()
}

func parseView(t *testing.T, text string) (q Question, v View) {
	v.Node.ID, v.Node.Host, v.Node.Path, v.Node.Lineage = "a", "a", "/d", "L"
	v.Log = Sight{Place: "/repo"}
	for _, line := range strings.Split(text, "\n") {
		words := strings.Fields(line)
		if len(words) == 0 || strings.HasPrefix(line, "#") {
			continue
		}
		f := fieldsOf(words[1:])
		switch words[0] {
		case "node":
			v.Node.Role = map[string]Role{"standby": Standby, "master": Master, "unknown": UnknownRole}[words[1]]
			v.Node.ID, v.Node.Host = words[2], words[2]
			v.Node.At, v.Node.Kind = f.ref(t, "at"), Kind(f["kind"])
			v.Node.Promotion, v.Node.Acceptance = f["promotion"], f["accepts"]
			v.Node.Epoch, _ = strconv.Atoi(f["epoch"])
			v.Node.Taking, v.Node.Offering = f.has("taking"), f.has("offering")
			if v.Node.Named = f.has("named"); v.Node.Named {
				v.Node.Host = f["named"]
			}
		case "turn":
			v.Node.Turns = append(v.Node.Turns, Turn{ref(t, words[1]), f.ref(t, "fork"), f["promotion"]})
		case "log":
			v.Log.Known, v.Log.Lineage = true, "L"
			if f.has("unknown") {
				v.Log = Sight{Place: "/repo", Err: errors.New("input/output error")}
			}
			if f["lineage"] != "" {
				v.Log.Lineage = f["lineage"]
			}
			v.Log.Here, v.Log.Next = f.standing("here"), Kind(f["next"])
			v.Log.Chain = f.ref(t, "chain").Name
		case "epoch":
			e := Epoch{Turn: Turn{f.ref(t, "zero"), f.ref(t, "fork"), f["promotion"]},
				Head:   f.ref(t, "head"),
				Before: f.ref(t, "before"), Kind: Kind(f["kind"]), Closer: f["closer"], Host: f["host"], Path: "/d",
				Node: f["host"]}
			if f["offer"] != "" {
				e.Offer = Offer{Successor: f["offer"], Acceptance: "ok"}
			}
			v.Log.Epochs = append(v.Log.Epochs, e)
		case "origin":
			v.Origin = Origin{f.standing("head"), Kind(f["next"]), f.ref(t, "chain").Name}
		case "successor":
			v.Successors = append(v.Successors, Successor{words[1], words[1], f["accepts"], f.ref(t, "at")})
		case "flags":
			v.Adopt, v.NoDrain, v.Yield = f.has("adopt"), f.has("no-drain"), f.has("yield")
		default:
			var ok bool
			q, ok = questions[words[0]]
			require.True(t, ok, line)
		}
	}
	return q, v
}

// fields are the words of a line, as in key=value.
type fields map[string]string

func fieldsOf(words []string) fields {
	f := fields{}
	for _, w := range words {
		key, value, _ := strings.Cut(w, "=")
		f[key] = value
	}
	return f
}

func (f fields) has(key string) bool { _, ok := f[key]; return ok }

func (f fields) standing(key string) Standing {
	return Standing(max(0, slices.Index([]string{"", "absent", "same", "other", "closing", "unjoined",
		"covered"}, f[key])))
}

func (f fields) ref(t *testing.T, key string) Ref { return ref(t, f[key]) }

func ref(t *testing.T, s string) (r Ref) {
	if s == "" {
		return Ref{}
	}
	var letter string
	n, err := fmt.Sscanf(s, "%d-%d%s", &r.Epoch, &r.Number, &letter)
	require.True(t, n >= 2, "%q: %v", s, err)
	if letter != "" {
		r.SHA256 = Hash{letter[0]}
	}
	return r
}

// The judge answers every view, also one that no log shows, and a log that is not known allows nothing but a blind
// promotion.
func TestTheJudgeAnswersEveryView(t *testing.T) {
	testkit.Check(t, 100, func(t *rapid.T) {
		refs := rapid.Custom(func(t *rapid.T) Ref {
			return Ref{Name{rapid.IntRange(0, 4).Draw(t, "epoch"), rapid.Int64Range(0, 3).Draw(t, "number")},
				Hash{rapid.ByteRange(0, 2).Draw(t, "hash")}}
		})
		kind := rapid.SampledFrom(append(kinds, ""))
		var v View
		v.Node.Role = Role(rapid.IntRange(0, 2).Draw(t, "role"))
		v.Node.At, v.Node.Kind = refs.Draw(t, "at"), kind.Draw(t, "kind")
		v.Node.Promotion = rapid.SampledFrom([]string{"", "p"}).Draw(t, "promotion")
		v.Node.Epoch, v.Node.Taking = rapid.IntRange(0, 4).Draw(t, "target"), rapid.Bool().Draw(t, "taking")
		for range rapid.IntRange(0, 3).Draw(t, "turns") {
			v.Node.Turns = append(v.Node.Turns, Turn{Zero: refs.Draw(t, "zero"), Fork: refs.Draw(t, "fork")})
		}
		v.Log.Known = rapid.Bool().Draw(t, "known")
		v.Log.Here, v.Log.Next = Standing(rapid.IntRange(0, 4).Draw(t, "here")), kind.Draw(t, "next")
		for i := range rapid.IntRange(0, 3).Draw(t, "epochs") {
			e := Epoch{Turn: Turn{Zero: refs.Draw(t, "zero"), Fork: refs.Draw(t, "fork")}, Head: refs.Draw(t, "head"),
				Before: refs.Draw(t, "before"), Kind: kind.Draw(t, "kind")}
			e.Head.Epoch = i + 1
			e.Fork.Epoch = min(e.Fork.Epoch, i) // as Decode requires
			v.Log.Epochs = append(v.Log.Epochs, e)
		}
		v.Origin = Origin{Standing(rapid.IntRange(0, 6).Draw(t, "there")), kind.Draw(t, "behind"),
			refs.Draw(t, "chain").Name}
		for q := Backup; q <= Rejoin; q++ {
			d := Judge(q, v)
			require.Contains(t, sentences, d.Rule)
			requireNoEmptyField(t, d)
			if v.Log.Known {
				continue
			}
			blind := q == Promote && d.Rule == Blind
			require.True(t, blind || d.Step == Stop && !d.OK(), "%s", d.Rule)
		}
	})
}
