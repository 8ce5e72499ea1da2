package lastcopy

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"zodbrepl/filestorage"
	"zodbrepl/fixtures"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/blob"
	"zodbrepl/incremental/catalog"
	"zodbrepl/restore"
	"zodbrepl/restore/clientcache"
	"zodbrepl/restore/restoretest"
)

// site has the hosts a and b, each with a Data.fs and its blobs, the repository repo, and the target share.
type site struct {
	t       *testing.T
	dir     string
	scratch string
	now     time.Time
	output  string // of the last command that was traced
}

func newSite(t *testing.T) *site {
	dir, err := filepath.EvalSymlinks(t.TempDir())
	require.NoError(t, err)
	s := &site{t: t, dir: dir, scratch: t.TempDir(), now: time.Date(2024, 3, 1, 10, 0, 0, 0, time.UTC)}
	for _, name := range []string{"a", "b", "repo", "share"} {
		restoretest.Mkdir(t, dir, name)
	}
	s.write("a/Data.fs", nil)
	require.NoError(t, filestorage.MakeBlobDir(s.path("a/blobs"), filestorage.Lawn)) // fewer directories to read
	require.NoError(t, filestorage.MakeBlobDir(s.path("b/blobs"), filestorage.Lawn))
	return s
}

func (s *site) path(name string) string { return filepath.Join(s.dir, name) }
func (s *site) read(name string) []byte { return restoretest.Read(s.t, s.path(name)) }

func (s *site) write(name string, content []byte) {
	if s.has(name) { // it may be read-only
		restoretest.Change(s.t, s.path(name), func([]byte) []byte { return content })
		return
	}
	require.NoError(s.t, os.MkdirAll(filepath.Dir(s.path(name)), 0o755))
	require.NoError(s.t, os.WriteFile(s.path(name), content, 0o644))
}

func (s *site) tick() time.Time {
	s.now = s.now.Add(time.Minute)
	return s.now
}

// command returns a command line of zodbrepl, which may begin with settings of the environment.
func (s *site) command(line string) *exec.Cmd {
	words := strings.Fields(strings.ReplaceAll(line, "$SITE", s.dir))
	n := slices.IndexFunc(words, func(word string) bool { return !strings.Contains(word, "=") })
	cmd := exec.Command(program, words[n:]...)
	cmd.Dir = s.dir
	cmd.Env = append([]string{"GOMAXPROCS=1", "HOME=" + s.scratch,
		"ZODBREPL_NOW=" + s.now.Add(time.Second).Format(time.RFC3339)}, words[:n]...)
	return cmd
}

// run runs commands that must succeed.
func (s *site) run(lines ...string) {
	for _, line := range lines {
		out, err := s.command(line).CombinedOutput()
		require.NoError(s.t, err, "%s: %s", line, out)
		s.tick()
	}
}

func (s *site) trace(tr *tracer, line string) (code int, output string) {
	out, err := os.Create(filepath.Join(s.scratch, "output"))
	require.NoError(s.t, err)
	defer out.Close()
	cmd := s.command(line)
	cmd.Stdout, cmd.Stderr, tr.root = out, out, s.dir
	// On a host with a FUSE mount, zodbrepl does its work in a child process. It is started as that child.
	parent, err := os.OpenFile(os.DevNull, os.O_WRONLY, 0)
	require.NoError(s.t, err)
	defer parent.Close()
	cmd.Env, cmd.ExtraFiles = append(cmd.Env, "ZODBREPL_ASIDE=3"), []*os.File{parent}
	code, err = tr.run(cmd)
	require.NoError(s.t, err)
	s.output = strings.ReplaceAll(string(restoretest.Read(s.t, out.Name())), s.dir+"/", "")
	return code, s.output
}

// commit is a transaction, and the Data.fs that ended with it.
type commit struct {
	tid       filestorage.TID
	file      []byte
	raw, blob []byte // blob is nil if it has none
}

// commit commits a page on a host.
func (s *site) commit(host string) commit { return s.store(host, 0) }

// store commits a page, and a revision of the blob oid unless that is 0.
func (s *site) store(host string, oid filestorage.OID) (c commit) {
	g := s.open(host)
	defer g.Close()
	start, txn := g.Size(), g.Begin("admin", "an edit", nil)
	c.tid = txn.TID()
	txn.Store(0, fmt.Appendf(nil, "\x80\x03csite\nPage\nq\x00.\x80\x03X\x10\x00\x00\x00%s.", c.tid))
	if oid != 0 {
		txn.Store(oid, []byte("\x80\x03cZODB.blob\nBlob\nq\x00.\x80\x03N."))
		c.blob = restoretest.BlobContent(blob.ID{OID: oid, TID: c.tid})
		s.write(filepath.Join(host, "blobs", filestorage.Lawn.Path(oid, c.tid)), c.blob)
	}
	require.NoError(s.t, txn.Vote())
	_, err := txn.Finish()
	require.NoError(s.t, err)
	c.file = s.read(host + "/Data.fs")
	c.raw = c.file[start:]
	return c
}

func (s *site) open(host string) *fixtures.Grower {
	g, err := fixtures.Open(s.path(host+"/Data.fs"), fixtures.Options{NoSync: true, Now: s.tick})
	require.NoError(s.t, err)
	return g
}

func (s *site) pack(host string) {
	g := s.open(host)
	defer g.Close()
	require.NoError(s.t, g.Pack(g.LastTID()))
}

// journal delivers the commits of a after its last backup, as a live backup does.
func (s *site) journal(to string) {
	_, _, ok := restoretest.WriteJournal(s.t, backend.Dir(s.path("repo")), s.path("a/Data.fs"), s.path("a/blobs"),
		backend.Dir(s.path(to)))
	require.True(s.t, ok)
}

// has reports whether a file matches a pattern.
func (s *site) has(pattern string) bool {
	paths, _ := filepath.Glob(s.path(pattern))
	return len(paths) > 0
}

// damage changes a byte in the last record of the last file that matches a pattern.
func (s *site) damage(pattern string) {
	paths, _ := filepath.Glob(s.path(pattern))
	require.NotEmpty(s.t, paths, pattern)
	restoretest.Change(s.t, paths[len(paths)-1], func(b []byte) []byte { b[len(b)-12] ^= 1; return b })
}

type file struct {
	path    string
	info    fs.FileInfo
	content []byte
}

// files returns a directory with all below it, or one file.
func (s *site) files(name string) (all []file) {
	require.NoError(s.t, filepath.Walk(s.path(name), func(path string, info fs.FileInfo, err error) error {
		f := file{path: path, info: info}
		if err == nil && !info.IsDir() {
			f.content, err = os.ReadFile(path)
		}
		all = append(all, f)
		return err
	}))
	return all
}

// snapshot returns a function that puts back the files which the site has now, with their times.
func (s *site) snapshot() (reset func()) {
	all := s.files(".")
	return func() {
		require.NoError(s.t, os.RemoveAll(s.dir))
		for _, f := range all {
			if f.info.IsDir() {
				require.NoError(s.t, os.Mkdir(f.path, f.info.Mode().Perm()))
				continue
			}
			require.NoError(s.t, os.WriteFile(f.path, f.content, f.info.Mode()))
			require.NoError(s.t, os.Chtimes(f.path, f.info.ModTime(), f.info.ModTime()))
		}
	}
}

// keeps returns an error unless files below a directory have the bytes of the commits and of their blobs.
func (s *site) keeps(dir string, commits ...commit) error {
	all := s.files(dir)
	for _, c := range commits {
		for what, want := range map[string][]byte{"transaction": c.raw, "the blob of": c.blob} {
			if !slices.ContainsFunc(all, func(f file) bool { return bytes.Contains(f.content, want) }) {
				return fmt.Errorf("%s has lost %s %s", dir, what, c.tid)
			}
		}
	}
	return nil
}

// isAt returns an error unless a directory has the Data.fs of a commit, and every blob that it refers to. Empty
// transactions may follow.
func (s *site) isAt(dir string, c commit) error {
	data, blobs := s.path(dir+"/Data.fs"), s.path(dir+"/blobs")
	got, _ := os.ReadFile(data)
	isExpired := bytes.HasPrefix(got, c.file) && clientcache.HasOnlyEmptyEnd(s.t.Context(), data, int64(len(c.file)))
	if !bytes.Equal(got, c.file) && !isExpired {
		return fmt.Errorf("%s/Data.fs is not that of %s", dir, c.tid)
	}
	layout, err := filestorage.FindBlobLayout(blobs)
	require.NoError(s.t, err)
	for _, id := range restoretest.NamedBlobs(s.t, data) {
		got, _ := os.ReadFile(filepath.Join(blobs, layout.Path(id.OID, id.TID)))
		if !bytes.Equal(got, restoretest.BlobContent(id)) {
			return fmt.Errorf("%s has lost %s", dir, id)
		}
	}
	return nil
}

// recovers returns an error unless each commit can be recovered from a repository, with its blobs.
func (s *site) recovers(repo string, commits ...commit) error {
	for _, c := range commits {
		out := restoretest.Mkdir(s.t, s.dir, "recovered")
		_, err := restore.Recover(s.t.Context(), restore.RecoverOptions{Source: backend.Dir(s.path(repo)), Jobs: 1,
			At: catalog.MomentAt(c.tid), Output: out + "/Data.fs",
			Blobs: restore.BlobOptions{Directory: out + "/blobs"}})
		if err = errors.Join(err, s.isAt("recovered", c), os.RemoveAll(out)); err != nil {
			return fmt.Errorf("from %s: %w", repo, err)
		}
	}
	return nil
}
