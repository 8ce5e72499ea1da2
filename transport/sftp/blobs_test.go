package sftp_test

import (
	"bytes"
	"crypto/sha256"
	"io"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/filestorage"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/blob"
	"zodbrepl/internal/testing/sshtest"
	"zodbrepl/internal/testing/testkit"
	"zodbrepl/transport/ssh"
)

// smallBlobs returns a repository with n small blobs, and their list. They are in 256 directories.
func smallBlobs(t *testing.T, n int) (backend.Dir, []blob.Blob) {
	t.Helper()
	dir := backend.Dir(t.TempDir())
	var blobs []blob.Blob
	for i := range n {
		content := bytes.Repeat([]byte{byte(i), byte(i >> 8), 1, 2, 3}, i%1000)
		b := blob.Blob{ID: blob.ID{OID: filestorage.OID(i), TID: 7}, Size: int64(len(content)),
			SHA256: sha256.Sum256(content)}
		path := dir.Path(blob.Store.Path(b.OID, b.TID))
		require.NoError(t, os.MkdirAll(filepath.Dir(path), 0o755))
		require.NoError(t, os.WriteFile(path, content, 0o444))
		blobs = append(blobs, b)
	}
	return dir, blobs
}

// arrived requires that the server has the blobs, and nothing else beside them.
func arrived(t *testing.T, s *sshtest.Server, blobs []blob.Blob) {
	t.Helper()
	for _, b := range blobs {
		require.NoError(t, blob.Check(t.Context(), blob.In(backend.Dir(s.Dir)), b))
	}
	files := 0
	require.NoError(t, filepath.WalkDir(s.Dir, func(path string, d fs.DirEntry, err error) error {
		if err == nil && !d.IsDir() {
			files++
			fi, err := d.Info()
			require.NoError(t, err)
			require.Equal(t, backend.FileMode, fi.Mode(), path)
		}
		return err
	}))
	require.Equal(t, len(blobs), files)
}

// The first copy of a small blob costs the five requests without which it would not be whole, durable and in its
// place. What else there is to ask is asked once for each directory.
func TestASmallBlobCostsFiveRequests(t *testing.T) {
	const directories = 256
	count := testkit.Size(800, 3000)
	from, blobs := smallBlobs(t, count)
	// A blob on the session's own channel costs one request more. Four fit there: they wait for the other channels.
	more := make(chan struct{})
	var opens atomic.Int64
	s, _ := sshtest.StartTrusted(t, sshtest.Options{Rule: func(r sshtest.Request) sshtest.Verdict {
		v := piledUp(more)(r)
		if v != sshtest.Pass && opens.Add(1) == 5 {
			close(more)
		}
		return v
	}})
	target := open(t, s, ssh.Options{Timing: hurried})
	require.NoError(t, target.PutBlobs(t.Context(), blob.Each(blobs), from, nil))
	arrived(t, s, blobs)
	for _, op := range []string{"open", "write", "fsync", "close", "posix-rename"} {
		require.LessOrEqual(t, requests(s)[op], count+2*directories, op)
	}
	require.LessOrEqual(t, len(s.Requests()), 5*count+9*directories)
	require.LessOrEqual(t, connections(s), 10, "OpenSSH allows no more channels")

	s.Reset()
	require.NoError(t, target.PutBlobs(t.Context(), blob.Each(blobs), from, nil))
	require.Zero(t, s.Written(), "what is there is not sent again")

	s.Reset()
	one, _ := sshtest.StartTrusted(t, sshtest.Options{})
	target = open(t, one, ssh.Options{Timing: hurried})
	require.NoError(t, target.PutBlobs(t.Context(), blob.Each(blobs[:3]), from, nil))
	require.Equal(t, 1, connections(one), "a few blobs are not worth another channel")
}

// disk is what a power failure would leave of new files, by their paths.
type disk struct {
	mu               sync.Mutex
	written, durable map[string]int64 // bytes
}

func newDisk() *disk { return &disk{written: make(map[string]int64), durable: make(map[string]int64)} }

// sync makes everything durable.
func (d *disk) sync() {
	d.mu.Lock()
	defer d.mu.Unlock()
	maps.Copy(d.durable, d.written)
}

// durablyNamed is a rule that also requires of each blob that all of its bytes are durable when it gets its name.
func durablyNamed(t *testing.T, blobs []blob.Blob, rule sshtest.Rule) sshtest.Rule {
	return newDisk().durablyNamed(t, blobs, rule)
}

func (d *disk) durablyNamed(t *testing.T, blobs []blob.Blob, rule sshtest.Rule) sshtest.Rule {
	sizes := make(map[string]int64)
	for _, b := range blobs {
		sizes[filepath.Base(blob.Store.Path(b.OID, b.TID))] = b.Size
	}
	return func(r sshtest.Request) sshtest.Verdict {
		v := rule(r)
		d.mu.Lock()
		defer d.mu.Unlock()
		switch { // a server may carry out requests of a connection that was cut beside those of the next one
		case r.Op == "open":
			if _, err := os.Stat(r.Path); err != nil {
				d.written[r.Path], d.durable[r.Path] = 0, 0
			}
		case r.Op == "write" && v == sshtest.Pass:
			d.written[r.Path] = max(d.written[r.Path], r.Offset+int64(r.Length))
		case r.Op == "fsync" && v == sshtest.Pass:
			d.durable[r.Path] = d.written[r.Path]
		case r.Op == "posix-rename" && filepath.Ext(r.Path) == ".tmp":
			fi, err := os.Stat(r.Path)
			if size, ok := d.durable[r.Path]; err != nil || !ok || size != sizes[filepath.Base(r.NewPath)] ||
				size != fi.Size() {
				t.Errorf("%s gets its name, and %d bytes are durable: %v", r.NewPath, size, err)
			}
		}
		return v
	}
}

// A blob has its name only when all of its bytes are durable, whatever fails, and the next run completes the rest.
func TestASmallBlobHasItsNameOnlyWhenItIsDurable(t *testing.T) {
	count, nth, free := testkit.Size(100, 600), testkit.Size(70, 400), testkit.Size[int64](15_000, 500_000)
	from, blobs := smallBlobs(t, count)
	withShell := sshtest.Options{Shell: func(command string, line io.ReadWriter) { sh(t, command, line) }}
	for _, c := range []struct {
		name  string
		o     sshtest.Options
		rule  sshtest.Rule
		fails bool
	}{
		{"nothing fails", sshtest.Options{}, sshtest.When(sshtest.Pass), false},
		{"to a server that allows one session", sshtest.Options{MaxSessions: 1}, sshtest.When(sshtest.Pass), false},
		{"to a server that allows three", sshtest.Options{MaxSessions: 3}, sshtest.When(sshtest.Pass), false},
		{"a write is refused once", sshtest.Options{},
			sshtest.Once(nth, sshtest.Refuse(sshtest.Failure, "write")), false},
		{"a write is refused once in the only session", sshtest.Options{MaxSessions: 1},
			sshtest.Once(nth, sshtest.Refuse(sshtest.Failure, "write")), false},
		{"an fsync is refused once", sshtest.Options{},
			sshtest.Once(nth, sshtest.Refuse(sshtest.Failure, "fsync")), false},
		{"every fsync is refused", sshtest.Options{}, sshtest.Refuse(sshtest.Failure, "fsync"), true},
		{"the disk is full", sshtest.Options{}, sshtest.Full(free), true},
		{"the line is cut before an fsync", sshtest.Options{},
			sshtest.Once(nth, sshtest.When(sshtest.CutBefore, "fsync")), false},
		{"the answer to a renaming is lost", sshtest.Options{},
			sshtest.Once(nth, sshtest.When(sshtest.CutAfter, "posix-rename")), false},
		{"an fsync is refused after a syncfs", withShell, sshtest.Once(nth, sshtest.Refuse(sshtest.Failure, "fsync")),
			false},
		{"every fsync is refused after a syncfs", withShell, sshtest.Refuse(sshtest.Failure, "fsync"), true},
		{"the line is cut after a syncfs", withShell,
			sshtest.Once(nth, sshtest.When(sshtest.CutBefore, "fsync")), false},
	} {
		t.Run(c.name, func(t *testing.T) {
			c.o.OneAtATime = true // a late open would leave a temporary file
			s, _ := sshtest.StartTrusted(t, c.o)
			s.SetRule(durablyNamed(t, blobs, c.rule))
			target := open(t, s, ssh.Options{Timing: hurried})
			err := target.PutBlobs(t.Context(), blob.Each(blobs), from, nil)
			require.Equal(t, c.fails, err != nil, "%v", err)
			if c.fails {
				s.SetRule(durablyNamed(t, blobs, sshtest.When(sshtest.Pass)))
				require.NoError(t, target.PutBlobs(t.Context(), blob.Each(blobs), from, nil))
			}
			arrived(t, s, blobs)
		})
	}
}

// A server may carry out a renaming after its connection broke, while the next attempt writes the same temporary file.
// Whenever it does so, the name is that of a whole blob.
func TestALateRenamingPublishesNoHalfBlob(t *testing.T) {
	const moments = 14 // each on a new session, and then on that of a live backup, which is costly to set up
	from, blobs := smallBlobs(t, moments+testkit.Size(4, moments)+1)
	s, _ := sshtest.StartTrusted(t, sshtest.Options{})
	target := open(t, s, ssh.Options{Timing: hurried})
	for n, b := range blobs[1:] { // the first is empty
		moment := n
		s.SetRule(nil)
		if n >= moments {
			moment = (n - moments) * testkit.Size(4, 1)
			goLive(t, s, target, from, blobs[0])
		}
		var mu sync.Mutex
		name, temp, since := filepath.Join(s.Dir, blob.Store.Path(b.OID, b.TID)), "", 0
		s.SetRule(func(r sshtest.Request) sshtest.Verdict {
			mu.Lock()
			defer mu.Unlock()
			if content, err := os.ReadFile(name); err == nil && sha256.Sum256(content) != b.SHA256 {
				t.Errorf("%d requests later, %s has the name with %d of %d bytes", moment, r.Op, len(content), b.Size)
			}
			if temp == "" && r.Op == "posix-rename" {
				temp = r.Path
				return sshtest.CutBefore
			}
			if temp != "" {
				if since++; since == moment+1 {
					_ = os.Rename(temp, name) // fails when the next attempt has been faster
				}
			}
			return sshtest.Pass
		})
		require.NoError(t, target.PutBlobs(t.Context(), blob.Each([]blob.Blob{b}), from, nil), moment)
	}
	for _, b := range blobs {
		require.NoError(t, blob.Check(t.Context(), blob.In(backend.Dir(s.Dir)), b))
	}
}

// The mode of a blob does not depend on the umask of the server.
func TestASmallBlobHasTheModeOfARepository(t *testing.T) {
	from, blobs := smallBlobs(t, testkit.Size(100, 300))
	s, _ := sshtest.StartTrusted(t, sshtest.Options{})
	defer syscall.Umask(syscall.Umask(0o077))
	require.NoError(t, open(t, s, ssh.Options{Timing: hurried}).PutBlobs(t.Context(), blob.Each(blobs), from, nil))
	arrived(t, s, blobs)
}
