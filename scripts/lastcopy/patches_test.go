package lastcopy

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"

	"github.com/stretchr/testify/require"

	"zodbrepl/fixtures"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/finding"
)

// A patch needs a codec.
const (
	backupPatch = "backup -f a/Data.fs --blobs a/blobs -r repo --nice none --patches"
	shipPatch   = "ship -r repo --target file://$SITE/share?patches=yes"
	recoverB    = "recover -r share -o b/Data.fs --blobs b/blobs"
)

// beginBase ships a full backup that is large enough for a patch and a delta, and then runs commands. It returns the
// commit in the delta, which the next pack removes.
func (s *site) beginBase(lines ...string) commit {
	s.commit("a")
	g, noise := s.open("a"), make([]byte, 0x1000)
	_, _ = rand.NewChaCha8([32]byte{}).Read(noise)
	txn := g.Begin("admin", "an upload", nil)
	txn.Store(fixtures.ByHand, fmt.Appendf(nil, "\x80\x03csite\nImage\n.\x80\x03B\x00\x10\x00\x00%s.", noise))
	require.NoError(s.t, txn.Vote())
	_, err := txn.Finish()
	require.NoError(s.t, errors.Join(err, g.Close()))
	s.run(backupPatch)
	c := s.store("a", 1)
	s.run(append([]string{backupPatch, shipPatch}, lines...)...)
	return c
}

// repack replaces the blob, packs and commits.
func (s *site) repack() commit {
	s.store("a", 1)
	s.pack("a")
	return s.commit("a")
}

// nextPatch is nextChain, and ships that as a patch.
func (s *site) nextPatch() commit {
	c := s.repack()
	s.run(backupPatch, shipPatch)
	require.True(s.t, s.endsWithPatch())
	return c
}

func (s *site) fulls() []string { return s.stored("*.fsz") }

// stored returns the names of some files in the share, the oldest first.
func (s *site) stored(pattern string) []string {
	names, _ := filepath.Glob(s.path("share/" + pattern))
	for i := range names {
		names[i] = "share/" + filepath.Base(names[i])
	}
	return names
}

func (s *site) endsWithPatch() bool {
	names := s.fulls()
	return bytes.HasPrefix(s.read(names[len(names)-1]), []byte("zrpatch1"))
}

// reaches returns an error unless b is at a commit, or after a failure in the chain of an earlier one, with its blobs.
func (s *site) reaches(code int, after commit, earlier ...commit) error {
	for _, c := range earlier {
		if now := s.read("b/Data.fs"); code != 0 && bytes.HasPrefix(now, c.file) {
			return s.isAt("b", commit{file: now})
		}
	}
	return s.isAt("b", after)
}

// backUpPack returns the trial of the backup after a pack. Whatever it publishes must be of use in the share.
func (s *site) backUpPack(before, after commit) trial {
	return trial{line: backupPatch, isDone: s.endsWithPatch, loss: func(code int) error {
		kept := errors.Join(s.recovers("repo", before), ifOK(code, s.recovers("repo", after)))
		if code != 0 {
			return kept
		}
		return errors.Join(kept, s.command(shipPatch).Run(), s.recovers("share", before, after))
	}}
}

// patchTrials are the trials with a share that gets patches.
var patchTrials = map[string]func(s *site) trial{
	"prune keeps the bases of the newest chain": func(s *site) trial {
		s.beginBase()
		s.nextPatch()
		s.run(backupPatch + " --full")
		s.commit("a")
		s.run(backupPatch)
		s.nextPatch()
		last := s.nextPatch()
		return trial{line: "prune -r share --keep-last 1 --cut-chains --orphans",
			isDone: func() bool { return len(s.fulls()) == 3 },
			loss:   func(int) error { return s.recovers("share", last) }}
	},
	"prune keeps the base of a named recovery point": func(s *site) trial {
		s.beginBase()
		s.nextPatch()
		named := s.commit("a")
		s.run(backupPatch + " --name before-upgrade")
		s.nextPatch()
		last := s.commit("a")
		s.run(backupPatch+" --full", shipPatch)
		return trial{line: "prune -r share --keep-last 1 --cut-chains --orphans",
			isDone: func() bool { return len(s.fulls()) == 3 },
			loss:   func(int) error { return s.recovers("share", named, last) }}
	},
	"prune meets a damaged base of the newest chain": func(s *site) trial {
		good := s.beginBase(backupPatch + " --full")
		s.commit("a")
		s.run(backupPatch)
		s.nextPatch()
		s.damage("share/*.deltafsz")
		old := s.fulls()[0]
		return trial{line: "prune -r share --keep-last 1", code: 4, loss: func(int) error {
			_, err := os.Stat(s.path(old))
			return errors.Join(err, s.recovers("share", good))
		}}
	},
	"recover refreshes an older copy": func(s *site) trial {
		before, after := s.beginBase(recoverB), s.nextPatch()
		return trial{line: recoverB, loss: func(code int) error {
			return errors.Join(s.reaches(code, after, before), s.recovers("share", before))
		}}
	},
	"recover meets an older copy with a commit of its own": func(s *site) trial {
		s.beginBase(recoverB)
		own := s.store("b", 2) // before the pack, which must not explain its absence
		s.nextPatch()
		return trial{line: recoverB, code: 5, loss: func(int) error { return s.keeps("b", own) }}
	},
	"recover meets an older copy whose chain is known to be damaged": func(s *site) trial {
		packed := s.beginBase(recoverB)
		s.nextPatch()
		s.damage(s.stored("*.deltafsz")[0])
		ctx, share := s.t.Context(), backend.Dir(s.path("share"))
		found := finding.New(finding.DamagedRepository, finding.Thorough, share.String(), errors.New("a bad sector"))
		require.NoError(s.t, finding.Open(ctx, "", share).Add(ctx, found))
		return trial{line: recoverB, code: 5, loss: func(int) error { return s.keeps("b", packed) },
			always: func(tr tracer) bool { return strings.HasPrefix(tr.at.path, "share/findings") }}
	},
	"recover meets an older copy whose chain has lost a delta": func(s *site) trial {
		packed := s.beginBase(recoverB)
		after := s.nextPatch()
		require.NoError(s.t, os.Remove(s.path(s.stored("*.deltafsz")[0])))
		patch := s.fulls()[1]

		// Without the size of the patch, recover cannot see that it needs the broken chain. It then takes the base
		// from b, and b gives up the packed commit, as each spare does while no damage is recorded.
		return trial{line: recoverB, code: 6,
			always: func(tr tracer) bool { return tr.at.op == "stat" && tr.at.path == patch },
			loss: func(code int) error {
				if code == 0 {
					return s.isAt("b", after)
				}
				return s.keeps("b", packed)
			}}
	},
	"watch builds the packed file from its own": func(s *site) trial {
		before, after := s.beginBase(watch), s.nextPatch()
		s.damage(s.fulls()[0]) // so the share cannot give it
		return trial{line: watch + " --blob-grace 1ms",
			loss: func(code int) error { return s.reaches(code, after, before) }}
	},
	"watch is two patches behind": func(s *site) trial {
		before, between := s.beginBase(watch), s.nextPatch()
		after := s.nextPatch()
		return trial{line: watch + " --blob-grace 1ms", loss: func(code int) error {
			return s.reaches(code, after, before, between)
		}}
	},
	"backup makes a patch from Data.fs.old": func(s *site) trial {
		return s.backUpPack(s.beginBase(), s.repack())
	},
	"backup makes a patch from the repository": func(s *site) trial {
		before, after := s.beginBase(), s.repack()
		require.NoError(s.t, os.Remove(s.path("a/Data.fs.old")))
		return s.backUpPack(before, after)
	},
	"ship sends a patch and prunes": func(s *site) trial {
		before, after := s.beginBase(), s.repack()
		s.run(backupPatch)
		return trial{line: shipPatch + "&keep-last=1 --prune-targets", isDone: s.endsWithPatch,
			always: func(tr tracer) bool { return tr.how == wrong && strings.HasPrefix(tr.at.path, "repo/patches/") },
			loss: func(code int) error {
				if code != 0 && len(s.fulls()) == 1 && s.recovers("share", before) == nil {
					return nil
				}
				out, err := s.command(shipPatch).CombinedOutput()
				if bytes.Contains(out, []byte("is damaged")) && bytes.Contains(out, []byte("input/output error")) {
					err = nil // prune has recorded the failed read as a finding
				} else if err != nil {
					err = fmt.Errorf("%w: %s", err, out)
				}
				return errors.Join(err, s.recovers("share", after))
			}}
	},
	"ship meets a base that is cut short": func(s *site) trial {
		s.beginBase()
		after, root := s.repack(), s.fulls()[0]
		s.run(backupPatch)
		require.True(s.t, s.has("repo/patches/*"))
		for _, name := range []string{root, "repo/" + filepath.Base(root)} { // so the audit cannot restore it
			require.NoError(s.t, os.Truncate(s.path(name), 100))
		}
		return trial{line: shipPatch, loss: func(code int) error {
			if s.endsWithPatch() {
				return errors.New("the share has a patch without its base")
			}
			return ifOK(code, s.recovers("share", after))
		}}
	},
}
