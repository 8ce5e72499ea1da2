package sftp_test

import (
	"bytes"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/blob"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/testing/sshtest"
	"zodbrepl/transport/sftp"
)

// onDirectories limits a rule to the requests about a directory.
func onDirectories(rule sshtest.Rule) sshtest.Rule {
	return func(r sshtest.Request) sshtest.Verdict {
		if fi, err := os.Stat(r.Path); err == nil && fi.IsDir() {
			return rule(r)
		}
		return sshtest.Pass
	}
}

// namings returns every call that changes the names in a directory. They need the files of withFiles.
func namings(t *testing.T) map[string]func(*sftp.Target) error {
	from, blobs := smallBlobs(t, 12)
	ctx := t.Context()
	return map[string]func(*sftp.Target) error{
		"Create":   func(p *sftp.Target) error { return p.Create(ctx, "sub/new", nil) },
		"Publish":  func(p *sftp.Target) error { return p.Publish(ctx, "sub/put", "sub/new") },
		"Replace":  func(p *sftp.Target) error { return p.Replace(ctx, "sub/put") },
		"Rename":   func(p *sftp.Target) error { return p.Rename(ctx, "sub/old", "sub/new") },
		"Remove":   func(p *sftp.Target) error { return p.Remove(ctx, "sub/old") },
		"Extend":   func(p *sftp.Target) error { return p.Extend(ctx, "sub/new", 0, []byte("frame")) },
		"PutBlobs": func(p *sftp.Target) error { return p.PutBlobs(ctx, blob.Each(blobs), from, nil) },
	}
}

func withFiles(t *testing.T, s *sshtest.Server) *sftp.Target {
	t.Helper()
	require.NoError(t, os.RemoveAll(s.Dir))
	require.NoError(t, os.MkdirAll(filepath.Join(s.Dir, "sub"), 0o755))
	for _, name := range []string{"old", "put.tmp"} {
		require.NoError(t, os.WriteFile(filepath.Join(s.Dir, "sub", name), nil, 0o644))
	}
	return creator(t, s, 0)
}

func TestADirectoryThatIsNotMadeDurableIsNeverASilentSuccess(t *testing.T) {
	belowRoot := func(r sshtest.Request) sshtest.Verdict {
		if r.Op == "open" && (strings.HasSuffix(r.Path, "/sub") || strings.HasSuffix(r.Path, "/blobs")) {
			return sshtest.Fail(sshtest.Failure)
		}
		return sshtest.Pass
	}
	calls := namings(t)
	for _, c := range []struct {
		name  string
		rule  sshtest.Rule
		fails bool // otherwise the server cannot do it, and Durable says so
	}{
		{"its fsync fails", sshtest.Refuse(sshtest.Failure, "fsync"), true},
		{"it cannot be opened, but another one can", belowRoot, true},
		{"the file system answers EINVAL", sshtest.Refuse(sshtest.BadMessage, "fsync"), false},
		{"the server has no fsync for it", sshtest.Refuse(sshtest.Unsupported, "fsync"), false},
		{"the server denies opening it, as ProFTPD does", sshtest.Refuse(sshtest.PermissionDenied, "open"), false},
		{"the server fails to open any", sshtest.Refuse(sshtest.Failure, "open"), false},
	} {
		t.Run(c.name, func(t *testing.T) {
			s := start(t, sshtest.Options{Rule: onDirectories(c.rule)})
			for name, call := range calls {
				p := withFiles(t, s)
				err := call(p)
				if c.fails {
					require.ErrorContains(t, err, "fsync of "+s.Dir, name)
					require.NotErrorIs(t, err, fs.ErrNotExist, name)
					require.Contains(t, fault.Next(err), "disk", name)
				} else {
					require.NoError(t, err, name)
				}
				require.Equal(t, c.fails, p.Durable(), name)
				require.NoError(t, p.Close())
				s.AwaitIdle(t)
			}
		})
	}
}

func TestADirectoryIsSyncedAgainAfterAFailure(t *testing.T) {
	s := start(t, sshtest.Options{Rule: onDirectories(sshtest.Refuse(sshtest.Failure, "fsync"))})
	p := creator(t, s, 0)
	for range 2 {
		require.ErrorIs(t, p.Create(t.Context(), "file", nil), backend.ErrUnknown)
	}
	s.SetRule(nil)
	s.Reset()
	require.NoError(t, p.Create(t.Context(), "file", nil))
	require.Equal(t, 2, requests(s)["fsync"], "of the temporary file and of the directory")
}

func TestTheFactsShowAServerWithoutFsyncForDirectories(t *testing.T) {
	s := start(t, sshtest.Options{Rule: onDirectories(sshtest.Refuse(sshtest.PermissionDenied, "open"))})
	facts, _, err := backend.Probe(t.Context(), creator(t, s, 0))
	require.NoError(t, err)
	require.Equal(t, []string{"fsync of directories"}, facts.Lacks)
}

// Linux reports a failed write to the disk once. So the success of a second fsync must not hide the first one.
func TestAFailedFsyncOfALiveBackupIsReportedAlthoughTheNextSucceeds(t *testing.T) {
	from, blobs := smallBlobs(t, 2)
	s := start(t, sshtest.Options{})
	p := creator(t, s, 0)
	goLive(t, s, p, from, blobs[0])
	s.SetRule(sshtest.Once(1, onDirectories(sshtest.Refuse(sshtest.Failure, "fsync"))))
	require.ErrorContains(t, p.PutBlobs(t.Context(), blob.Each(blobs[1:]), from, nil), "fsync of")
	require.NoError(t, p.PutBlobs(t.Context(), blob.Each(blobs[1:]), from, nil))
}

// After such a failure the server reads back bytes from its memory that its disk does not have.
func TestAFileWhoseFsyncOrCloseFailedIsSentAgain(t *testing.T) {
	content := []byte("an increment")
	for _, op := range []string{"fsync", "close"} {
		s := start(t, sshtest.Options{Rule: sshtest.Refuse(sshtest.Failure, op)})
		p := creator(t, s, 0)
		_, err := p.Put(t.Context(), "file", bytes.NewReader(content), int64(len(content)), nil)
		require.Error(t, err, op)
		s.SetRule(nil)
		sent, err := p.Put(t.Context(), "file", bytes.NewReader(content), int64(len(content)), nil)
		require.NoError(t, err, op)
		require.EqualValues(t, len(content), sent, op)
	}
}

// A gateway to other storage stores a file when it is closed.
func TestABlobWhoseCloseFailedGetsNoName(t *testing.T) {
	from, blobs := smallBlobs(t, 2)
	s := start(t, sshtest.Options{Without: []string{"fsync@openssh.com"},
		Rule: sshtest.Refuse(sshtest.Failure, "close")})
	require.Error(t, creator(t, s, 0).PutBlobs(t.Context(), blob.Each(blobs[1:]), from, nil))
	require.NoFileExists(t, filepath.Join(s.Dir, blob.Store.Path(blobs[1].OID, blobs[1].TID)))
}

func TestALinkThatTheServerOnlyPretendsIsNoSuccess(t *testing.T) {
	s, calls := start(t, sshtest.Options{Rule: sshtest.When(sshtest.Pretend, "hardlink")}), namings(t)
	for _, name := range []string{"Create", "Publish"} {
		require.ErrorIs(t, calls[name](withFiles(t, s)), backend.ErrNotExclusive, name)
	}
}

func TestACreateRemovesItsTemporaryFileAfterACutConnection(t *testing.T) {
	// Without an fsync to wait for, the removal is the only request that the cut can hit.
	s := start(t, sshtest.Options{Without: []string{"fsync@openssh.com"}})
	p := creator(t, s, 0)
	require.NoError(t, p.Create(t.Context(), logEntry, []byte("ours")))
	require.NoError(t, os.Remove(filepath.Join(s.Dir, logEntry)))
	s.SetRule(sshtest.Once(1, sshtest.When(sshtest.CutBefore, "remove")))
	require.NoError(t, p.Create(t.Context(), logEntry, []byte("ours")))
	got, left := created(t, s)
	require.Equal(t, "ours", got)
	require.Zero(t, left)
}
