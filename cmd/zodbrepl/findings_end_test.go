package main

import (
	"errors"
	"io"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/finding"
)

// fails runs a command that meets damage.
func (s *offsite) fails(line string) {
	s.t.Helper()
	require.NotZero(s.t, run(strings.Fields("zodbrepl "+s.expand(line)), io.Discard, io.Discard), line)
}

func TestTheFindingOfAnyCommandEndsWithTheNextAudit(t *testing.T) {
	for _, c := range []struct {
		command, pattern string
		harm             func([]byte) []byte
	}{
		{"prune -r repo --keep-last 1", `deltafsz$`, flipLast},
		{"prune -r repo --keep-last 1", `/blobs/../`, half},
		{"recover -r repo -o out/Data.fs --blobs out/blobs", `deltafsz$`, flipLast},
		{"recover -r repo -o out/Data.fs --blobs out/blobs", `/blobs/../`, flipLast},
		{"watch --once B --from repo --node-name b", `deltafsz$`, flipLast},
		{"ship -r repo --target b/repo", `\.blobs$`, flipLast},
		{"verify -r repo --node-name b", `/blobs/../`, flipLast},
		{"verify -r repo", `/log/.*0$`, half},
	} {
		for _, targets := range []string{"targets: ['WRITE']", ""} {
			if targets != "" && strings.HasPrefix(c.command, "ship") { // it heals the file at once
				continue
			}
			t.Run(c.command+" "+c.pattern+" "+targets, func(t *testing.T) {
				s := newOffsite(t, "directory")
				s.configure(targets)
				s.run(0, "backup")
				s.run(0, "backup --full")
				s.upload(2, "second")
				s.run(0, "backup")
				s.dir = "repo"
				names := s.stored(c.pattern)
				name := names[len(names)-1]
				good := s.read(name)
				s.damage(name, c.harm)
				s.fails(c.command)
				require.NotEmpty(t, finding.Open(t.Context(), "", backend.Dir("repo")).All())

				if targets == "" {
					require.NoError(t, os.WriteFile(name, good, 0o640))
				}
				s.later(24 * time.Hour)
				s.run(0, "backup")
				require.Equal(t, good, s.read(name))
				require.Empty(t, finding.Open(t.Context(), "", backend.Dir("repo")).All())
			})
		}
	}
}

func TestWriterKeyEndsAFindingAboutWrongBytesOnlyWhenTheFileIsPruned(t *testing.T) {
	s := newOffsite(t, "encrypted directory")
	s.configure("targets: ['WRITE']")
	s.run(0, "backup")
	s.upload(2, "second")
	s.run(0, "backup")
	days := time.Duration(0)
	isReportedTomorrow := func() bool {
		days += 24 * time.Hour
		s.later(days)
		s.run(0, "backup")
		return len(s.stored("/findings/damaged-repository")) > 0
	}

	s.damage(`deltafsz$`, half)
	s.fails("verify -r READ")
	require.False(t, isReportedTomorrow(), "the audit has replaced the file")

	s.damage(`deltafsz$`, flipLast)
	s.fails("verify -r READ")
	require.True(t, isReportedTomorrow())
	s.run(4, "verify")

	s.run(0, "backup --full")
	s.run(0, "prune -r READ --keep-last 1")
	require.False(t, isReportedTomorrow())
}

func TestAVerificationThatFindsDamageEndsTheFailureOfAnEarlierOne(t *testing.T) {
	s := newOffsite(t, "directory")
	s.backup()
	repo := backend.Dir("repo")
	killed := finding.New(finding.UnfinishedVerify, finding.Thorough, "repo", io.ErrUnexpectedEOF)
	require.NoError(t, finding.Open(hostContext(t), "", repo).Add(hostContext(t), killed))
	s.dir = "repo"
	s.damage(`/blobs/../`, flipLast)
	s.run(4, "verify -r repo")
	_, isLeft := finding.Open(t.Context(), "", repo).Get(finding.UnfinishedVerify)
	require.False(t, isLeft)
}

func TestADrillThatHasMetALostFileIsOverWhenTheFileIsBack(t *testing.T) {
	for _, pattern := range []string{`\.fsz$`, `/blobs/../`} {
		t.Run(pattern, func(t *testing.T) {
			s := newOffsite(t, "directory")
			s.configure("targets: ['WRITE']\nkeep-last: 1\nmax-age: 30d")
			s.run(0, "backup")
			require.NoError(t, os.Remove(s.stored(pattern)[0]))
			s.fails("drill -r WRITE --scratch out")
			require.Contains(t, s.run(2, "check"), "the last drill has failed")

			s.later(24 * time.Hour)
			s.run(0, "backup")
			s.run(0, "check")
			s.run(0, "backup --full")
			require.Contains(t, s.run(0, "prune -v"), " all ")
		})
	}
}

func TestADrillThatHasMetADamagedLogIsOverWhenTheEntryIsHealed(t *testing.T) {
	s := newOffsite(t, "directory")
	s.configure("targets: ['WRITE']\nmax-age: 30d")
	s.run(0, "backup")
	s.damage(`/log/00001-0000000000$`, func(b []byte) []byte { return b[:len(b)/2] })
	s.fails("drill -r WRITE --scratch out")
	s.fails("check")

	s.later(24 * time.Hour)
	s.run(0, "backup")
	s.run(0, "check")
}

func TestAVerificationThatCouldNotReachATargetIsOverWithItsNextAudit(t *testing.T) {
	for name, hasMountPoint := range map[string]bool{"no directory": false, "an empty mount point": true} {
		t.Run(name, func(t *testing.T) {
			s := newOffsite(t, "directory")
			s.configure("targets: ['WRITE']\nmax-age: 30d")
			s.run(0, "backup")
			require.NoError(t, os.Rename(s.dir, "away"))
			if hasMountPoint {
				require.NoError(t, os.Mkdir(s.dir, 0o750))
			}
			s.run(1, "verify")
			require.NoError(t, errors.Join(os.RemoveAll(s.dir), os.Rename("away", s.dir)))
			require.Contains(t, s.run(1, "check"), "the last verification has failed")

			s.later(24 * time.Hour)
			s.run(0, "backup")
			s.run(0, "check")
		})
	}
}
