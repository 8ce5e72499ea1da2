package sftp_test

import (
	"context"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"zodbrepl/incremental/backend"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/testing/sshtest"
	"zodbrepl/internal/testing/testkit"
	"zodbrepl/transport/sftp"
	"zodbrepl/transport/ssh"
)

const (
	logEntry = "log/00001-0000000042"
	hardlink = "hardlink@openssh.com"
)

// start starts a server that lets this process in.
func start(t *testing.T, o sshtest.Options) *sshtest.Server {
	t.Helper()
	s, _ := sshtest.StartTrusted(t, o)
	return s
}

// creator returns the target of the served directory. patience 0 lets a call retry until it succeeds.
func creator(t *testing.T, h *sshtest.Server, patience time.Duration) *sftp.Target {
	t.Helper()
	return open(t, h, ssh.Options{Timing: hurried, Patience: patience})
}

// created returns the content of the entry, "" when it does not exist, and requires that all other files are what a
// crash of Create may leave.
func created(t *testing.T, h *sshtest.Server) (content string, left int) {
	t.Helper()
	require.NoError(t, filepath.WalkDir(h.Dir, func(path string, d fs.DirEntry, err error) error {
		switch {
		case err != nil || d.IsDir():
			return err
		case strings.HasSuffix(path, logEntry):
			var b []byte
			b, err = os.ReadFile(path)
			content = string(b)
		default:
			require.True(t, backend.IsCreateTemp(d.Name()), path)
			left++
		}
		return err
	}))
	return content, left
}

// The connection breaks once at every request, before the request is done or after it, when the answer is lost.
func TestACreateWhoseConnectionBreaksAtAnyRequestHappensOnceOrNotAtAll(t *testing.T) {
	requests := []string{"lstat", "mkdir", "setstat", "open", "fsetstat", "write", "fsync", "close", "hardlink",
		"rename", "remove"}
	content := strings.Repeat("an entry ", 5000) // two writes
	for _, without := range []string{"", hardlink} {
		for _, v := range []struct {
			name    string
			verdict sshtest.Verdict
		}{{"before", sshtest.CutBefore}, {"after", sshtest.CutAfter}} {
			for i, patience := range []time.Duration{0, noPatience} {
				t.Run(fmt.Sprintf("%s it was done, without %q, with patience: %t", v.name, without, patience == 0),
					func(t *testing.T) {
						n, step := testkit.Size(1+i, 1), testkit.Size(2, 1)
						if without != "" { // most requests are the same as with hard links
							step = testkit.Size(3, 1)
						}
						for ; ; n += step {
							h := start(t, sshtest.Options{Without: []string{without}})
							rule, happened := sshtest.OnceAt(n, v.verdict, requests...)
							h.SetRule(rule)
							err := creator(t, h, patience).Create(t.Context(), logEntry, []byte(content))
							h.SetRule(nil)
							got, left := created(t, h)
							require.LessOrEqual(t, left, 1, "cut %d", n)
							if patience == 0 || !happened.Load() {
								require.NoError(t, err, "cut %d", n)
							}
							if err == nil {
								require.Equal(t, content, got, "cut %d", n)
							} else {
								require.NotErrorIs(t, err, backend.ErrExists)
								require.NotErrorIs(t, err, fs.ErrExist)
								require.ErrorIs(t, err, fault.Unreachable)
								require.Contains(t, []string{"", content}, got, "cut %d", n)
								if got != "" {
									require.ErrorIs(t, err, backend.ErrUnknown, "cut %d", n)
								}
							}
							p := creator(t, h, 0)
							require.NoError(t, p.Create(t.Context(), logEntry, []byte(content)), "cut %d", n)
							require.ErrorIs(t, p.Create(t.Context(), logEntry, []byte("other")), backend.ErrExists)
							got, _ = created(t, h)
							require.Equal(t, content, got)
							if !happened.Load() {
								break
							}
						}
						require.Greater(t, n, 10, "too few requests were cut")
					})
			}
		}
	}
}

// A server process may carry out the last request after its line was cut.
func TestALinkThatTheServerMakesAfterTheLineWasCutIsNotMissed(t *testing.T) {
	for _, late := range []string{"before the next attempt", "while the next attempt looks"} {
		t.Run(late, func(t *testing.T) {
			h := start(t, sshtest.Options{})
			var link func() error
			tried := false
			h.SetRule(func(r sshtest.Request) sshtest.Verdict {
				switch {
				case r.Op == "hardlink" && link == nil:
					link = func() error { return os.Link(r.Path, r.NewPath) }
					return sshtest.CutBefore
				case r.Op == "remove" && !tried && late == "before the next attempt":
					tried = true
					require.NoError(t, link())
				case r.Op == "lstat" && link != nil && !tried && late != "before the next attempt":
					tried = true
					require.ErrorIs(t, link(), fs.ErrNotExist, "it found the temporary file")
				}
				return sshtest.Pass
			})
			require.NoError(t, creator(t, h, 0).Create(t.Context(), logEntry, []byte("ours")))
			require.True(t, tried)
			got, left := created(t, h)
			require.Equal(t, "ours", got)
			require.Zero(t, left)
		})
	}
}

func TestAnotherHostThatIsFasterWhileTheLineIsCutWins(t *testing.T) {
	h := start(t, sshtest.Options{})
	cut := false
	h.SetRule(func(r sshtest.Request) sshtest.Verdict {
		if r.Op != "hardlink" || cut {
			return sshtest.Pass
		}
		cut = true
		require.NoError(t, os.WriteFile(r.NewPath, []byte("theirs"), 0o644))
		return sshtest.CutBefore
	})
	require.ErrorIs(t, creator(t, h, 0).Create(t.Context(), logEntry, []byte("ours")), backend.ErrExists)
	got, left := created(t, h)
	require.Equal(t, "theirs", got)
	require.Zero(t, left)
}

// The file system of the server may repeat a request, as NFS, and answer that the name exists.
func TestTheBytesDecideWhenAServerAnswersWrongly(t *testing.T) {
	for _, op := range []string{"hardlink", "rename"} {
		h := start(t, sshtest.Options{Without: map[string][]string{"rename": {hardlink}}[op]})
		h.SetRule(func(r sshtest.Request) sshtest.Verdict {
			if r.Op == op {
				require.NoError(t, os.Link(r.Path, r.NewPath))
			}
			return sshtest.Pass
		})
		require.NoError(t, creator(t, h, 0).Create(t.Context(), logEntry, []byte("ours")), op)
		got, left := created(t, h)
		require.Equal(t, "ours", got)
		require.Zero(t, left)
	}
}

func TestACreateThatIsCancelledWhileTheServerIsSilentIsUnknown(t *testing.T) {
	h := start(t, sshtest.Options{})
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	h.SetRule(func(r sshtest.Request) sshtest.Verdict {
		if r.Op == "hardlink" {
			cancel()
			return sshtest.Drop
		}
		return sshtest.Pass
	})
	timing := hurried
	timing.Grace = time.Millisecond // no answer will come
	err := open(t, h, ssh.Options{Timing: timing}).Create(ctx, logEntry, []byte("ours"))
	require.ErrorIs(t, err, backend.ErrUnknown)
	require.ErrorIs(t, err, context.Canceled)
	require.NotErrorIs(t, err, fs.ErrExist)
	require.NotEmpty(t, fault.Next(err))
}

// A server whose plain rename replaces cannot be told by its answers: only the proof finds it.
func TestAServerWhosePlainRenameReplacesIsRefused(t *testing.T) {
	h := start(t, sshtest.Options{Without: []string{hardlink}, Replaces: true})
	p := creator(t, h, 0)
	err := backend.ProveExclusive(t.Context(), p)
	require.ErrorIs(t, err, backend.ErrNotExclusive)
	require.ErrorContains(t, err, p.String())
	require.ErrorContains(t, err, "replaced the first")
	require.Contains(t, fault.Next(err), hardlink)
	entries, err := os.ReadDir(h.Dir)
	require.NoError(t, err)
	require.Empty(t, entries, "the probe was left")
}

// OpenSSH's plain rename looks for the name first and renames then where there are no links: it is never asked.
func TestAServerWithoutHardLinksOnItsDiskIsRefused(t *testing.T) {
	for _, code := range []uint32{sshtest.PermissionDenied, sshtest.Unsupported} {
		h := start(t, sshtest.Options{Rule: sshtest.Refuse(code, "hardlink")})
		p := creator(t, h, 0)
		put(t, p, "put", "ours")
		for _, err := range []error{p.Create(t.Context(), logEntry, []byte("ours")),
			p.Publish(t.Context(), "put", "file"), backend.ProveExclusive(t.Context(), p)} {
			require.ErrorIs(t, err, backend.ErrNotExclusive)
			require.ErrorContains(t, err, p.String())
			require.NotEmpty(t, fault.Next(err))
		}
		for _, r := range h.Requests() {
			require.NotContains(t, []string{"rename", "posix-rename"}, r.Op)
		}
		require.Equal(t, map[string]string{"put.tmp": "ours"}, found(t, h))
	}
}

func TestAServerThatFailsForNoReasonHasCreatedNothing(t *testing.T) {
	h := start(t, sshtest.Options{Rule: sshtest.Refuse(sshtest.Failure, "hardlink")})
	err := creator(t, h, 0).Create(t.Context(), logEntry, []byte("ours"))
	require.Error(t, err)
	for _, kind := range []error{backend.ErrNotExclusive, backend.ErrExists, backend.ErrUnknown} {
		require.NotErrorIs(t, err, kind)
	}
	got, left := created(t, h)
	require.Empty(t, got)
	require.Zero(t, left)
}

func TestCreateBeginsAgainWhenItsTemporaryFileOrItsDirectoryIsRemoved(t *testing.T) {
	for _, op := range []string{"hardlink", "open"} {
		h := start(t, sshtest.Options{})
		p := creator(t, h, 0)
		require.NoError(t, p.Create(t.Context(), "log/first", nil))
		done := false
		h.SetRule(func(r sshtest.Request) sshtest.Verdict {
			if r.Op == op && !done {
				done = true
				require.NoError(t, os.RemoveAll(filepath.Join(h.Dir, "log")))
			}
			return sshtest.Pass
		})
		require.NoError(t, p.Create(t.Context(), logEntry, []byte("ours")), op)
		got, left := created(t, h)
		require.Equal(t, "ours", got)
		require.Zero(t, left)
	}
}

// What an entry costs: no listing, and few requests that wait for each other.
func TestACreateCostsEightRequests(t *testing.T) {
	h := start(t, sshtest.Options{})
	p := creator(t, h, 0)
	require.NoError(t, p.Create(t.Context(), "log/first", nil))
	h.Reset()
	require.NoError(t, p.Create(t.Context(), logEntry, []byte("ours")))
	require.Equal(t, map[string]int{"open": 1, "fsetstat": 1, "write": 1, "fsync": 2, "close": 1, "hardlink": 1,
		"remove": 1}, requests(h))
	require.True(t, p.Durable())

	h = start(t, sshtest.Options{Without: []string{"fsync@openssh.com"}})
	p = creator(t, h, 0)
	require.NoError(t, p.Create(t.Context(), logEntry, []byte("ours")))
	require.False(t, p.Durable())
}

// After a lost answer the next attempt looks first: the disk may be full by now.
func TestALostAnswerIsFoundWithoutWritingAgain(t *testing.T) {
	h := start(t, sshtest.Options{})
	linked := false
	h.SetRule(func(r sshtest.Request) sshtest.Verdict {
		switch {
		case r.Op == "hardlink":
			linked = true
			return sshtest.CutAfter
		case r.Op == "open" && linked && strings.HasSuffix(r.Path, ".tmp"):
			return sshtest.Fail(sshtest.Failure)
		}
		return sshtest.Pass
	})
	require.NoError(t, creator(t, h, 0).Create(t.Context(), logEntry, []byte("ours")))
	got, left := created(t, h)
	require.Equal(t, "ours", got)
	require.Zero(t, left)
}
