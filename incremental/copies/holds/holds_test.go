package holds

import (
	"errors"
	"fmt"
	"os"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/catalog"
	"zodbrepl/incremental/finding"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
)

func day(n int) time.Time { return time.Date(2026, 3, 1+n, 0, 0, 0, 0, time.UTC) }

func stamp(n int) repository.Stamp { return repository.StampAt(day(n)) }

func entry(n int) history.Name { return history.Name{Epoch: 1, Number: int64(n)} }

// site has a chain for each of the days 0 to 5. The last two are retained.
func site(causes ...Cause) Facts {
	f := Facts{Now: day(6), Causes: causes}
	for n := range 6 {
		f.Chains = append(f.Chains, Chain{Stamp: stamp(n), Began: day(n), Last: entry(n), IsExpired: n < 4, Bytes: 100,
			IsNewest: n == 5})
	}
	return f
}

func heldDays(res Result) (days []int) {
	for _, h := range res.Holds {
		for _, c := range h.Chains {
			days = append(days, c.Chain.Time().Day()-1)
		}
	}
	return days
}

func TestAHoldKeepsOnlyTheChainsThatCanHelp(t *testing.T) {
	noon := day(1).Add(12 * time.Hour)
	for name, c := range map[string]struct {
		cause  Cause
		change func(*Facts)
		want   []int
	}{
		"damage holds the chains up to a day after it": {Cause{Kind: Damage, Found: noon}, nil, []int{0, 1, 2}},
		"damage without a time holds all":              {Cause{Kind: Damage}, nil, []int{0, 1, 2, 3}},
		"a copy holds the chains with its files":       {Cause{Kind: Copy, Files: []string{"a"}}, nil, []int{2}},
		"a file that is lost here too holds nothing":   {Cause{Kind: Copy, Files: []string{"b"}}, nil, nil},
		"a file of a retained chain holds nothing":     {Cause{Kind: Copy, Files: []string{"c"}}, nil, nil},
		"a held patch holds its bases": {Cause{Kind: Copy, Files: []string{"a"}},
			func(f *Facts) { f.Bases = catalog.Bases{stamp(2): stamp(1)} }, []int{1, 2}},
		"unknown files hold the chains that existed": {Cause{Kind: Copy, Found: noon}, nil, []int{0, 1, 2}},
		"unknown files hold no chain that is broken here": {Cause{Kind: Copy, Found: noon},
			func(f *Facts) { f.Chains[1].IsBroken = true }, []int{0, 2}},
		"a standby holds what it has not applied": {Cause{Kind: Lag, Has: entry(1)}, nil, []int{2, 3}},
		"a current standby holds nothing":         {Cause{Kind: Lag, Has: entry(5)}, nil, nil},
		"a reader holds its chain":                {Cause{Kind: Reader, Chain: stamp(3)}, nil, []int{3}},
		"a retained chain is no hold":             {Cause{Kind: Stale, Chain: stamp(4)}, nil, nil},
	} {
		f := site(c.cause)
		f.Locations = map[string]repository.Stamp{"a": stamp(2), "c": stamp(4)}
		if c.change != nil {
			c.change(&f)
		}
		require.Equal(t, c.want, heldDays(Compute(f)), name)
	}
}

func TestDamageThatIsFoundAgainHoldsNoMoreChains(t *testing.T) {
	held := map[finding.Kind][]int{finding.DamagedObjects: {0}, finding.DanglingReferences: {0, 1, 2}}
	for kind, want := range held {
		first := Compute(site(OfFinding(Damage, finding.Finding{Kind: kind, Found: day(0)})))
		again := site(OfFinding(Damage, finding.Finding{Kind: kind, Found: day(2)}))
		again.Earlier = first.Holds
		require.Equal(t, want, heldDays(Compute(again)), kind)
	}
}

func TestOnlyAChainThatStaysHeldBecomesOverdue(t *testing.T) {
	for lagging, isOverdue := range map[int]bool{2: true, 3: false} {
		first := site(Cause{Kind: Lag, Has: entry(1)})
		first.Chains[3].IsExpired = false
		later := site(Cause{Kind: Lag, Has: entry(lagging - 1)})
		later.Now, later.Earlier = first.Now.Add(overdue), Compute(first).Holds
		shown := Record{At: later.Now, Holds: Compute(later).Holds}.Show("repo")
		require.Len(t, shown, 1)
		require.Equal(t, isOverdue, shown[0].IsOverdue, lagging)
	}
}

func TestAForeignErrorOfAVetoAsksForAllChains(t *testing.T) {
	lag := &Objection{Cause{Kind: Lag, Has: entry(2)}, errors.New("lags")}
	for err, want := range map[error][]int{nil: nil, errors.Join(nil, errors.Join(lag)): {3},
		fmt.Errorf("no: %w", os.ErrClosed): {0, 1, 2, 3}} {
		var causes []Cause
		for _, o := range ObjectionsIn(err) {
			causes = append(causes, o.Cause)
		}
		require.Equal(t, want, heldDays(Compute(site(causes...))), err)
	}
}

func TestARecordEndsWithItsHoldsOrWithThePrunes(t *testing.T) {
	dir := backend.Dir(t.TempDir())
	record := Record{At: day(6), Keep: map[string]string{"keep-within": "14d", "orphans": "yes"},
		Holds: Compute(site(Cause{Kind: Damage})).Holds}
	require.NoError(t, record.Store(t.Context(), dir))
	read, err := Read(t.Context(), dir, day(7))
	require.NoError(t, err)
	shown := read.Show("repo")[0]
	require.EqualValues(t, 400, shown.Bytes)
	require.Contains(t, shown.Remedy.String(), "zodbrepl prune -r repo --keep-within 14d --ignore-damage")

	read, err = Read(t.Context(), dir, day(40))
	require.NoError(t, err)
	require.Empty(t, read.Holds)

	for content, kind := range map[string]error{`{"format":2}`: fault.LaterFormat, `{"format":1,`: nil} {
		require.NoError(t, backend.WriteFile(t.Context(), dir, File, []byte(content)))
		_, err = Read(t.Context(), dir, day(7))
		require.Error(t, err)
		require.True(t, kind == nil || errors.Is(err, kind))
	}
	require.NoError(t, Record{}.Store(t.Context(), dir))
	require.NoFileExists(t, dir.Path(File))
}
