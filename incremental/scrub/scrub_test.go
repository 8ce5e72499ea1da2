package scrub_test

import (
	"bytes"
	"context"
	"io"
	"log/slog"
	"os"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"zodbrepl/filestorage"
	"zodbrepl/fixtures"
	"zodbrepl/fixtures/fixturetest"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/finding"
	"zodbrepl/incremental/scrub"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/sys/crashpoint"
	"zodbrepl/internal/testing/testkit"
	"zodbrepl/restore/restoretest"
)

// watched counts the stored increments that are opened.
type watched struct {
	backend.Source
	opened *atomic.Int64
}

func (w watched) Open(ctx context.Context, name string) (io.ReadCloser, error) {
	if strings.Contains(name, "fs") {
		w.opened.Add(1)
	}
	return w.Source.Open(ctx, name)
}

// backedUp returns a master with a full backup and two deltas, and later commits.
func backedUp(t *testing.T) *restoretest.Pair {
	p := restoretest.NewPair(t)
	for range 3 {
		p.Step(60)
	}
	p.Grow(3)
	return p
}

func compare(ctx context.Context, t *testing.T, path string, src backend.Source, limit time.Duration) scrub.Result {
	t.Helper()
	res, err := scrub.File(ctx, scrub.FileOptions{Path: path, MaxTime: limit,
		Options: scrub.Options{Sources: []backend.Source{src}, Scratch: t.TempDir()}})
	require.NoError(t, err)
	t.Cleanup(func() { res.Close() })
	return res
}

func mendedBytes(t *testing.T, r scrub.Result, size int64) []byte {
	b, err := io.ReadAll(io.NewSectionReader(r.Mended(), 0, size))
	require.NoError(t, err)
	return b
}

func TestOnlyAnIncrementThatDiffersIsRead(t *testing.T) {
	p := backedUp(t)
	src := watched{p.Repo, new(atomic.Int64)}
	res := compare(t.Context(), t, p.G.Path(), src, 0)
	require.NoError(t, res.Err())
	require.Zero(t, src.opened.Load())
	require.Equal(t, p.Newest().Position, res.Compared)
	require.Equal(t, p.G.Size()-res.Compared, res.Uncompared)

	restoretest.Overwrite(t, p.G.Path(), p.Newest().Position/2, []byte("\xff\xff"))
	require.ErrorIs(t, compare(t.Context(), t, p.G.Path(), src, 0).Err(), fault.Corrupt)
	require.EqualValues(t, 1, src.opened.Load())
}

// unreachable has no answer for a stored increment.
type unreachable struct{ backend.Source }

func (u unreachable) Open(ctx context.Context, name string) (io.ReadCloser, error) {
	if strings.Contains(name, "fs") {
		return nil, fault.New(fault.Unreachable, "timed out")
	}
	return u.Source.Open(ctx, name)
}

func TestASourceThatIsDownIsWaitedForOnce(t *testing.T) {
	p := backedUp(t)
	good, end := restoretest.Read(t, p.G.Path()), p.Newest().Position
	for _, at := range []int64{end / 6, end / 2, end / 6 * 5} {
		restoretest.Overwrite(t, p.G.Path(), at, []byte{^good[at]})
	}
	down, up := watched{unreachable{p.Repo}, new(atomic.Int64)}, watched{p.Repo, new(atomic.Int64)}
	res, err := scrub.File(t.Context(), scrub.FileOptions{Path: p.G.Path(),
		Options: scrub.Options{Sources: []backend.Source{down, up}, Scratch: t.TempDir()}})
	require.NoError(t, err)
	defer res.Close()
	require.Equal(t, good, mendedBytes(t, res, p.G.Size()))
	require.EqualValues(t, 3, up.opened.Load())
	require.EqualValues(t, 1, down.opened.Load())
}

func TestARangeHasItsTransactionAndItsObject(t *testing.T) {
	p := restoretest.NewPair(t)
	p.Grow(3)
	tid, err := p.G.Commit("", "", fixtures.Record{OID: 700, Data: []byte("before the damage")},
		fixtures.Record{OID: 701, Data: []byte("some years of work")},
		fixtures.Record{OID: 702, Data: []byte("after")})
	require.NoError(t, err)
	p.Step(3)
	at := int64(bytes.Index(restoretest.Read(t, p.G.Path()), []byte("years")))
	restoretest.Overwrite(t, p.G.Path(), at, []byte("YEARS"))
	require.Equal(t, []scrub.Range{{Start: at, End: at + 5, TIDs: []filestorage.TID{tid},
		OIDs: []filestorage.OID{701}}}, compare(t.Context(), t, p.G.Path(), p.Repo, 0).Ranges)
}

func TestEveryChangedByteIsDamageAndIsMended(t *testing.T) {
	p := restoretest.NewPair(t)
	for range 3 {
		_, err := p.G.Commit("u", "d", fixtures.Record{OID: 0, Data: []byte("one")},
			fixtures.Record{OID: 1, Data: []byte("two")})
		require.NoError(t, err)
		_, err = p.G.Commit("u", "no records")
		require.NoError(t, err)
		p.Backup()
	}
	good := restoretest.Read(t, p.G.Path())
	for at := range int64(len(good)) {
		if !restoretest.Sampled(int(at), 3, 0) {
			continue
		}
		restoretest.Overwrite(t, p.G.Path(), at, []byte{good[at] ^ 1<<(at%7+1)})
		res := compare(t.Context(), t, p.G.Path(), p.Repo, 0)
		require.EqualValues(t, 1, res.Damaged, "position %d", at)
		testkit.RequireSame(t, good, mendedBytes(t, res, p.G.Size()))
		restoretest.Overwrite(t, p.G.Path(), at, good[at:at+1])
	}
}

func TestAnotherFileIsNoDamage(t *testing.T) {
	for name, change := range map[string]func(*testing.T, *restoretest.Pair){
		"it was packed": func(_ *testing.T, p *restoretest.Pair) { p.PackMaster(); p.Grow(200) },
		"it was packed, and has lost its first page": func(t *testing.T, p *restoretest.Pair) {
			p.PackMaster()
			p.Grow(200)
			restoretest.Overwrite(t, p.G.Path(), 0, make([]byte, 4096))
		},
		"it went back, and grew again": func(t *testing.T, p *restoretest.Pair) {
			first := slices.Min(slices.Collect(func(yield func(int64) bool) {
				for end := range p.At {
					yield(end.Position)
				}
			}))
			require.NoError(t, os.Truncate(p.G.Path(), first))
			var err error
			p.G, err = fixtures.Open(p.G.Path(), fixtures.Options{NoSync: true, Now: p.Now})
			require.NoError(t, err)
			p.Grow(200)
		},
		"it is another database": func(t *testing.T, p *restoretest.Pair) {
			require.NoError(t, os.WriteFile(p.G.Path(), fixtures.Plain(), 0o644))
		},
		"it is no database": func(t *testing.T, p *restoretest.Pair) {
			require.NoError(t, os.WriteFile(p.G.Path(), testkit.Text(1<<20), 0o644))
		},
		"it is empty": func(t *testing.T, p *restoretest.Pair) { require.NoError(t, os.Truncate(p.G.Path(), 0)) },
	} {
		t.Run(name, func(t *testing.T) {
			p := backedUp(t)
			change(t, p)
			_, err := scrub.File(t.Context(), scrub.FileOptions{Path: p.G.Path(),
				Options: scrub.Options{Sources: []backend.Source{p.Repo}}})
			require.ErrorIs(t, err, scrub.ErrOther)
			require.ErrorIs(t, err, fault.Diverged)
		})
	}
}

func TestTheConversionToPython3IsNoDamage(t *testing.T) {
	p := restoretest.NewPair(t)
	p.Grow(3)
	restoretest.Overwrite(t, p.G.Path(), 0, []byte("FS21"))
	p.Backup()
	restoretest.Overwrite(t, p.G.Path(), 0, []byte("FS30"))
	require.NoError(t, compare(t.Context(), t, p.G.Path(), p.Repo, 0).Err())
}

func TestAShortFileIsComparedAsFarAsItGoes(t *testing.T) {
	p := backedUp(t)
	short := restoretest.Read(t, p.G.Path())[:p.Newest().Position/2]
	copied := t.TempDir() + "/Data.fs"
	for _, path := range []string{copied, p.G.Path()} {
		require.NoError(t, os.WriteFile(path, short, 0o644))
		res := compare(t.Context(), t, path, p.Repo, 0)
		require.NoError(t, res.Err())
		require.EqualValues(t, len(short), res.Compared)
		require.ErrorIs(t, res.Behind, fault.Diverged)
		restoretest.Overwrite(t, path, int64(len(short)-10), []byte("\xff\xff"))
		require.Error(t, compare(t.Context(), t, path, p.Repo, 0).Err())
	}
}

func TestTheMastersFileMustHaveTheJournal(t *testing.T) {
	p := restoretest.NewPair(t)
	p.Step(5)
	p.Journal().Commit(5)
	require.NoError(t, os.Truncate(p.G.Path(), p.Newest().Position))
	require.ErrorContains(t, compare(t.Context(), t, p.G.Path(), p.Shipped, 0).Behind, "rolled back")
}

func TestTheJournalIsASecondCopyToo(t *testing.T) {
	p := restoretest.NewPair(t)
	p.Step(5)
	p.Journal().Commit(5)
	good := restoretest.Read(t, p.G.Path())
	restoretest.Overwrite(t, p.G.Path(), p.G.Size()-300, make([]byte, 300))
	res := compare(t.Context(), t, p.G.Path(), p.Shipped, 0)
	require.Zero(t, res.Uncompared)
	testkit.RequireSame(t, good, mendedBytes(t, res, p.G.Size()))
}

func TestAChainOfRepozoIsComparedByItsMD5(t *testing.T) {
	repo := backend.Dir(fixturetest.Path(t, "repozo/plain"))
	chains, _, err := scrub.Chains(t.Context(), repo)
	require.NoError(t, err)
	var good bytes.Buffer
	for _, inc := range chains[len(chains)-1] {
		require.NoError(t, inc.Copy(t.Context(), repo, &good, 0))
	}
	path := t.TempDir() + "/Data.fs"
	require.NoError(t, os.WriteFile(path, good.Bytes(), 0o644))
	require.NoError(t, compare(t.Context(), t, path, repo, 0).Err())
	restoretest.Overwrite(t, path, 100, make([]byte, 100))
	testkit.RequireSame(t, good.Bytes(), mendedBytes(t, compare(t.Context(), t, path, repo, 0), int64(good.Len())))
}

func TestAMissingEntryLeavesAGapAndClearsNothing(t *testing.T) {
	p := backedUp(t)
	require.NoError(t, os.Remove(p.Repo.Path("log/00001-0000000002")))
	record, log := finding.Open(t.Context(), p.G.Path(), nil), slog.New(slog.DiscardHandler)
	record.Settle(t.Context(), log, finding.AlteredData, finding.Broad, "", io.EOF)
	res := compare(t.Context(), t, p.G.Path(), p.Repo, 0)
	require.ErrorIs(t, res.Gap, fault.Gap)
	res.Settle(t.Context(), log, record, p.G.Path())
	require.Len(t, record.All(), 1)
}

// badSector cannot read one page.
type badSector struct {
	filestorage.Reader
	at int64
}

func (b badSector) ReadAt(p []byte, pos int64) (int, error) {
	if pos < b.at+4096 && pos+int64(len(p)) > b.at {
		return 0, syscall.EIO
	}
	return b.Reader.ReadAt(p, pos)
}

func TestAPageThatTheDiskCannotReadIsDamage(t *testing.T) {
	p := backedUp(t)
	ctx := crashpoint.WithWrapper(t.Context(), func(r filestorage.Reader) filestorage.Reader {
		return badSector{r, 8192}
	})
	res := compare(ctx, t, p.G.Path(), p.Repo, 0)
	require.Len(t, res.Ranges, 1)
	require.Equal(t, [2]int64{8192, 12288}, [2]int64{res.Ranges[0].Start, res.Ranges[0].End})
	testkit.RequireSame(t, restoretest.Read(t, p.G.Path()), mendedBytes(t, res, p.G.Size()))
}

func TestTurnsContinueWithinAnIncrement(t *testing.T) {
	p := restoretest.NewPair(t)
	p.Enlarge(3 << 20)
	p.Backup(restoretest.Uncompressed)
	p.Step(2)
	log := slog.New(slog.DiscardHandler)
	round := func() (turns int, compared int64, damage error) {
		for partial := true; partial && damage == nil; turns++ {
			record := finding.Open(t.Context(), p.G.Path(), nil)
			known := len(record.All())
			res := compare(t.Context(), t, p.G.Path(), p.Repo, time.Nanosecond)
			res.Settle(t.Context(), log, record, p.G.Path())
			if partial, compared, damage = res.Partial, compared+res.Compared, res.Err(); partial && damage == nil {
				require.Len(t, record.All(), known, "a part clears nothing")
			}
		}
		return turns, compared, damage
	}
	turns, compared, damage := round()
	require.NoError(t, damage)
	require.GreaterOrEqual(t, turns, 5)
	require.Equal(t, p.G.Size(), compared, "each byte once")

	good := restoretest.Read(t, p.G.Path())
	restoretest.Overwrite(t, p.G.Path(), 1<<20+5, []byte{^good[1<<20+5]})
	_, _, damage = round()
	require.ErrorContains(t, damage, "positions 1048581 to 1048582")
	require.Len(t, finding.Open(t.Context(), p.G.Path(), nil).All(), 1)

	restoretest.Overwrite(t, p.G.Path(), 0, good)
	_, _, damage = round()
	require.NoError(t, damage)
	require.Empty(t, finding.Open(t.Context(), p.G.Path(), nil).All())
}
