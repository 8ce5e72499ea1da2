package lastcopy

import (
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/filestorage"
	"zodbrepl/internal/testing/s3test"
	"zodbrepl/internal/testing/sshtest"
	"zodbrepl/internal/testing/testkit"
	"zodbrepl/transport"
)

// targets has the kinds of target that send files in their own way. Each returns an empty target, and the environment
// that opens it.
var targets = map[string]func(t *testing.T, s *site) (url, env string){
	"sftp": func(t *testing.T, _ *site) (string, string) {
		dir := t.TempDir()
		server, home := sshtest.Start(t, sshtest.Options{Dir: dir}), sshtest.MakeHome(t)
		home.Trust(server)
		home.AddKey("id_ed25519", server.Key)
		return server.URL(dir), "HOME=" + home.Dir
	},
	"bucket": func(t *testing.T, _ *site) (string, string) {
		server := s3test.Start(t)
		return server.URL("site", "key=none"), strings.Join(server.Env(), " ")
	},
	"encrypted": func(t *testing.T, s *site) (string, string) {
		return transport.WithKey(t.TempDir(), s.path("keys/recovery.key")), ""
	},
}

// A shipment lets prune remove a chain from the repository, so the target may become the last copy.
func TestNoFailingReadIsShipped(t *testing.T) {
	s := newSite(t)
	s.commit("a")
	for i, size := range []int{100, 11 << 20} { // sent at once, and in parts
		oid := filestorage.OID(i + 1)
		s.write(filepath.Join("a/blobs", filestorage.Lawn.Path(oid, s.store("a", oid).tid)), make([]byte, size))
	}
	s.run(backup, "keygen -o keys")

	for kind, newTarget := range targets {
		try := func(t *testing.T, tr *tracer) {
			s := *s
			s.t = t
			url, env := newTarget(t, &s)
			line := env + " ship -r repo --target " + url
			if code, output := s.trace(tr, line); code != 0 {
				require.True(t, tr.failed && code > 0 && !strings.Contains(output, "goroutine "), output)
				s.run(line)
			}
			s.run(env + " verify -r " + url)
		}
		t.Run(kind, func(t *testing.T) {
			sound := &tracer{}
			try(t, sound)
			last, others := failuresOfContent(sound, testkit.Seed(t))
			require.Len(t, last, 3)
			for _, tr := range append(last, others[:testkit.Size(0, 8)]...) {
				t.Run(fmt.Sprint(tr.how.name, " at ", tr.at), func(t *testing.T) {
					testkit.OneIn(t, 2)
					try(t, &tr)
				})
			}
		})
	}
}

// failuresOfContent returns the failures of full backups and blobs. last has wrong bytes in the last read of each
// file, which may come after its verification.
func failuresOfContent(sound *tracer, seed uint64) (last, others []tracer) {
	content, reads := regexp.MustCompile(`\.fs$|^repo/blobs/`), map[access]int{}
	for _, r := range sound.reads {
		reads[r.access] = max(reads[r.access], r.nth)
	}
	for _, tr := range plan(sound, rand.New(rand.NewPCG(seed, 0))) {
		switch {
		case !content.MatchString(tr.at.path):
		case tr.how == wrong && tr.at.nth == reads[tr.at.access]:
			last = append(last, tr)
		default:
			others = append(others, tr)
		}
	}
	return last, others
}
