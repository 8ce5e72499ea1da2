package sftp_test

import (
	"bytes"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/incremental/backend"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/testing/sshtest"
	"zodbrepl/internal/testing/testkit"
	"zodbrepl/transport/sftp"
)

// put puts a file under its temporary name.
func put(t *testing.T, p *sftp.Target, name, content string) {
	t.Helper()
	_, err := p.Put(t.Context(), name, bytes.NewReader([]byte(content)), int64(len(content)), nil)
	require.NoError(t, err)
}

// found returns the content of the files that the server has.
func found(t *testing.T, h *sshtest.Server) map[string]string {
	t.Helper()
	all := make(map[string]string)
	require.NoError(t, filepath.WalkDir(h.Dir, func(path string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() {
			return err
		}
		b, err := os.ReadFile(path)
		rel, _ := filepath.Rel(h.Dir, path)
		all[rel] = string(b)
		return err
	}))
	return all
}

// The connection breaks once at every request, before the request is done or after it, when the answer is lost.
func TestAConnectionThatBreaksAtAnyRequestChangesNoOutcome(t *testing.T) {
	publish := func(p *sftp.Target) error { return p.Publish(t.Context(), "put", "log/file") }
	cuts := map[string]sshtest.Verdict{"before": sshtest.CutBefore, "after": sshtest.CutAfter}
	for _, c := range []struct {
		name  string
		there string // content of the file before
		call  func(p *sftp.Target) error
		is    error
		left  map[string]string
	}{
		{"publish", "", publish, nil, map[string]string{"log/file": "ours"}},
		{"publish under a name that exists", "theirs", publish, backend.ErrExists,
			map[string]string{"log/file": "theirs", "put.tmp": "ours"}},
		{"extend", "theirs, torn",
			func(p *sftp.Target) error { return p.Extend(t.Context(), "log/file", 6, []byte(" and ours")) }, nil,
			map[string]string{"log/file": "theirs and ours", "put.tmp": "ours"}},
		{"extend a new file", "",
			func(p *sftp.Target) error { return p.Extend(t.Context(), "log/file", 0, []byte("ours")) }, nil,
			map[string]string{"log/file": "ours", "put.tmp": "ours"}},
	} {
		for _, without := range []string{"", hardlink} {
			for when, verdict := range cuts {
				t.Run(fmt.Sprintf("%s, %s it was done, without %q", c.name, when, without), func(t *testing.T) {
					if without != "" && strings.HasPrefix(c.name, "extend") {
						testkit.Long(t, "extending a file makes no hard link")
					}
					n := 1
					for ; ; n++ {
						h := start(t, sshtest.Options{Without: []string{without}, OneAtATime: true})
						p := creator(t, h, 0)
						put(t, p, "put", "ours")
						if c.there != "" {
							require.NoError(t, p.Create(t.Context(), "log/file", []byte(c.there)))
						}
						rule, happened := sshtest.OnceAt(n, verdict, "lstat", "open", "mkdir", "setstat", "fsetstat",
							"write", "fsync", "close", "hardlink", "rename", "remove")
						h.SetRule(rule)
						require.ErrorIs(t, c.call(p), c.is, "cut %d", n)
						require.Equal(t, c.left, found(t, h), "cut %d", n)
						if !happened.Load() {
							break
						}
					}
					require.Greater(t, n, 3, "too few requests were cut")
				})
			}
		}
	}
}

// The file system of the server may repeat a request, as NFS, and answer that the name exists.
func TestAPublishedFileIsRecognisedWhenTheServerAnswersWrongly(t *testing.T) {
	for _, op := range []string{"hardlink", "rename"} {
		h := start(t, sshtest.Options{Without: map[string][]string{"rename": {hardlink}}[op]})
		h.SetRule(func(r sshtest.Request) sshtest.Verdict {
			if r.Op == op {
				require.NoError(t, os.Link(r.Path, r.NewPath))
			}
			return sshtest.Pass
		})
		p := creator(t, h, 0)
		put(t, p, "put", "ours")
		require.NoError(t, p.Publish(t.Context(), "put", "file"))
		require.Equal(t, map[string]string{"file": "ours"}, found(t, h))
	}
}

// SFTP has no inode numbers. Where times cannot be set either, the caller has to compare the bytes.
func TestWhereAPublishedFileCannotBeRecognisedTheNameIsTaken(t *testing.T) {
	h := start(t, sshtest.Options{})
	p := creator(t, h, 0)
	put(t, p, "put", "ours")
	h.SetRule(func(r sshtest.Request) sshtest.Verdict {
		switch r.Op {
		case "hardlink":
			require.NoError(t, os.Link(r.Path, r.NewPath))
		case "setstat":
			return sshtest.Fail(sshtest.Unsupported)
		}
		return sshtest.Pass
	})
	err := p.Publish(t.Context(), "put", "file")
	require.ErrorIs(t, err, backend.ErrExists)
	require.NotEmpty(t, fault.Next(err))
	require.Equal(t, map[string]string{"file": "ours", "put.tmp": "ours"}, found(t, h))
}

// A run that finds nothing new reads the head of the log that it remembers, and probes the next number.
func TestFindingNothingNewCostsFewRequests(t *testing.T) {
	h := start(t, sshtest.Options{})
	require.NoError(t, creator(t, h, 0).Create(t.Context(), logEntry, []byte("the head")))
	h.Reset()
	p := creator(t, h, 0)
	r, err := p.Open(t.Context(), logEntry)
	require.NoError(t, err)
	defer r.Close()
	b, err := io.ReadAll(r)
	require.NoError(t, err)
	require.Equal(t, "the head", string(b))
	_, err = p.Open(t.Context(), "log/00001-0000000043")
	require.ErrorIs(t, err, fs.ErrNotExist)
	// One lstat is for the directory, once for each connection.
	require.Equal(t, map[string]int{"init": 1, "lstat": 3, "open": 2, "read": 1}, requests(h))
}
