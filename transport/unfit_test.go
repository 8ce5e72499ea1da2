package transport

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"zodbrepl/incremental/backend"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/testing/sshtest"
)

func TestAnUnfitServerIsRefusedBeforeAnythingIsUploaded(t *testing.T) {
	m := masterWithBlobs(t)
	for name, o := range map[string]sshtest.Options{
		"it refuses links":        {Rule: sshtest.Refuse(sshtest.Unsupported, "hardlink")},
		"it only pretends a link": {Rule: sshtest.When(sshtest.Pretend, "hardlink")},
		"its rename replaces":     {Without: []string{"hardlink@openssh.com"}, Replaces: true},
	} {
		t.Run(name, func(t *testing.T) {
			h := newOtherHost(t, o)
			_, err := m.shipTo(h, 0)
			require.ErrorIs(t, err, backend.ErrNotExclusive)
			left, err := os.ReadDir(h.Dir)
			require.NoError(t, err)
			require.Empty(t, left)
		})
	}
}

// The proof of an earlier run says nothing about the server that answers at the address today.
func TestAServerThatBecomesUnfitIsRefused(t *testing.T) {
	m, h := newMaster(t), newOtherHost(t, sshtest.Options{})
	m.backup()
	m.mustShipTo(h)
	m.backup()
	h.SetRule(sshtest.When(sshtest.Pretend, "hardlink"))
	_, err := m.shipTo(h, 0)
	require.ErrorIs(t, err, backend.ErrNotExclusive)
	require.NotContains(t, fault.Explain(err), "nothing was created")

	h.Reset()
	_, err = m.shipTo(h, 0)
	require.ErrorIs(t, err, backend.ErrNotExclusive)
	for _, r := range h.Requests() {
		require.True(t, r.Op != "write" || strings.Contains(r.Path, ".probe"), "%s is uploaded again", r.Path)
	}
	h.SetRule(nil)
	m.mustShipTo(h)
}

func TestAnUnfitServerKeepsItsHistoryInSpiteOfAnew(t *testing.T) {
	m, other, h := newMaster(t), newMaster(t), newOtherHost(t, sshtest.Options{})
	m.backup()
	other.backup()
	other.mustShipTo(h)
	h.SetRule(sshtest.Refuse(sshtest.Unsupported, "hardlink"))
	o := m.to(h.URL(h.Dir))
	o.Anew, o.Connect = true, Options{SSH: SSHOptions{Timing: hurried}}
	_, err := Ship(t.Context(), o)
	require.ErrorIs(t, err, backend.ErrNotExclusive)
	other.same(h.Dir)
}

// The entry is there after the first run, so the second has nothing to send. It must not report success before the
// entry is durable.
func TestShipFailsAsLongAsTheLogOfTheTargetIsNotDurable(t *testing.T) {
	m, h := newMaster(t), newOtherHost(t, sshtest.Options{})
	m.backup()
	m.mustShipTo(h)
	m.backup()
	h.SetRule(sshtest.On("log", sshtest.Refuse(sshtest.Failure, "fsync")))
	for run := range 2 {
		_, err := m.shipTo(h, 0)
		require.ErrorContains(t, err, "fsync of "+h.Dir+"/log", "run %d", run)
	}
	h.SetRule(nil)
	m.mustShipTo(h)
}

func TestAFailedFsyncOfTheFirstBlobsFailsTheShipment(t *testing.T) {
	m := masterWithBlobs(t)
	h := newOtherHost(t, sshtest.Options{Rule: sshtest.On("blobs", sshtest.Refuse(sshtest.Failure, "fsync"))})
	_, err := m.shipTo(h, 0)
	require.ErrorContains(t, err, "fsync of "+h.Dir+"/blobs")
}

func TestTheProbeOfARunThatLostItsConnectionIsRemovedLater(t *testing.T) {
	m, dir := newMaster(t), t.TempDir()
	m.backup()
	old, young := filepath.Join(dir, "zodbrepl.0123456789abcdef.probe"), "zodbrepl.fedcba9876543210.probe"
	for _, name := range []string{old, old + ".0123456789abcdef.new.tmp", filepath.Join(dir, young)} {
		require.NoError(t, os.WriteFile(name, nil, 0o644))
	}
	require.NoError(t, os.Chtimes(old, time.Time{}, time.Now().Add(-time.Hour)))
	_, err := Ship(t.Context(), m.to(dir))
	require.NoError(t, err)
	left, err := filepath.Glob(filepath.Join(dir, "*.probe*"))
	require.NoError(t, err)
	require.Equal(t, []string{filepath.Join(dir, young)}, left, "another host may be using the young one")
}
