package incremental

import (
	"bytes"
	"cmp"
	"compress/gzip"
	"context"
	"crypto/md5"
	"encoding/binary"
	"encoding/hex"
	"fmt"
	"io"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"zodbrepl/filestorage"
	"zodbrepl/fixtures"
	"zodbrepl/fixtures/fixturetest"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/blob"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/internal/layout"
	"zodbrepl/incremental/repository"
	"zodbrepl/incremental/verify"
	"zodbrepl/internal/sys/crashpoint"
	"zodbrepl/internal/testing/testkit"
)

// world is a Data.fs that grows, and a repository.
type world struct {
	t    testing.TB
	g    *fixtures.Grower
	data string
	repo backend.Dir
	now  time.Time // of backups and commits; moved by hand
	rng  *rand.Rand
	zstd bool // the repository is of zstd, else of repozo's family
}

func newZstdWorld(t testing.TB) *world {
	t.Helper()
	w := newWorld(t)
	w.zstd = true
	return w
}

func newWorld(t testing.TB) *world {
	t.Helper()
	w := newWorldIn(t, t.TempDir())
	t.Cleanup(func() { w.g.Close() })
	return w
}

func newWorldIn(t testing.TB, dir string) *world {
	t.Helper()
	w := &world{t: t, data: filepath.Join(dir, "Data.fs"), repo: backend.Dir(filepath.Join(dir, "repository")),
		now: time.Date(2024, 5, 6, 7, 8, 9, 0, time.UTC), rng: rand.New(rand.NewPCG(1, 2))}
	require.NoError(t, os.Mkdir(string(w.repo), 0o755))
	g, err := fixtures.Create(w.data, fixtures.Options{Now: func() time.Time { return w.now }, NoSync: true})
	require.NoError(t, err)
	w.g = g
	return w
}

// grow commits n transactions.
func (w *world) grow(n int) {
	w.t.Helper()
	for range n {
		w.now = w.now.Add(time.Second)
		_, err := w.g.CommitRandom(w.rng, 3, 600)
		require.NoError(w.t, err)
	}
}

// growBy commits one transaction with a record of about n bytes that gzip cannot make small.
func (w *world) growBy(n int) {
	w.t.Helper()
	w.now = w.now.Add(time.Second)
	var seed [32]byte
	binary.LittleEndian.PutUint64(seed[:], w.rng.Uint64())
	data := make([]byte, n)
	rand.NewChaCha8(seed).Read(data)
	_, err := w.g.Commit("admin", "big", fixtures.Record{OID: 1 << 40, Data: data})
	require.NoError(w.t, err)
}

func (w *world) pack() {
	w.t.Helper()
	before := w.g.Size()
	require.NoError(w.t, w.g.Pack(w.g.LastTID()))
	require.Less(w.t, w.g.Size(), before, "the pack freed something")
}

func (w *world) options(change ...func(*BackupOptions)) BackupOptions {
	o := BackupOptions{Data: w.data, Repository: w.repo, Version: "test", Now: func() time.Time { return w.now }}
	if w.zstd {
		o.Codec, o.Jobs = "zstd", 3
	}
	for _, c := range change {
		c(&o)
	}
	return o
}

func (w *world) try(change ...func(*BackupOptions)) (BackupResult, error) {
	return w.tryIn(context.Background(), change...)
}

func (w *world) tryIn(ctx context.Context, change ...func(*BackupOptions)) (BackupResult, error) {
	return Backup(ctx, w.options(change...))
}

// backup makes one, an hour later than the last, and fails the test when it fails.
func (w *world) backup(change ...func(*BackupOptions)) BackupResult {
	w.t.Helper()
	return w.backupIn(context.Background(), change...)
}

func (w *world) backupIn(ctx context.Context, change ...func(*BackupOptions)) BackupResult {
	w.t.Helper()
	w.now = w.now.Add(time.Hour)
	res, err := w.tryIn(ctx, change...)
	require.NoError(w.t, err)
	return res
}

func full(o *BackupOptions)  { o.Full = true }
func deep(o *BackupOptions)  { o.Deep, o.Blobs.Deep = true, true }
func plain(o *BackupOptions) { o.Codec = "none" }
func adopt(o *BackupOptions) { o.Adopt = true }
func killOld(o *BackupOptions) {
	o.Full, o.KillOld = true, true
}

func at(t time.Time) func(*BackupOptions) {
	return func(o *BackupOptions) { o.Now = func() time.Time { return t } }
}

// through wraps the reader of Data.fs.
func through(wrap func(filestorage.Reader) filestorage.Reader) context.Context {
	return crashpoint.WithWrapper(context.Background(), wrap)
}

// death is what a test panics with in the place of a SIGKILL.
type death string

// dieAt makes a backup die when it comes to the point for the nth time. The lock is given back, as by the kernel.
func (w *world) dieAt(point string, nth int, change ...func(*BackupOptions)) (died bool) {
	w.t.Helper()
	return w.die(func(p string) bool {
		if p == point {
			nth--
		}
		return p == point && nth == 0
	}, change...)
}

// dieAtNth makes a backup die at the nth of all points.
func (w *world) dieAtNth(nth int, change ...func(*BackupOptions)) (died bool) {
	w.t.Helper()
	return w.die(func(string) bool { nth--; return nth == 0 }, change...)
}

func (w *world) die(here func(point string) bool, change ...func(*BackupOptions)) (died bool) {
	w.t.Helper()
	return dies(here, func(ctx context.Context) {
		_, err := w.tryIn(ctx, change...)
		require.NoError(w.t, err)
	})
}

// dies runs do, which dies at a point.
func dies(here func(point string) bool, do func(context.Context)) (died bool) {
	defer func() {
		if r := recover(); r != nil {
			if _, died = r.(death); !died {
				panic(r)
			}
		}
	}()
	do(crashpoint.With(context.Background(), func(p string) {
		if here(p) {
			panic(death(p))
		}
	}))
	return false
}

// committed returns the committed bytes of Data.fs.
func (w *world) committed() []byte {
	w.t.Helper()
	b, err := os.ReadFile(w.data)
	require.NoError(w.t, err)
	return b[:w.g.Size()]
}

// whole checks all of the repository, with our eyes and with repozo's, and that its newest chain is Data.fs.
func (w *world) whole() {
	w.t.Helper()
	w.verifies()
	testkit.RequireSame(w.t, w.committed(), lastChain(w.t, w.repo))
	if w.zstd {
		require.Empty(w.t, repozoFiles(w.t, w.repo), "repozo does not see it")
		return
	}
	testkit.RequireSame(w.t, w.committed(), repozoRecovers(w.t, w.repo))
	repozoVerifies(w.t, w.repo)
}

func (w *world) verifies() {
	w.t.Helper()
	for _, quick := range testkit.Size([]bool{false}, []bool{true, false}) {
		res, err := verify.Repository(context.Background(), w.repo, verify.Options{Quick: quick})
		require.NoError(w.t, err)
		require.True(w.t, res.OK)
	}
}

func lastChain(t testing.TB, dir backend.Dir) []byte {
	t.Helper()
	repo, err := repository.Open(context.Background(), dir)
	require.NoError(t, err)
	chains, _, err := repo.Chains(context.Background())
	require.NoError(t, err)
	if len(chains) == 0 {
		return nil
	}
	return chainBytes(t, repo, chains[len(chains)-1])
}

func chainBytes(t testing.TB, repo *repository.Repository, c repository.Chain) []byte {
	t.Helper()
	var b bytes.Buffer
	for _, inc := range c.Increments {
		require.NoError(t, repo.Copy(context.Background(), inc, &b))
	}
	return b.Bytes()
}

// repozoFiles is repozo's own choice of files: by the listing, from the last full on (find_files in repozo.py).
func repozoFiles(t testing.TB, dir backend.Dir) []string {
	t.Helper()
	entries, err := os.ReadDir(string(dir))
	require.NoError(t, err)
	var files []string
	for _, e := range slices.Backward(entries) {
		switch filepath.Ext(e.Name()) {
		case ".deltafs", ".deltafsz":
			files = append(files, e.Name())
		case ".fs", ".fsz":
			files = append(files, e.Name())
			slices.Reverse(files)
			return files
		}
	}
	return nil
}

func unzipped(t testing.TB, dir backend.Dir, name string) []byte {
	t.Helper()
	f, err := os.Open(dir.Path(name))
	require.NoError(t, err)
	defer f.Close()
	r := io.Reader(f)
	if strings.HasSuffix(name, "z") {
		r, err = gzip.NewReader(f)
		require.NoError(t, err)
	}
	b, err := io.ReadAll(r)
	require.NoError(t, err)
	return b
}

// repozoRecovers is repozo -R.
func repozoRecovers(t testing.TB, dir backend.Dir) (b []byte) {
	t.Helper()
	for _, name := range repozoFiles(t, dir) {
		b = append(b, unzipped(t, dir, name)...)
	}
	return b
}

// repozoVerifies is repozo -V: what the newest .dat lists.
func repozoVerifies(t testing.TB, dir backend.Dir) {
	t.Helper()
	files := repozoFiles(t, dir)
	if len(files) == 0 {
		return
	}
	dat, err := os.ReadFile(dir.Path(strings.TrimSuffix(files[0], filepath.Ext(files[0])) + ".dat"))
	require.NoError(t, err)
	for line := range strings.Lines(string(dat)) {
		f := strings.Fields(line)
		require.Len(t, f, 4, "repozo splits on white space")
		b := unzipped(t, dir, filepath.Base(f[0]))
		var start, end int
		_, err := fmt.Sscan(f[1]+" "+f[2], &start, &end)
		require.NoError(t, err)
		require.Len(t, b, end-start, line)
		sum := md5.Sum(b)
		require.Equal(t, f[3], hex.EncodeToString(sum[:]), line)
	}
}

// repozoKnowsAll checks that the .dat lists every file that repozo reads: else its -R -w fails.
func repozoKnowsAll(t testing.TB, dir backend.Dir) {
	t.Helper()
	files := repozoFiles(t, dir)
	for _, file := range files {
		lines, err := repository.ReadDat(t.Context(), dir, repository.StampOf(files[0]))
		require.NoError(t, err)
		require.True(t, lines.Lists(file), "%s is not in %v", file, lines)
	}
}

// snapshot tells everything about a repository but its hints: names, contents, and the times of files.
func snapshot(t testing.TB, dir backend.Dir) map[string]string {
	t.Helper()
	all := make(map[string]string)
	require.NoError(t, filepath.WalkDir(string(dir), func(path string, e fs.DirEntry, err error) error {
		name, _ := filepath.Rel(string(dir), path)
		if (name == layout.HintsDir || name == layout.FindingsDir) && e.IsDir() {
			return fs.SkipDir
		}
		if err != nil {
			return err
		}
		fi, err := e.Info()
		if err != nil {
			return err
		}
		content := []byte("none")
		if fi.Mode().IsRegular() {
			content, err = os.ReadFile(path)
		}
		changed := fi.ModTime()
		if fi.IsDir() { // see mark
			changed = time.Time{}
		}
		all[name] = fmt.Sprintf("%s %s %d %x", fi.Mode(), changed, fi.Size(), md5.Sum(content))
		return err
	}))
	return all
}

// contents is a snapshot without times, and without the lock, which a run leaves where there was none.
func contents(t testing.TB, dir backend.Dir) map[string]string {
	t.Helper()
	all := snapshot(t, dir)
	delete(all, ".")
	delete(all, layout.LockName)
	for name, what := range all {
		f := strings.Fields(what)
		all[name] = f[0] + " " + f[len(f)-1]
	}
	return all
}

func names(t testing.TB, dir backend.Dir, suffix string) (found []string) {
	t.Helper()
	entries, err := os.ReadDir(string(dir))
	require.NoError(t, err)
	for _, e := range entries {
		if strings.HasSuffix(e.Name(), suffix) {
			found = append(found, e.Name())
		}
	}
	return found
}

// counting counts the bytes that are read.
type counting struct {
	filestorage.Reader
	bytes *atomic.Int64
}

func (c counting) ReadAt(p []byte, off int64) (int, error) {
	n, err := c.Reader.ReadAt(p, off)
	c.bytes.Add(int64(n))
	return n, err
}

func copyDir(t testing.TB, from backend.Dir) backend.Dir {
	t.Helper()
	to := filepath.Join(t.TempDir(), "repository")
	require.NoError(t, os.CopyFS(to, os.DirFS(string(from))))
	return backend.Dir(to)
}

// incrementsOf returns the increments of the log's timeline.
func incrementsOf(t testing.TB, dir backend.Dir) []repository.Increment {
	t.Helper()
	repo, err := repository.Open(context.Background(), dir)
	require.NoError(t, err)
	past, err := repo.Past(context.Background())
	require.NoError(t, err)
	require.Empty(t, past.Problems)
	return past.Increments
}

func writeFile(t testing.TB, path, content string) {
	t.Helper()
	require.NoError(t, os.WriteFile(path, []byte(content), 0o644))
}

func realFile(t testing.TB, name string) string { return fixturetest.Copy(t, name) }

// blobFacts is what the real ZODB says of the blobs of a file.
type blobFacts struct {
	refs []blob.ID // by transaction and oid
	ends []int64   // of the transactions
}

func goldenBlobs(t testing.TB, name string) (f blobFacts) {
	for _, txn := range fixturetest.Facts(t, name).Transactions {
		n := len(f.refs)
		for _, r := range txn.Records {
			if r.IsBlob {
				f.refs = append(f.refs, blob.ID{OID: r.OID, TID: r.TID})
			}
		}
		slices.SortFunc(f.refs[n:], func(a, b blob.ID) int { return cmp.Compare(a.OID, b.OID) })
		f.ends = append(f.ends, txn.Pos+int64(txn.Length)+8)
	}
	return f
}

func blobsOf(t testing.TB, src backend.Source, incs []repository.Increment) (refs []blob.ID) {
	for _, inc := range incs {
		for b, err := range repository.Blobs(t.Context(), src, inc) {
			require.NoError(t, err)
			refs = append(refs, b.ID)
		}
	}
	return refs
}

// byRepozo makes the repository one that repozo wrote.
func (w *world) byRepozo() {
	w.t.Helper()
	for _, name := range append(names(w.t, w.repo, layout.BlobsExt), history.Dir, layout.PrunedDir, layout.HintsDir,
		layout.LockName) {
		require.NoError(w.t, os.RemoveAll(w.repo.Path(name)))
	}
}
