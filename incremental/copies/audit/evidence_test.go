package audit_test

import (
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"zodbrepl/filestorage"
	"zodbrepl/incremental/copies/audit"
	"zodbrepl/incremental/finding"
	"zodbrepl/incremental/finding/extent"
	"zodbrepl/incremental/verify"
	"zodbrepl/restore/restoretest"
)

func (s *site) names(c audit.Copy, pattern string) []string {
	return slices.Sorted(maps.Keys(s.files(c, pattern)))
}

func (s *site) theFinding(c audit.Copy) finding.Finding {
	s.t.Helper()
	all := s.findings(c)
	require.Len(s.t, all, 1)
	return all[0]
}

// roundInTurns takes the turns of the next daily round as a service does.
func (s *site) roundInTurns(c audit.Copy, each func()) {
	s.wait(audit.Period)
	for turns := 0; !s.turn(c).IsComplete || turns == 0; turns++ {
		require.Less(s.t, turns, 100)
		each()
		s.wait(15 * time.Minute)
	}
}

func TestTheFindingOfARoundListsTheFilesOfAllTurns(t *testing.T) {
	audit.InTurns(t)
	s := newSite(t)
	s.Copies = nil
	blobs := s.names(s.target, "^blobs/../")
	lost := []string{s.names(s.target, "deltafsz$")[0], blobs[0], blobs[len(blobs)-1]}
	saved := s.files(s.target, ".")
	for _, name := range lost {
		s.harm(s.Shipped.Path(name), "removed")
	}
	s.roundInTurns(s.target, func() {})
	first := s.theFinding(s.target)
	require.Equal(t, lost, first.Files())

	s.roundInTurns(s.target, func() {
		require.Equal(t, lost, s.theFinding(s.target).Files())
		require.Equal(t, first.Found, s.theFinding(s.target).Found)
	})

	require.NoError(t, os.WriteFile(s.Shipped.Path(lost[1]), []byte(saved[lost[1]]), 0o640))
	s.roundInTurns(s.target, func() {})
	require.Equal(t, []string{lost[0], lost[2]}, s.theFinding(s.target).Files())
	require.Equal(t, first.Found, s.theFinding(s.target).Found)
}

func TestAFindingOfManyFilesHasNoListAndKeepsItsTime(t *testing.T) {
	audit.InTurns(t)
	p := restoretest.NewPair(t)
	var oids []filestorage.OID
	for i := range 700 {
		oids = append(oids, filestorage.OID(1000+i))
	}
	p.StepBlobs(oids...)
	s := siteOf(t, p)
	s.Copies = nil
	blobs := s.names(s.target, "^blobs/../")
	for _, name := range blobs {
		require.NoError(t, os.Remove(s.Shipped.Path(name)))
	}
	s.roundInTurns(s.target, func() {})
	first := s.theFinding(s.target)
	require.Nil(t, first.Files())
	s.roundInTurns(s.target, func() {})
	require.Nil(t, s.theFinding(s.target).Files())
	require.Equal(t, first.Found, s.theFinding(s.target).Found)

	s.Copies = []audit.Copy{s.own}
	last := blobs[len(blobs)-1]
	s.harm(s.Repo.Path(last), "removed")
	s.roundInTurns(s.target, func() {})
	s.roundInTurns(s.target, func() {})
	require.Equal(t, []string{last}, s.theFinding(s.target).Files())
}

func TestAFindingAboutAnUnreadableLogHasNoList(t *testing.T) {
	s := newSite(t)
	s.Copies = nil
	for _, name := range s.names(s.own, "^log/") {
		s.harm(s.Repo.Path(name), "cut")
	}
	s.Turn(s.ctx, s.own, audit.Occasion{})
	require.Nil(t, s.theFinding(s.own).Files())
}

func TestTheNextAuditEndsTheFindingOfVerifyAndReadsOnlyItsFiles(t *testing.T) {
	abridge(t)
	for _, pattern := range []string{`\.fsz$`, `deltafsz$`, `\.blobs$`, `^blobs/../`, `^log/.*2$`} {
		for _, how := range []string{"removed", "cut", "changed"} {
			for _, healer := range []string{"the audit", "a person"} {
				what := fmt.Sprint(pattern, " ", how, ", healed by ", healer)
				s := newSite(t)
				s.nextDay(s.target)
				name := s.names(s.target, pattern)[0]
				good := restoretest.Read(t, s.Shipped.Path(name))
				s.harm(s.Shipped.Path(name), how)
				_, err := verify.Repository(s.ctx, s.Shipped, verify.Options{Record: true})
				require.Error(t, err, what)
				require.Contains(t, s.theFinding(s.target).Files(), name, what)

				s.Copies = nil
				s.wait(24 * time.Hour)
				require.Error(t, s.Turn(s.ctx, s.target, audit.Occasion{}).Damage, what)
				require.Contains(t, s.findings(s.target)[0].Files(), name, what)

				if healer == "a person" {
					require.NoError(t, os.WriteFile(s.Shipped.Path(name), good, 0o640))
				} else {
					s.Copies = []audit.Copy{s.own}
				}
				other := s.names(s.target, "^blobs/../")[1]
				s.harm(s.Shipped.Path(other), "changed")
				require.NoError(t, s.nextDay(s.target).Damage, what)
				require.Empty(t, s.findings(s.target), what)
				require.NotEqual(t, s.files(s.own, other), s.files(s.target, other), "another file was read")
			}
		}
	}
}

func TestACommandThatMeetsDamageKeepsTheKnownFiles(t *testing.T) {
	s := newSite(t)
	s.Copies = nil
	blobs := s.names(s.target, "^blobs/../")[:2]
	for _, name := range blobs {
		s.harm(s.Shipped.Path(name), "changed")
		met := finding.New(finding.DamagedRepository, finding.Thorough, "", errors.New(filepath.Base(name)))
		finding.Open(s.ctx, "", s.Shipped).
			Keep(s.ctx, s.Log, met.WithExtent(extent.Of(extent.Hash, name).Partial()))
	}
	require.Nil(t, s.theFinding(s.target).Files(), "the rest of the copy was not examined")
	s.nextDay(s.target)
	require.Equal(t, blobs, s.theFinding(s.target).Files())
}

func TestAFindingWithoutAListEndsWithAWholeRoundOfItsDepth(t *testing.T) {
	s := newSite(t)
	for _, depth := range []finding.Depth{finding.Recent, finding.Broad, finding.Thorough} {
		old := finding.New(finding.DamagedRepository, depth, "", errors.New("as 1.0 records it"))
		require.NoError(t, finding.Open(s.ctx, "", s.Shipped).Add(s.ctx, old))
	}
	s.nextDay(s.target)
	require.Len(t, s.findings(s.target), 2, "no byte was read")

	s.Copies = nil
	name := s.names(s.target, "^blobs/../")[0]
	s.harm(s.Shipped.Path(name), "changed")
	for !s.Read(s.ctx, s.target, audit.Budget{Bytes: 100 << 10}).IsComplete {
		require.Len(t, s.findings(s.target), 2)
	}
	require.Equal(t, []string{name}, s.theFinding(s.target).Files())
}
