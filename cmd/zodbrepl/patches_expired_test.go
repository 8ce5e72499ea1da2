package main

import (
	"bytes"
	"errors"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"zodbrepl/internal/testing/testkit"
)

// expiredBase is a site whose target has four chains, each a patch on the one before: the named "launch", an expired
// base with a delta, the named "upgrade", and the newest. No other copy has that base, or its blob.
type expiredBase struct {
	*packing
	days  int
	files map[string]string // patterns for those of the base
}

func newExpiredBase(t *testing.T, kind string) *expiredBase {
	s := &expiredBase{packing: newPacking(t, kind, 0)}
	s.configure("key: none\nmax-age: 1000d\ntargets: ['WRITE']")
	s.run(0, "backup --name launch")

	s.pack()
	require.NoError(t, os.Remove(s.data+".old")) // else the backup makes a delta from it
	s.next("backup")
	draft := s.upload(7, "draft")
	s.next("backup")
	base := newestOf(s.chains("repo"))

	s.upload(7, "final")
	for _, line := range []string{"backup --name upgrade", "backup"} {
		s.pack()
		require.NoError(t, os.RemoveAll(s.data+".old"))
		s.next(line)
	}
	require.NoError(t, os.RemoveAll(draft))
	s.run(0, "prune --keep-last 1")
	s.requireForms("READ", "Wppp")

	s.configure("key: none\nmax-age: 1000d\nkeep-last: 1\nprune: true\nprune-targets: true\ntargets: ['WRITE']")
	s.files = map[string]string{
		"blob":        "/blobs/.*" + strings.TrimSuffix(strings.TrimPrefix(filepath.Base(draft), "0x"), ".blob"),
		"blob list":   regexp.QuoteMeta(string(base.Chain)) + `\.blobs$`,
		"first entry": "/log/00001-0+2$",
		"last entry":  "/log/00001-0+3$",
	}
	return s
}

// next runs a command two days later. It may fail while the target is damaged.
func (s *expiredBase) next(line string) {
	s.days += 2
	s.later(time.Duration(s.days) * 24 * time.Hour)
	reviewed(s.t.Context(), strings.Fields("zodbrepl "+s.expand(line)), io.Discard, io.Discard)
}

func (s *expiredBase) lose(file string) {
	if name := s.stored(s.files[file])[0]; s.bucket != nil {
		s.bucket.Delete(name)
	} else {
		s.remove(name)
	}
}

func (s *expiredBase) requireSound() {
	s.t.Helper()
	s.run(0, "verify -r READ")
	s.run(0, "check")
	require.Len(s.t, s.stored(`\.fsz$`), 3)
	s.run(0, "recover -r READ --at name:upgrade -o out/Data.fs --blobs out/blobs")
	s.requireForms("READ", "WWp")
}

func TestTheAlarmForALostFileOfAnExpiredBaseEnds(t *testing.T) {
	for _, kind := range []string{"directory", "encrypted bucket"} {
		for _, file := range []string{"blob", "blob list", "first entry", "last entry"} {
			for _, harm := range []string{"lost", "cut"} {
				t.Run(kind+"/"+file+"/"+harm, func(t *testing.T) {
					testkit.OneIn(t, map[string]uint64{"directory": 2, "encrypted bucket": 4}[kind])
					s := newExpiredBase(t, kind)
					if harm == "lost" {
						s.lose(file)
					} else {
						s.damage(s.files[file], half)
					}

					for range 3 {
						s.next("backup")
					}
					s.requireSound()
				})
			}
		}
	}
}

func TestATargetMakesTheWholeFileThatNoOtherCopyHas(t *testing.T) {
	for kind, repair := range map[string]string{"directory": "backup", "encrypted directory": "repair -r READ"} {
		t.Run(kind, func(t *testing.T) {
			s := newExpiredBase(t, kind)
			s.run(0, "prune -r repo --drop-name upgrade --keep-last 1")
			s.configure("max-age: 1000d\ntargets: ['WRITE']")
			require.NoError(t, os.RemoveAll("repo/names")) // so the name stays in the target
			s.lose("blob")

			s.next(repair)
			s.requireForms("READ", "WpWp")
			s.run(0, "prune -r READ --keep-last 1")
			s.run(0, "verify -r READ")
			s.run(0, "recover -r READ --at name:upgrade -o out/Data.fs --blobs out/blobs")
		})
	}
}

func TestNoPatchIsReplacedForABlobThatItsOwnChainHasLostToo(t *testing.T) {
	s := newExpiredBase(t, "directory")
	for _, dir := range []string{"repo", s.dir} {
		s.remove(dir + "/blobs/*/*3e9.*")
	}
	require.NoError(t, os.RemoveAll(filepath.Join(s.blobs, "0x00/0x00/0x00/0x00/0x00/0x00/0x03/0xe9")))
	s.configure("targets: ['WRITE']")

	s.next("backup")
	s.requireForms("READ", "Wppp")
}

func TestTheBlobListThatAnEarlierPruneHasLeftOfABaseIsRemoved(t *testing.T) {
	s := newExpiredBase(t, "directory")
	list := s.stored(s.files["blob list"])[0]
	s.lose("first entry")
	s.configure("max-age: 1000d\ntargets: ['WRITE']")
	s.next("backup")
	s.remove(strings.TrimSuffix(list, "blobs") + "[df]*")

	s.run(0, "prune -r READ --keep-last 1")
	s.run(0, "prune -r READ --keep-last 1")
	s.run(0, "verify -r READ")
}

func TestTheEntryOfARetainedChainDoesNotGoWithTheNextChain(t *testing.T) {
	for name, harm := range map[string]func([]byte) []byte{
		"cut":     half,
		"changed": func(b []byte) []byte { return bytes.Replace(b, []byte(`"host": "`), []byte(`"host": "x`), 1) },
	} {
		t.Run(name, func(t *testing.T) {
			s := newNightly(t, "directory", "")
			s.configure("")
			s.nights(1, 1, "backup")
			s.nights(1, 1, "backup --name launch")
			s.nights(2, 1, "backup --full")
			entry := "repo/log/00001-0000000002"
			damaged := harm(s.read(entry))
			require.NotEqual(t, s.read(entry), damaged)
			require.NoError(t, errors.Join(os.Remove(entry), os.WriteFile(entry, damaged, 0o640)))

			s.run(4, "prune --keep-last 1")
			require.Len(t, s.chains("repo"), 3)
		})
	}
}
