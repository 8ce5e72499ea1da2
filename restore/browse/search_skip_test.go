package browse_test

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"os"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"zodbrepl/filestorage"
	"zodbrepl/fixtures"
	"zodbrepl/incremental"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/retention"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/testing/testkit"
	"zodbrepl/restore/browse"
	. "zodbrepl/restore/browse/browsetest"
	"zodbrepl/restore/browse/graph/graphtest"
	"zodbrepl/restore/browse/inventory"
	"zodbrepl/restore/browse/period"
	"zodbrepl/restore/restoretest"
)

// otherCopies implements catalog.OtherCopies.
type otherCopies struct {
	all   []backend.Source
	notes []error
}

func (o *otherCopies) Open(context.Context, backend.Source) []backend.Source { return o.all }
func (o *otherCopies) Failed(_ backend.Source, err error)                    { o.notes = append(o.notes, err) }
func (o *otherCopies) Unsearched() []error                                   { return o.notes }

// readingEachChain returns the result of a question whose search skips only the beginnings of later chains.
func readingEachChain[T any](ask func() T) T {
	*browse.SkipsOverlaps = false
	defer func() { *browse.SkipsOverlaps = true }()
	return ask()
}

// past is a database whose root has the items n10, n11 and so on, each with that number as its oid.
type past struct {
	*Site
	items  map[OID]bool
	last   OID
	states []pastState // after each transaction of the present history
	others []backend.Source
}

type pastState struct {
	tid   filestorage.TID
	data  []byte
	items map[OID]bool
}

func newPast(t *testing.T) *past {
	p := &past{Site: &Site{Vault: restoretest.NewVault(t)}, items: map[OID]bool{}, last: 9}
	p.create()
	return p
}

func (p *past) change(records ...fixtures.Record) {
	var entries []any
	for _, id := range slices.Sorted(maps.Keys(p.items)) {
		entries = append(entries, fmt.Sprint("n", uint64(id)), id)
	}
	tid := p.Store(fmt.Sprint("user", len(p.states)), append(records, graphtest.Mapping(0, entries...))...)
	p.states = append(p.states, pastState{tid, p.Bytes(), maps.Clone(p.items)})
}

func (p *past) edited(id OID) fixtures.Record { return Item(id, "title", p.Clock.String()) }

func (p *past) create() {
	p.last++
	p.items[p.last] = true
	p.change(p.edited(p.last))
}

func (p *past) remove(id OID) {
	delete(p.items, id)
	p.change()
}

// packKeeping packs all but the last transactions, and backs up the result.
func (p *past) packKeeping(transactions int, change ...func(*incremental.BackupOptions)) {
	require.NoError(p.T, p.G.Pack(p.states[max(len(p.states)-1-transactions, 0)].tid))
	require.NoError(p.T, os.RemoveAll(p.G.Path()+".old"))
	p.Backup(change...)
}

// rollBack abandons the last transactions, as a recovery does, or a failover to a standby that lags.
func (p *past) rollBack(transactions int) {
	p.states = p.states[:max(len(p.states)-transactions, 1)]
	state := p.states[len(p.states)-1]
	require.NoError(p.T, p.G.Close())
	require.NoError(p.T, os.WriteFile(p.G.Path(), state.data, 0o600))

	g, err := fixtures.Open(p.G.Path(), fixtures.Options{NoSync: true, Now: p.Now})
	require.NoError(p.T, err)
	p.G, p.items = g, maps.Clone(state.items)
	p.Backup(restoretest.Replaced)
}

// copyAndPrune leaves the older chains only in a new copy. Without a log, that copy is one of repozo.
func (p *past) copyAndPrune(keep int, hasLog bool) {
	other := backend.Dir(p.T.TempDir())
	require.NoError(p.T, os.CopyFS(string(other), os.DirFS(string(p.Repo))))
	if !hasLog {
		require.NoError(p.T, os.RemoveAll(other.Path("log")))
	}
	p.others = append(p.others, other)

	_, err := retention.Prune(p.T.Context(), p.Repo, retention.Options{Keep: retention.Keep{Last: keep}, Now: p.Now})
	require.NoError(p.T, err)
}

// splitOff adds the copy of a former master that has gone on for a while. Its clock is half a minute ahead.
func (p *past) splitOff(transactions int) {
	former := &past{Site: &Site{Vault: restoretest.NewVault(p.T)}, items: maps.Clone(p.items), last: p.last + 100,
		states: slices.Clone(p.states)}
	former.Clock = p.Clock.Add(30 * time.Second)
	former.rollBack(0)
	for range transactions {
		former.Tick()
		former.create()
	}
	former.Backup(restoretest.AsFull)
	require.NoError(p.T, former.G.Close())
	p.others = append(p.others, former.Repo)
}

func (p *past) step(rng *rand.Rand) {
	ids := slices.Sorted(maps.Keys(p.items))
	switch n := rng.IntN(41); {
	case n < 8 || len(ids) == 0:
		p.create()
	case n < 16:
		p.change(p.edited(ids[rng.IntN(len(ids))]))
	case n < 22:
		p.remove(ids[rng.IntN(len(ids))])
	case n < 33:
		p.Backup()
		p.packKeeping(3 + rng.IntN(4))
	case n < 35: // the last transactions are in no chain
		p.packKeeping(rng.IntN(2), restoretest.Replaced)
	case n < 36:
		p.Backup(restoretest.AsFull)
	case n < 38:
		p.Backup()
		p.rollBack(1 + rng.IntN(3))
	case n == 40:
		p.Backup()
		p.splitOff(1 + rng.IntN(12))
	default:
		p.Backup()
		p.copyAndPrune(1+rng.IntN(3), n < 39)
	}
}

func (p *past) withOthers(r *browse.Request) { r.Others = &otherCopies{all: p.others} }

// findings returns all that the searches find, without the chains in which they find it.
func (p *past) findings(change ...func(*browse.Request)) (all []string, chains int) {
	note := func(a browse.Answer, err error, rows ...string) {
		all = append(all, fmt.Sprint(err, a.Path, a.LastTID, a.Removal, a.Problems, a.Warnings))
		all = append(all, rows...)
		chains += p.Chains
	}
	change = append(change, p.withOthers)

	l, err := inventory.Removed(p.T.Context(), p.Ask("/", change...), nil)
	var rows []string
	for _, r := range l.Removed {
		rows = append(rows, fmt.Sprint(r.Path, r.Title, r.LastTID, r.By, r.IsMoved))
	}
	slices.Sort(rows)
	note(l.Answer, err, append(rows, l.Since.String())...)

	changes := p.Ask("", change...)
	changes.Since = cmp.Or(changes.Since, p.states[0].tid)
	rows = nil
	changed, err := period.List(p.T.Context(), changes, func(_ *period.Listing, some []period.ChangedItem) error {
		for _, c := range some {
			rows = append(rows, fmt.Sprint(c.Path, c.Kind, c.Users, c.LastChange))
		}
		return nil
	})
	slices.Sort(rows)
	note(changed.Answer, err, append(rows, changed.Since.String())...)

	for id := OID(10); id <= p.last; id += 3 {
		o, err := readHistory(p.T.Context(), p.Ask(fmt.Sprint("/n", uint64(id)), change...))
		if err != nil {
			err = fmt.Errorf("exit code %d", fault.ExitCode(err))
		}
		note(o.Answer, err, o.Item.Title, fmt.Sprint(o.Revisions))
	}
	return all, chains
}

func TestASearchFindsTheSameWithAndWithoutSkippingChains(t *testing.T) {
	testkit.Check(t, 15, func(rt *rapid.T) {
		rng := rand.New(rand.NewPCG(rapid.Uint64().Draw(rt, "seed"), 0))
		p := newPast(t)
		defer func() { p.G.Close() }()
		for range 45 {
			p.step(rng)
		}
		p.Backup()
		p.create()
		if rng.IntN(2) == 0 {
			restoretest.WriteJournal(t, p.Repo, p.G.Path(), "", p.Repo)
		}

		moment := p.states[rng.IntN(len(p.states))].tid
		source := []func(*browse.Request){func(*browse.Request) {}, OnlyRepository}[rng.IntN(2)]
		limited := []func(*browse.Request){At(moment), Since(moment)}[rng.IntN(2)]
		for _, period := range []func(*browse.Request){func(*browse.Request) {}, limited} {
			got, skipping := p.findings(source, period)
			each := 0
			want := readingEachChain(func() (want []string) {
				want, each = p.findings(source, period)
				return want
			})
			require.Equal(rt, want, got)
			require.LessOrEqual(rt, skipping, each)
		}
	})
}

// newNightly returns a database that lost one item each night, and was then packed to the last seven nights.
func newNightly(t *testing.T, nights int) *past {
	p := newPast(t)
	for range nights {
		p.create()
	}
	for night := range OID(nights) {
		p.remove(10 + night)
		p.Backup()
		p.packKeeping(7)
	}
	return p
}

func TestChangesAreFoundInTheChainsThatOnlyAnotherCopyHas(t *testing.T) {
	p := newNightly(t, 12)
	after := p.states[12].tid
	changes := func(change ...func(*browse.Request)) period.Listing {
		r := p.Ask("", append(change, Since(after))...)
		l, err := period.List(t.Context(), r, func(*period.Listing, []period.ChangedItem) error { return nil })
		require.NoError(t, err)
		return l
	}
	whole := changes()
	p.copyAndPrune(1, true)

	require.Less(t, len(changes().Changed), len(whole.Changed))
	require.NotZero(t, changes().Since)
	require.Len(t, changes(p.withOthers).Changed, len(whole.Changed))
	require.Zero(t, changes(p.withOthers).Since)
}

// fullBackups returns the paths of the files that begin the chains, the oldest first.
func (p *past) fullBackups() (paths []string) {
	for _, inc := range p.Increments() {
		if inc.Start == 0 {
			paths = append(paths, p.Repo.Path(inc.File))
		}
	}
	return paths
}

// meteredSource counts the bytes of the full backups that are opened.
type meteredSource struct {
	backend.Dir
	bytes atomic.Int64
}

func (m *meteredSource) Open(ctx context.Context, name string) (io.ReadCloser, error) {
	if fi, err := os.Stat(m.Path(name)); err == nil && strings.HasSuffix(name, ".fsz") {
		m.bytes.Add(fi.Size())
	}
	return m.Dir.Open(ctx, name)
}

// announced returns the rows of a search for removals, and how many chains it announces and reads.
func (p *past) announced(change ...func(*browse.Request)) (rows []string, announced string, read int) {
	rows, _ = p.Removed("/", append(change, func(r *browse.Request) {
		r.Tell = func(line string) {
			read += strings.Count(line, "of scratch space")
			if m := regexp.MustCompile(`goes on in (\d+) earlier`).FindStringSubmatch(line); m != nil {
				announced += m[1] + " "
			}
		}
	})...)
	return rows, strings.TrimSpace(announced), read
}

func TestASearchOfNightlyPacksReadsOneChainOfSevenAndAnnouncesThat(t *testing.T) {
	p := newNightly(t, 24)
	total := int64(0)
	for _, path := range p.fullBackups() {
		total += int64(len(restoretest.Read(t, path)))
	}

	source := &meteredSource{Dir: p.Repo}
	rows, announced, read := p.announced(func(r *browse.Request) { r.Repository = source })
	require.Equal(t, []any{24, "4", 4}, []any{len(rows), announced, read})
	require.Positive(t, source.bytes.Load())
	require.Less(t, source.bytes.Load(), total/4)

	for nights, chains := range map[int]int{7: 0, 8: 1, 14: 1, 15: 2} {
		rows, announced, read = p.announced(Since(p.states[len(p.states)-1-nights].tid))
		require.Equal(t, []any{nights, strings.TrimPrefix(fmt.Sprint(chains), "0"), chains},
			[]any{len(rows), announced, read}, "since %d nights", nights)
	}
}

func TestAChainThatCannotBeReadReplacesNoOther(t *testing.T) {
	p := newNightly(t, 12)
	fulls := p.fullBackups()
	damaged := fulls[len(fulls)-1-7] // the one that would follow Data.fs
	require.NoError(t, os.Chmod(damaged, 0o600))
	restoretest.Overwrite(t, damaged, 40, []byte("damage"))

	rows, l := p.Removed("/")
	require.Len(t, rows, 12)
	require.NoError(t, l.Err())
}

func TestADamagedRecordIsLookedForInTheChainsThatWouldBeSkipped(t *testing.T) {
	p := newNightly(t, 12)
	p.change(Item(p.last, "text", strings.Repeat("x", 70<<10))) // the end of Data.fs still matches its backup
	p.Backup()
	root := graphtest.Mapping(0, "n20", OID(20), "n21", OID(21), "n22", OID(22)).Data // two removals ago
	restoretest.Overwrite(t, p.G.Path(), int64(bytes.Index(p.Bytes(), root)), []byte{0xff, 0xff, 0xff})

	rows, l := p.Removed("/")
	require.ErrorIs(t, l.Err(), fault.Corrupt)
	require.Len(t, rows, 12)
	require.NotContains(t, fmt.Sprint(rows), `by ""`)
}

func TestTheChainOfAFormerMasterReplacesNoOther(t *testing.T) {
	p := newNightly(t, 10)
	p.splitOff(12)
	for range 3 {
		p.create()
		p.packKeeping(1)
	}

	got, _ := p.findings()
	want := readingEachChain(func() []string {
		want, _ := p.findings()
		return want
	})
	require.Equal(t, want, got)
}

func TestAnAbandonedChainIsReadAndTheAnnouncementCorrected(t *testing.T) {
	p := newNightly(t, 12)
	p.remove(p.last)
	p.Backup()
	p.rollBack(1)
	p.change(p.edited(p.last))
	p.Backup()
	p.packKeeping(7)

	rows, announced, read := p.announced(OnlyRepository)
	require.Len(t, rows, 12)
	require.Equal(t, []any{"3 3", 5}, []any{announced, read}, "the first chain, one of three, and three more")
}

func TestAbandonedTransactionsHaveRemovedNothing(t *testing.T) {
	for name, abandon := range map[string]func(*past){
		"a rollback": func(p *past) {
			p.packKeeping(1)
			p.change(p.edited(11))
			p.remove(12)
			p.create()
			p.Backup()
			p.rollBack(2)
		},
		"a former master that goes on": func(p *past) { p.splitOff(12) },
		"a former master that stops":   func(p *past) { p.splitOff(1) },
	} {
		t.Run(name, func(t *testing.T) {
			p := newPast(t)
			p.create()
			p.create()
			p.remove(10)
			p.change(p.edited(11))
			p.Backup()
			abandon(p)
			last := fmt.Sprintf(`/n11 by "user%d" moved false`, len(p.states))
			p.remove(11)
			p.Backup()
			p.packKeeping(2)

			rows, l := p.Removed("/", p.withOthers)
			require.Equal(t, []string{last, `/n10 by "user3" moved false`}, rows)
			require.Empty(t, l.Warnings)
		})
	}
}

func TestTheChainOfAFormerMasterHidesNoRemovalInAGap(t *testing.T) {
	p := newPast(t)
	p.create()
	p.packKeeping(0)
	p.change(p.edited(10))
	p.splitOff(1) // its chain is newer than the one with the removal
	p.create()
	p.remove(12)
	p.Backup()
	p.Tick()
	p.create()
	p.packKeeping(0)

	rows, _ := p.Removed("/", p.withOthers)
	require.Contains(t, rows, `/n12 by "user4" moved false`)
}

func TestTheBackupsOfAMasterRemoveNothingFromAStandbyThatLags(t *testing.T) {
	p := newNightly(t, 9)
	standby := t.TempDir() + "/Data.fs"
	require.NoError(t, os.WriteFile(standby, p.Bytes(), 0o600))
	p.create()
	p.Backup()

	rows, l := p.Removed("/", func(r *browse.Request) { r.Data = standby })
	require.Len(t, rows, 9)
	require.ErrorContains(t, l.Err(), "does not have the last transaction of the backups")
}

func TestAnExactMomentDoesNotHideTheEarlierChains(t *testing.T) {
	p := newNightly(t, 12)
	rows, l := p.Removed("/", OnlyRepository, At(p.G.LastTID()), func(r *browse.Request) { r.At.Exact = true })
	require.Len(t, rows, 12)
	require.Empty(t, l.Warnings)
}
