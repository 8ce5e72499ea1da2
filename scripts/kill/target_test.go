package kill

import (
	"bytes"
	"io"
	"math/rand/v2"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"sync"

	"filippo.io/age"
	"github.com/stretchr/testify/require"

	"zodbrepl/internal/testing/s3test"
	"zodbrepl/transport"
	"zodbrepl/transport/encrypted"
)

// kind is a kind of shared target. The plain one is the directory "shared". For every other kind, that directory is a
// plain copy, which the test makes with an S3 client and age.
type kind struct{ inBucket, encrypted, patches bool }

const prefix = "site"

func (k kind) plain() bool { return !k.inBucket && !k.encrypted }

func (w *world) makeTarget() {
	if w.encrypted {
		_, err := encrypted.Generate(w.path("keys"))
		require.NoError(w.t, err)
		require.NoError(w.t, os.Mkdir(w.path("encrypted"), 0o777))
	}
	if w.inBucket {
		w.bucket = s3test.Start(w.t)
		w.bucket.Intercept(unreliable(w.rng.Uint64(), w.rng.IntN(2) == 0))
	}
}

// unreliable is a store that sometimes throttles, or loses the answer to a write.
func unreliable(seed uint64, mayDelete bool) s3test.Interceptor {
	var mu sync.Mutex
	rng := rand.New(rand.NewPCG(seed, 2))
	return func(r *s3test.Request) s3test.Fault {
		mu.Lock()
		defer mu.Unlock()
		switch n := rng.IntN(1000); {
		case n == 0:
			return s3test.Fault{Status: http.StatusServiceUnavailable, Code: "SlowDown"}
		case n < 20 && r.Method == http.MethodPut:
			return s3test.Fault{LoseAnswer: true}
		case mayDelete:
			return s3test.Fault{}
		}
		return s3test.DenyDelete(r)
	}
}

// target names the shared target for the master, and source for a host that reads it.
func (w *world) target() string {
	if w.patches {
		return transport.WithPatches(w.sharedWith(encrypted.WriterFile))
	}
	return w.sharedWith(encrypted.WriterFile)
}

func (w *world) source() string { return w.sharedWith(encrypted.RecoveryFile) }

func (w *world) sharedWith(keyFile string) string {
	key := "key=" + w.path("keys/"+keyFile)
	switch {
	case w.plain():
		return w.path("shared")
	case !w.inBucket:
		return "file://" + w.path("encrypted") + "?" + key
	case w.encrypted:
		return w.bucket.URL(prefix, key)
	}
	return w.bucket.URL(prefix, "key=none")
}

// verify verifies "repo", or the target that "shared" stands for.
func (w *world) verify(dir string) {
	where := w.path(dir)
	if dir == "shared" {
		where = w.source()
	}
	w.run([]int{0}, "verify", "-r", where)
}

// forRepozo reports whether the real repozo is there, and can read a directory.
func (w *world) forRepozo(dir string) bool {
	return realRepozo != nil && w.codecs[0] != "zstd" && (dir == "repo" || w.plain() && !w.patches)
}

// published matches entries, holes, increments and blob lists.
var published = regexp.MustCompile(`^(log/0\d{4}-\d{10}(\.hole)?|[\d-]+\.((delta)?fs(z|zst)?|blobs))$`)

// copyTarget makes "shared" a plain copy of the target's published files.
func (w *world) copyTarget() {
	if w.plain() {
		return
	}
	require.NoError(w.t, os.RemoveAll(w.path("shared")))
	require.NoError(w.t, os.MkdirAll(w.path("shared/log"), 0o777))
	for name, content := range w.publishedFiles {
		if w.encrypted {
			identities, err := age.ParseIdentities(bytes.NewReader(w.content("keys/" + encrypted.RecoveryFile)))
			require.NoError(w.t, err)
			r, err := age.Decrypt(bytes.NewReader(content), identities...)
			require.NoError(w.t, err, name)
			content, err = io.ReadAll(r)
			require.NoError(w.t, err, name)
		}
		require.NoError(w.t, os.WriteFile(w.path("shared/"+name), content, 0o666))
	}
}

func (w *world) publishedFiles(yield func(name string, stored []byte) bool) {
	for _, start := range []string{"log/", "2"} { // entries first: a request of a killed process may still arrive
		if w.inBucket {
			for _, key := range w.bucket.List(prefix + "/" + start) {
				name := strings.TrimPrefix(key, prefix+"/")
				require.Regexp(w.t, published, name, "a bucket has no temporary files and no .dat")
				if !yield(name, w.bucket.Get(key)) {
					return
				}
			}
			continue
		}
		paths, err := filepath.Glob(w.path("encrypted/" + start + "*"))
		require.NoError(w.t, err)
		for _, path := range paths {
			name := strings.TrimPrefix(path, w.path("encrypted")+"/")
			if published.MatchString(name) && !yield(name, w.content("encrypted/"+name)) {
				return
			}
		}
	}
}
