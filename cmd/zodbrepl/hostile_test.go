//go:build interop

package main

import (
	"bytes"
	"compress/gzip"
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/google/uuid"
	"github.com/stretchr/testify/require"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
)

// hostileSite is a master with a repository, a target and a standby, which lack the newest increments.
type hostileSite struct{ dir, data, repo, target, standby string }

func siteIn(dir string) hostileSite {
	in := func(name string) string { return filepath.Join(dir, name) }
	return hostileSite{dir, in("master.fs"), in("repository"), in("target"), in("standby.fs")}
}

// commands reads the site with each command, the ones that change it last.
func (s hostileSite) commands() [][]string {
	return [][]string{
		{"list", "-r", s.repo, "--json"},
		{"log", "-r", s.repo},
		{"verify", "-r", s.repo},
		{"verify", "--quick", "-r", s.repo},
		{"recover", "-r", s.repo, "-o", filepath.Join(s.dir, "recovered.fs")},
		{"export", "-r", s.repo, "--path", "/", "--scratch", s.dir, "-o", filepath.Join(s.dir, "root.zexp")},
		{"repozo", "-V", "-r", s.repo},
		{"status", "--data", s.standby, "--from", s.repo},
		{"diff", s.standby, s.repo},
		{"ship", "-r", s.repo, "--target", s.target},
		{"watch", "--once", "--from", s.repo, "--data", s.standby},
		{"backup", "-f", s.data, "-r", s.repo},
		{"promote", "--data", s.standby, "--from", s.repo},
	}
}

func newSite(t *testing.T) hostileSite {
	s := siteIn(t.TempDir())
	for _, dir := range []string{s.repo, s.target} {
		require.NoError(t, os.Mkdir(dir, 0o755))
	}
	require.NoError(t, grow(s.data, true, 5, 300, "2026-01-01T00:00:00Z", false))
	zodbrepl(t, "backup", "-f", s.data, "-r", s.repo)
	zodbrepl(t, "ship", "-r", s.repo, "--target", s.target)
	zodbrepl(t, "watch", "--once", "--from", s.repo, "--data", s.standby)
	for range 2 {
		require.NoError(t, grow(s.data, false, 1, 300, "", false))
		zodbrepl(t, "backup", "-f", s.data, "-r", s.repo)
	}
	return s
}

// one returns the only file that matches, or the last one.
func (s hostileSite) one(t *testing.T, pattern string) string {
	t.Helper()
	found, err := filepath.Glob(filepath.Join(s.dir, pattern))
	require.NoError(t, err)
	require.NotEmpty(t, found, pattern)
	return found[len(found)-1]
}

const endless = 1 << 42 // bytes of a sparse file; to read it takes an hour

// sparse makes a file endless.
func (s hostileSite) sparse(t *testing.T, pattern string) {
	t.Helper()
	require.NoError(t, os.Truncate(s.one(t, pattern), endless))
}

func (s hostileSite) write(t *testing.T, name string, content []byte) {
	t.Helper()
	path := filepath.Join(s.dir, name)
	require.NoError(t, os.MkdirAll(filepath.Dir(path), 0o755))
	require.NoError(t, os.WriteFile(path, content, 0o644))
}

// names fills a directory with as many names of one file.
func (s hostileSite) names(t *testing.T, dir string, n int, name func(i int) string) {
	t.Helper()
	dir = filepath.Join(s.dir, dir)
	require.NoError(t, os.MkdirAll(dir, 0o755))
	first := ""
	for i := range n {
		path := filepath.Join(dir, name(i))
		if i%30_000 == 0 { // a file may have as many links everywhere
			first = path
			require.NoError(t, os.WriteFile(first, nil, 0o644))
		} else if err := os.Link(first, path); err != nil {
			require.NoError(t, err)
		}
	}
}

// bomb is a gzip stream of a few MiB that unpacks to as many GiB.
func bomb(t *testing.T) []byte {
	var one bytes.Buffer
	z := gzip.NewWriter(&one)
	_, err := z.Write(make([]byte, 64<<20))
	require.NoError(t, err)
	require.NoError(t, z.Close())
	return bytes.Repeat(one.Bytes(), 64)
}

// promotions writes a log of valid entries, each as large as it may be: a promotion after the other.
func (s hostileSite) promotions(t *testing.T, n int) {
	dir := backend.Dir(filepath.Join(s.dir, "repository"))
	log := repository.ReadLog(dir)
	head, err := log.Read(context.Background(), history.Name{Epoch: 1, Number: 3})
	require.NoError(t, err)
	long := strings.Repeat("x", 4000)
	before := head.Ref()
	b := head.Data.Boundary
	for i := range n {
		e := history.Entry{Format: history.Format, Lineage: head.Lineage, Name: history.Name{Epoch: i + 2},
			Previous: &before, Kind: history.Promoted, Host: fmt.Sprint(i, long), Path: fmt.Sprint(i, long),
			Node: uuid.NewString(), Created: head.Created, Version: fmt.Sprint(i, long),
			Promotion: &history.Promotion{ID: uuid.NewString(), Boundary: &b}}
		content, err := e.Encode()
		require.NoError(t, err)
		s.write(t, "repository/"+e.Name.Path(), content)
		before = e.Ref()
	}
}

// A place may be broken, or belong to somebody else: no file in it makes a command take much memory or time.
func TestNothingThatIsReadTakesMuchMemoryOrTime(t *testing.T) {
	s, saved := newSite(t), filepath.Join(t.TempDir(), "saved")
	require.NoError(t, os.CopyFS(saved, os.DirFS(s.dir)))
	status := strings.Repeat(" ", 15<<10)
	for _, c := range []struct {
		name  string
		says  string // by some command
		spoil func(t *testing.T, s hostileSite)
	}{
		{"a .dat of many lines", `\.dat: .*more than \d+ lines`, func(t *testing.T, s hostileSite) {
			line := "a 0 0 d41d8cd98f00b204e9800998ecf8427e\n"
			s.write(t, "repository/2025-01-01-00-00-00.dat", []byte(strings.Repeat(line, 1_600_000)))
		}},
		{"an endless .dat", `\.dat: .*larger than|\.dat: .*longer than`, func(t *testing.T, s hostileSite) {
			s.sparse(t, "repository/*.dat")
		}},
		{"an endless entry", `log/00001-0000000003.*larger than 65536 bytes`, func(t *testing.T, s hostileSite) {
			s.sparse(t, "repository/log/00001-0000000003")
		}},
		{"an endless increment", `deltafsz.* longer than the \d+ bytes|deltafsz.*records \d+`,
			func(t *testing.T, s hostileSite) {
				s.sparse(t, "repository/*.deltafsz")
			}},
		{"an increment that unpacks to gigabytes", `deltafsz.*longer than the \d+`, func(t *testing.T, s hostileSite) {
			require.NoError(t, os.WriteFile(s.one(t, "repository/*.deltafsz"), bomb(t), 0o644))
		}},
		{"an endless state", `standby\.fs\.zodbrepl.*larger than \d+ bytes`, func(t *testing.T, s hostileSite) {
			s.sparse(t, "standby.fs.zodbrepl")
		}},
		{"a state with a long text", `standby\.fs\.zodbrepl`, func(t *testing.T, s hostileSite) {
			path := s.one(t, "standby.fs.zodbrepl")
			b, err := os.ReadFile(path)
			require.NoError(t, err)
			long := []byte(`"message": "` + strings.Repeat("x", 16_000_000) + `", "node"`)
			require.NoError(t, os.WriteFile(path, bytes.Replace(b, []byte(`"node"`), long, 1), 0o644))
		}},
		{"an endless standby status", ``, func(t *testing.T, s hostileSite) {
			s.sparse(t, "repository/standby/*")
		}},
		{"many standby statuses", `standby: .*more than \d+`, func(t *testing.T, s hostileSite) {
			for range 3000 {
				s.write(t, "target/standby/"+uuid.NewString(), []byte(status))
			}
		}},
		{"endless hints, locks and index", ``, func(t *testing.T, s hostileSite) {
			for _, name := range []string{"repository/hints/*", "repository/zodbrepl.lock", "standby.fs.lock",
				"standby.fs.index"} {
				s.sparse(t, name)
			}
		}},
		{"an endless directory", `repository.*more than \d+ names`, func(t *testing.T, s hostileSite) {
			s.names(t, "repository", backend.MaxNames+1, func(i int) string { return fmt.Sprintf("%040d", i) })
		}},
		{"a log of many damaged entries", `log/00001-\d+: .*more entries are`, func(t *testing.T, s hostileSite) {
			s.names(t, "repository/log", 10_000, func(i int) string {
				return history.Name{Epoch: 1, Number: int64(i + 4)}.String()
			})
		}},
		{"many ranges that were pruned", ``, func(t *testing.T, s hostileSite) {
			s.names(t, "repository/pruned", 30_000, func(i int) string {
				n := history.Name{Epoch: 1, Number: int64(2*i + 1000)}
				return history.Range{First: n, Last: n}.String()
			})
		}},
		{"many large promotions", `log/.*: .*more than \d+ MiB`, func(t *testing.T, s hostileSite) {
			s.promotions(t, 700)
		}},
	} {
		t.Run(c.name, func(t *testing.T) {
			require.NoError(t, os.RemoveAll(s.dir)) // the same paths: nothing looks like a clone
			require.NoError(t, os.CopyFS(s.dir, os.DirFS(saved)))
			c.spoil(t, s)
			var told strings.Builder
			for _, args := range s.commands() {
				ctx, cancel := context.WithTimeout(context.Background(), patience)
				cmd := exec.CommandContext(ctx, "peak", append([]string{"zodbrepl"}, args...)...)
				cmd.Env = append(os.Environ(), "GOMAXPROCS=16")
				cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
				cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) }
				began := time.Now()
				out, _ := cmd.CombinedOutput()
				cancel()
				told.Write(out[:min(len(out), 10<<10)])
				told.Write(out[max(0, len(out)-10<<10):])
				_, last, ended := strings.Cut(string(out), "\npeak ")
				peak, _ := strconv.Atoi(strings.TrimSpace(last))
				t.Logf("%s: %d MiB, %s: %.400q", args[0], peak>>10, time.Since(began).Round(time.Millisecond), out)
				if !ended || peak >= 100<<10 {
					t.Errorf("%s took %d MiB; it ended: %v", args[0], peak>>10, ended)
				}
			}
			require.Regexp(t, regexp.MustCompile(c.says), told.String())
		})
	}
}
