package transport

import (
	"bytes"
	"context"
	"io/fs"
	"log/slog"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/uuid"
	"github.com/stretchr/testify/require"

	"zodbrepl/fixtures"
	"zodbrepl/incremental"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
	"zodbrepl/incremental/verify"
	"zodbrepl/internal/sys/crashpoint"
)

// master is a database that grows, and its repository.
type master struct {
	t     *testing.T
	g     *fixtures.Grower
	rng   *rand.Rand
	repo  backend.Dir
	now   time.Time
	clock func() time.Time // of shipAsCommand

	node  history.Node  // by the state that a promoted node has
	zeros history.Zeros // of the same

	target string
}

func newMaster(t *testing.T) *master {
	m := &master{t: t, rng: rand.New(rand.NewPCG(1, 2)), repo: backend.Dir(t.TempDir()),
		now: time.Date(2024, 3, 1, 10, 0, 0, 0, time.UTC)}
	var err error
	m.g, err = fixtures.Create(filepath.Join(t.TempDir(), "Data.fs"),
		fixtures.Options{Now: func() time.Time { return m.now }, NoSync: true})
	require.NoError(t, err)
	t.Cleanup(func() { m.g.Close() })
	return m
}

// backup commits some transactions and backs them up.
func (m *master) backup(change ...func(*incremental.BackupOptions)) incremental.BackupResult {
	m.t.Helper()
	for range 3 {
		m.now = m.now.Add(20 * time.Minute)
		_, err := m.g.CommitRandom(m.rng, 5, 500)
		require.NoError(m.t, err)
	}
	o := incremental.BackupOptions{Data: m.g.Path(), Repository: m.repo, Now: func() time.Time { return m.now },
		Node: m.node, Zeros: m.zeros}
	for _, c := range change {
		c(&o)
	}
	res, err := incremental.Backup(m.t.Context(), o)
	require.NoError(m.t, err)
	return res
}

func full(o *incremental.BackupOptions) { o.Full = true }

// standard has two chains, of 3 and of 2 increments, with a pack between them.
func standard(t *testing.T) *master {
	m := newMaster(t)
	m.backup()
	m.backup()
	m.backup()
	require.NoError(t, m.g.Pack(m.g.LastTID()-1))
	require.Equal(t, "full", m.backup().Action)
	require.Equal(t, "delta", m.backup().Action)
	return m
}

// twin is another repository of the same database: of another host, or of a promoted node.
func (m *master) twin() *master {
	m.t.Helper()
	twin := *m
	twin.repo = backend.Dir(m.t.TempDir())
	require.NoError(m.t, os.CopyFS(string(twin.repo), os.DirFS(string(m.repo))))
	return &twin
}

// promote makes a promoted node of the master: it closes the epoch in the repository, and begins the next one behind
// the newest entry.
func (m *master) promote() history.Record {
	m.t.Helper()
	log := repository.OpenLog(m.repo)
	at := log.Sight(m.t.Context(), history.Line{}, history.Hint{}).Line().At
	last, err := log.Read(m.t.Context(), at.Name)
	require.NoError(m.t, err)
	newest, ok, err := log.NewestIncrement(m.t.Context(), at)
	require.NoError(m.t, err)
	require.True(m.t, ok)
	e := *last.Entry
	e.Kind, e.Data, e.Offer, e.Name, e.Previous = history.Promoted, nil, nil, history.Name{Epoch: at.Epoch + 1}, &at
	e.Promotion, e.Node = &history.Promotion{ID: uuid.NewString(), Boundary: &newest.Data.Boundary}, uuid.NewString()
	m.add(closing(log.Sight(m.t.Context(), history.Line{}, history.Hint{}), &e))
	r := m.add(&e)
	m.zeros, err = log.Zeros(m.t.Context(), r.Ref())
	require.NoError(m.t, err)
	m.node = history.Node{ID: e.Node, Lineage: e.Lineage, Role: history.Master,
		Line: history.Line{At: r.Ref(), Turns: m.zeros.Turns()}}
	return r
}

// add appends an entry to the log of the repository.
func (m *master) add(e *history.Entry) history.Record {
	m.t.Helper()
	r, won, err := repository.OpenLog(m.repo).Append(m.t.Context(), e)
	require.NoError(m.t, err)
	require.True(m.t, won)
	return r
}

// writtenBy rewrites the log of the repository as if another host had written it from an epoch on.
func (m *master) writtenBy(host string, epoch int) {
	m.t.Helper()
	log := repository.OpenLog(m.repo)
	listing, err := log.Listing(m.t.Context())
	require.NoError(m.t, err)
	var entries []*history.Entry
	for _, name := range listing.Entries {
		r, err := log.Read(m.t.Context(), name)
		require.NoError(m.t, err)
		entries = append(entries, r.Entry)
	}
	require.NoError(m.t, os.RemoveAll(m.repo.Path(history.Dir)))
	refs := make(map[history.Name]history.Ref)
	for _, e := range entries {
		if e.Epoch >= epoch {
			e.Host = host
		}
		if e.Previous != nil {
			before := refs[e.Previous.Name]
			e.Previous = &before
		}
		refs[e.Name] = m.add(e).Ref()
	}
}

// increments returns those of the repository, oldest first.
func (m *master) increments() []repository.Increment { return increments(m.t, m.repo) }

func increments(t *testing.T, dir backend.Dir) []repository.Increment {
	t.Helper()
	repo, err := repository.Open(t.Context(), dir)
	require.NoError(t, err)
	past, err := repo.Past(t.Context())
	require.NoError(t, err)
	require.Empty(t, past.Problems)
	return past.Increments
}

// stored is the number of bytes in the data files.
func stored(incs []repository.Increment) (n int64) {
	for _, inc := range incs {
		n += inc.Entry.Data.StoredSize
	}
	return n
}

// published returns the names of the data files.
func published(incs []repository.Increment) []string {
	names := []string{}
	for _, inc := range incs {
		names = append(names, inc.File)
	}
	return names
}

// to are the options that ship the whole history to the targets.
func (m *master) to(targets ...string) ShipOptions {
	return ShipOptions{Repository: m.repo, Targets: targets, All: true}
}

// ship ships to directories and requires success.
func (m *master) ship(dirs ...string) []TargetResult {
	m.t.Helper()
	res, err := Ship(m.t.Context(), m.to(dirs...))
	require.NoError(m.t, err)
	return res
}

// withPlace returns a context in which Ship passes the place of each target through wrap.
func withPlace(ctx context.Context, wrap func(backend.Place) backend.Place) context.Context {
	return crashpoint.WithWrapper(ctx, wrap)
}

// through ships to one directory through a faulty target.
func (m *master) through(ctx context.Context, dir string, f *faulty) (TargetResult, error) {
	m.t.Helper()
	res, err := Ship(f.under(ctx), m.to(dir))
	if len(res) == 0 {
		return TargetResult{}, err
	}
	return res[0], err
}

// tree returns the files below dir by their path. Locks, hints and findings are not part of what is shipped, nor is
// the probe that a crash may leave.
func tree(t testing.TB, dir string) map[string]string {
	t.Helper()
	files := make(map[string]string)
	require.NoError(t, filepath.WalkDir(dir, func(path string, d fs.DirEntry, err error) error {
		name, _ := filepath.Rel(dir, path)
		if err != nil || d.IsDir() || strings.HasSuffix(name, ".lock") || strings.HasPrefix(name, "hints/") ||
			strings.HasPrefix(name, "findings/") || strings.HasSuffix(name, ".probe") {
			return err
		}
		b, err := os.ReadFile(path)
		files[name] = string(b)
		return err
	}))
	return files
}

// same requires that the target has what the repository has, byte for byte.
func (m *master) same(dir string) {
	m.t.Helper()
	want, got := tree(m.t, string(m.repo)), tree(m.t, dir)
	for name := range want {
		require.True(m.t, want[name] == got[name], "%s differs", name)
	}
	require.Equal(m.t, slices.Sorted(maps.Keys(want)), slices.Sorted(maps.Keys(got)))
	_, err := verify.Repository(m.t.Context(), backend.Dir(dir), verify.Options{})
	require.NoError(m.t, err)
}

// logged collects what is logged.
func logged() (*slog.Logger, *bytes.Buffer) {
	var b bytes.Buffer
	return slog.New(slog.NewTextHandler(&b, nil)), &b
}

func closing(log history.Sight, promoted *history.Entry) *history.Entry {
	return history.ClosedFor(promoted, log.Hint().Head)
}
