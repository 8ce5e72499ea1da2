package main

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"zodbrepl/cmd/zodbrepl/internal/app"
	"zodbrepl/cmd/zodbrepl/internal/site"
	"zodbrepl/internal/testing/s3test"
	"zodbrepl/internal/testing/sshtest"
	"zodbrepl/internal/testing/testkit"
	"zodbrepl/transport"
)

// offsite is a master in a/ and a second host in b/, which share only a target. In a command line, TARGET is that
// target without a key, WRITE has the key of the master, and READ that of a standby. A and B are the paths of a
// database.
type offsite struct {
	blobSite
	bucket  *s3test.Server // nil: the target is none
	dir     string         // of a target that is no bucket
	words   map[string]string
	printed strings.Builder
}

// newOffsite returns a site without a backup. At the end of the test it searches all output and files for secrets.
func newOffsite(t *testing.T, kind string) *offsite {
	s, target := &offsite{}, ""
	switch strings.TrimPrefix(kind, "encrypted ") {
	case "bucket":
		s.bucket = s3test.Start(t)
		target = s.bucket.URL("site")
	case "versioned bucket":
		s.bucket = s3test.StartVersioned(t)
		target = s.bucket.URL("site")
	case "locked bucket":
		s.bucket = s3test.StartLocked(t)
		target = s.bucket.URL("site")
	case "directory":
		s.dir = t.TempDir()
		target = s.dir
	case "sftp":
		s.dir = t.TempDir()
		server, home := sshtest.Start(t, sshtest.Options{Dir: s.dir}), sshtest.NewHome(t)
		home.Trust(server)
		home.AddKey("id_ed25519", server.Key)
		target = server.URL(s.dir)
	}
	inEmptyDirectory(t, "repo", "b", "b/repo", "out")
	t.Setenv("ZODBREPL_MIN_FREE", "1K")
	s.blobSite = newBlobSite(t, "a", plainBlob)
	s.words = map[string]string{"TARGET": target, "WRITE": target, "READ": target,
		"A": "--data a/Data.fs --blobs a/blobs", "B": "--data b/Data.fs --blobs b/blobs"}
	s.run(0, "keygen -o keys")
	if strings.HasPrefix(kind, "encrypted ") {
		s.words["WRITE"] = transport.WithKey(target, "keys/writer.key")
		s.words["READ"] = transport.WithKey(target, "keys/recovery.key")
	} else if s.bucket != nil {
		s.words["WRITE"], s.words["READ"] = target+"&key=none", target+"&key=none"
	}
	// The first object of grow is no pickle, which a drill and an export need.
	require.NoError(t, os.WriteFile(s.data, s.read(filepath.Join(sources, "fixtures/data/plain.fs")), 0o640))
	s.upload(1, "first")
	t.Cleanup(s.requireNoSecret)
	return s
}

func eachOffsite(t *testing.T, test func(*testing.T, *offsite), kinds ...string) {
	for _, kind := range kinds {
		t.Run(kind, func(t *testing.T) {
			s := newOffsite(t, kind)
			if test(t, s); s.isEncrypted() {
				s.requireNoPlainText()
			}
		})
	}
}

func (s *offsite) expand(line string) string {
	return regexp.MustCompile(`\b[A-Z]+\b`).ReplaceAllStringFunc(line,
		func(word string) string { return cmp.Or(s.words[word], word) })
}

func (s *offsite) run(code int, line string) string {
	s.t.Helper()
	out := said(s.t, code, s.expand(line))
	s.printed.WriteString(out)
	return out
}

func (s *offsite) start(line string) *process { return start(s.t, strings.Fields(s.expand(line))...) }

func (s *offsite) stop(p *process) {
	s.t.Helper()
	require.Zero(s.t, p.stop(s.t, syscall.SIGTERM), p.stderr.String())
	s.printed.WriteString(p.stderr.String())
}

func (s *offsite) backup() {
	s.t.Helper()
	line := "backup A -r repo --target WRITE"
	if s.bucket != nil && !s.isEncrypted() {
		line += " --key none"
	}
	require.Empty(s.t, s.run(0, line))
}

func (s *offsite) read(path string) []byte {
	b, err := os.ReadFile(path)
	require.NoError(s.t, err)
	return b
}

func (s *offsite) isEncrypted() bool { return site.Parse(s.words["WRITE"]).Key != "" }

// configure writes the configuration of the master, with further settings. It gives the master its own writer.key,
// because check warns of a recovery.key beside that.
func (s *offsite) configure(settings string) {
	settings = s.expand(settings)
	if key, err := os.ReadFile("keys/writer.key"); err == nil && strings.Contains(settings, "keys/writer.key") {
		require.NoError(s.t, os.MkdirAll("master-keys", 0o700))
		require.NoError(s.t, os.WriteFile("master-keys/writer.key", key, 0o600))
		settings = regexp.MustCompile(`([/= ])(keys/writer.key)`).ReplaceAllString(settings, "${1}master-$2")
	}
	s.configureVerbatim(settings)
}

func (s *offsite) configureVerbatim(settings string) {
	text := fmt.Sprintf("data: %s\nblobs: %s\nrepository: %s\n%s\n", site.Absolute(s.data), site.Absolute(s.blobs),
		site.Absolute("repo"), s.expand(settings))
	require.NoError(s.t, os.WriteFile("site.yaml", []byte(text), 0o600))
	s.t.Setenv("ZODBREPL_CONFIG", site.Absolute("site.yaml"))
}

// stored returns the keys or paths of the target's files that match a regular expression.
func (s *offsite) stored(pattern string) (names []string) {
	if s.bucket != nil {
		names = s.bucket.List("")
	} else {
		names = filesBelow(s.t, s.dir)
	}
	re := regexp.MustCompile(pattern)
	return slices.DeleteFunc(names, func(name string) bool { return !re.MatchString(name) })
}

// damage changes the first file of the target that matches.
func (s *offsite) damage(pattern string, change func([]byte) []byte) {
	name := s.stored(pattern)[0]
	if s.bucket != nil {
		s.bucket.Put(name, change(s.bucket.Get(name)))
		return
	}
	b := change(s.read(name))
	require.NoError(s.t, errors.Join(os.Remove(name), os.WriteFile(name, b, 0o640)))
}

func flipLast(b []byte) []byte { b[len(b)-1] ^= 1; return b }

func filesBelow(t *testing.T, dir string) (paths []string) {
	require.NoError(t, filepath.WalkDir(dir, func(path string, e fs.DirEntry, err error) error {
		if err == nil && e.Type().IsRegular() {
			paths = append(paths, path)
		}
		return err
	}))
	return paths
}

func (s *offsite) requireNoSecret() {
	secret := regexp.MustCompile(`AGE-SECRET-KEY-1|age1[a-z0-9]{50}|` + regexp.QuoteMeta(s3test.Owner.Secret()))
	require.NotRegexp(s.t, secret, s.printed.String())
	for _, path := range filesBelow(s.t, ".") {
		require.Equal(s.t, filepath.Ext(path) == ".key", secret.Match(s.read(path)), path)
	}
}

// requireNoPlainText searches everything that the commands have stored, compressed files too.
func (s *offsite) requireNoPlainText() {
	markers := regexp.MustCompile(`/(zodbrepl\.(bucket|encrypted|fence|locked|probe)|hints|log/99999-0+)$`)
	read := s.read
	if s.bucket != nil {
		read = s.bucket.Get
	}
	for _, name := range s.stored("") {
		content := string(read(name))
		require.NotRegexp(s.t, `lineage|Data\.fs|ZODB\.blob|zrjrnl|second|AGE-SECRET-KEY`, content, name)
		require.True(s.t, markers.MatchString(name) || strings.HasPrefix(content, "age-encryption.org/v1\n"), name)
	}
}

func (s *offsite) requireRecovered(options string) {
	s.t.Helper()
	dir := s.t.TempDir()
	s.run(0, "recover -o "+dir+"/Data.fs --blobs "+dir+"/blobs "+options)
	if strings.Contains(options, "--if-missing") {
		requireExpired(s.t, s.read(s.data), dir+"/Data.fs")
	} else {
		require.True(s.t, same(s.t, s.data, dir+"/Data.fs"))
	}
	require.Equal(s.t, blobsIn(s.t, s.blobs), blobsIn(s.t, dir))
}

func (s *offsite) loseRepository() {
	require.NoError(s.t, errors.Join(os.RemoveAll("repo"), os.Mkdir("repo", 0o750)))
}

var offsiteKinds = []string{"bucket", "encrypted bucket", "encrypted directory", "encrypted sftp"}

func bucketKinds() []string { return offsiteKinds[testkit.Size(1, 0):2] }

func TestOffsiteBackupsAreReadRepairedAndPruned(t *testing.T) {
	eachOffsite(t, func(t *testing.T, s *offsite) {
		s.run(0, "check --preflight A -r repo --target WRITE")
		s.backup()
		s.upload(2, "second")
		s.run(0, "backup A -r repo")
		require.Contains(t, s.run(0, "ship -v -r repo --target WRITE"), "1 increment")
		require.Contains(t, s.run(0, "list --json -r WRITE"), ".deltafs")
		require.Contains(t, s.run(0, "log --json -r WRITE"), ".deltafs")
		s.run(0, "status -r WRITE")
		require.Contains(t, s.run(0, "check A -r repo --target WRITE"), "repositories 2")
		require.Contains(t, s.run(0, "check --preflight A -r repo --target WRITE"), "has the same history")
		s.run(0, "diff READ a/Data.fs")
		s.run(0, "export -r READ --oid 0 -o out/root.zexp --scratch out")
		require.FileExists(t, "out/root.zexp")
		s.run(0, "drill -r READ --scratch out")
		require.Len(t, s.stored("/drills/"), 1)
		require.Empty(t, s.run(0, "verify -r READ"))

		s.damage(`\.fsz$`, flipLast)
		s.damage(`/blobs/`, flipLast)
		s.run(4, "verify -r READ")
		s.run(2, "check A -r repo --target WRITE")
		s.damage(`/log/.*1$`, flipLast)
		s.run(0, "repair -r READ --from repo")
		require.Empty(t, s.stored(`\.(dat|tmp)$`))
		s.run(0, "check A -r repo --target WRITE")
		s.run(0, "verify --quick -r WRITE")
		require.NoError(t, os.Remove("repo/"+filepath.Base(s.stored(`\.fsz$`)[0])))
		require.Contains(t, s.run(0, "repair -r repo --from READ"), "restored")

		s.loseRepository()
		s.upload(3, "third")
		s.run(0, "backup A -r repo --target WRITE")
		s.requireRecovered("-r READ")
		s.acceptEmptied("check A -r repo --target WRITE")
		s.later(61 * time.Minute)
		s.backup()
		s.run(0, "backup --full A -r repo --target WRITE")
		s.run(0, "prune -r WRITE --keep-last 1")
		require.Len(t, s.stored(`fsz$`), 1)
		s.requireRecovered("-r READ")
	}, testkit.Size([]string{"bucket", "encrypted sftp"}, offsiteKinds)...)
}

func TestOffsiteHostsThatShareOnlyABucketChangeRoles(t *testing.T) {
	eachOffsite(t, func(t *testing.T, s *offsite) {
		s.backup()
		live := s.start("backup --live A -r repo --target WRITE --http 127.0.0.1:0")
		watch := s.start("watch B --from READ --accept-handover --interval 50ms --node-name b")
		s.run(0, "wait --from WRITE -f a/Data.fs")
		until(t, "a journal", func() bool { return app.IsPresent("repo/journal") })
		s.upload(2, "second")
		s.run(0, "wait --from WRITE -f a/Data.fs")
		s.requireRecovered("-r READ")
		for _, line := range []string{"verify --quick -r WRITE", "list -r WRITE", "log -r WRITE", "status -r WRITE",
			"prune -r WRITE --keep-last 1", "check A -r repo --target WRITE", "check B --node-name b",
			"check --preflight B -r b/repo --from READ --target WRITE --node-name b"} {
			s.run(0, line)
		}
		t.Setenv("ZODBREPL_TARGETS", s.words["WRITE"]) // a sealed journal is compared too
		s.requireRecovered("--if-missing -r repo --node-name c")
		t.Setenv("ZODBREPL_TARGETS", "")
		serve := s.start("serve -r WRITE --http 127.0.0.1:0")
		for _, address := range []string{addressOf(t, live), addressOf(t, serve)} {
			for _, path := range []string{"/", "/metrics"} {
				_, body := httpGet(t, "http://"+address+path)
				require.Contains(t, body, s.bucket.Bucket)
				require.NotContains(t, body, "cannot")
				s.printed.WriteString(body)
			}
		}
		s.stop(serve)
		s.stop(live)

		s.run(0, "handover A -r repo --target WRITE")
		for _, entry := range filesBelow(t, "repo/log") {
			require.NotContains(t, string(s.read(entry)), "key=", "an offer is read by other hosts")
		}
		require.Contains(t, s.run(0, "handover A -r repo --to READ"), "handed over before")
		s.printed.WriteString(watch.stderr.String())
		b := blobSite{t, "b/Data.fs", "b/blobs", plainBlob}
		b.upload(3, "third")
		const backupOfB = "backup B -r b/repo --target WRITE --node-name b"
		s.run(0, backupOfB)
		s.run(0, "watch --once A --from READ")
		require.True(t, same(t, s.data, b.data))

		s.run(0, "promote A")
		b.upload(4, "lost")
		s.run(3, backupOfB)
		s.upload(5, "fifth")
		s.run(0, "backup A -r repo --target WRITE")
		s.run(0, "rejoin B --from READ --node-name b")
		s.run(0, "watch --once B --from READ --node-name b")
		require.True(t, same(t, s.data, b.data))
		s.run(0, "verify -r READ")
		s.requireRecovered("-r READ")
		require.NoError(t, os.Remove("keys/recovery.key")) // a master does not need the key with which it followed
		s.run(0, "check A -r repo --target WRITE")
	}, bucketKinds()...)
}

func TestOffsiteLockIsNotForgottenSilently(t *testing.T) {
	s := newOffsite(t, "locked bucket")
	require.Contains(t, s.run(2, "backup A -r repo --target "+strings.Replace(s.words["WRITE"], "?", "&lock=1d?", 1)),
		"write ? before the first option")
	s.run(0, "backup A -r repo --target WRITE&lock=1d")
	s.damage(`\.fsz$`, flipLast)
	require.Contains(t, s.run(0, "repair -r READ --from repo"), "without object lock")
	require.Contains(t, s.run(0, "ship -r repo --target WRITE"), "no longer has lock=")
	require.Empty(t, s.run(0, "ship -r repo --target WRITE"))
}

func TestOffsiteCheckAdvisesNoQuarantineThatShipRefuses(t *testing.T) {
	eachOffsite(t, func(t *testing.T, s *offsite) {
		s.backup()
		before := s.read(s.data)
		require.NoError(t, os.CopyFS("snapshot", os.DirFS("repo")))
		s.upload(2, "second")
		s.backup()
		require.NoError(t, errors.Join(os.RemoveAll("repo"), os.Rename("snapshot", "repo"),
			os.WriteFile(s.data, before, 0o640)))
		out := s.run(2, "check A -r repo --target WRITE")
		require.Contains(t, out, "holds another history")
		canQuarantine := s.bucket == nil && !s.isEncrypted()
		require.Regexp(t, map[bool]string{true: "refill it from the target: .*--anew",
			false: "refill it from the target: move the contents"}[canQuarantine], out)
		require.Equal(t, canQuarantine, strings.Contains(out, "quarantine the target's"), out)
		require.Equal(t, !canQuarantine, strings.Contains(out, "ship to a new prefix or directory"), out)
	}, "bucket", "encrypted directory", "directory")
}
