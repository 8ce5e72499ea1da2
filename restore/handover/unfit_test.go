package handover_test

import (
	"errors"
	"os"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"zodbrepl/incremental/finding"
	"zodbrepl/internal/fault"
	"zodbrepl/restore/handover"
	"zodbrepl/restore/node"
	"zodbrepl/restore/restoretest"
	"zodbrepl/restore/standby"
)

func accepts(o *standby.WatchOptions) { o.AcceptHandover = true }

func recordDamage(t *testing.T, p *restoretest.Pair, kind finding.Kind) {
	found := finding.New(kind, finding.Broad, p.Data, errors.New("a bad sector"))
	require.NoError(t, finding.Open(t.Context(), p.Data, nil).Add(t.Context(), found))
}

func TestAStandbyWithKnownDamageGetsNoOffer(t *testing.T) {
	w := newTwin(t, t.TempDir(), true)
	dry := func(o *handover.Options) { o.DryRun = true }
	w.master.HoldLock(t)
	for kind, says := range map[finding.Kind]string{finding.AlteredData: "a bad sector",
		finding.DamagedBlobs: "a bad sector", finding.DamagedObjects: "a bad sector",
		finding.DanglingReferences: "would take over", finding.AbandonedTransactions: "would take over"} {
		recordDamage(t, w.b, kind)
		_, err := w.b.Watch(accepts)
		require.NoError(t, err)
		_, err = w.handOver(dry)
		require.ErrorContains(t, err, says, kind)
		require.ErrorContains(t, err, "is in use by process")
		require.Equal(t, 3, fault.ExitCode(err))
		require.NoError(t, os.RemoveAll(w.b.Data+".zodbrepl-findings"))
	}
}

func TestDamageThatIsFoundAfterTheOfferKeepsTheStandbyFromTakingIt(t *testing.T) {
	restoretest.Simulate(t, func(t *testing.T) {
		w := newTwin(t, t.TempDir(), true)
		w.willing()
		recordDamage(t, w.b, finding.DamagedData)
		time.AfterFunc(time.Second/2, func() { _, _ = w.b.Watch(accepts) })
		_, err := w.handOver(waiting(time.Second))
		require.ErrorContains(t, err, "a bad sector")
		require.Contains(t, fault.Kept(err), "the master as before")
		require.Equal(t, node.Standby, w.b.State().Role)
	})
}

func TestAStandbyWithoutTheBlobsGetsNoOffer(t *testing.T) {
	p := restoretest.Following(t)
	p.StepBlobs(900)
	p.Step(1, p.BackingUpBlobs)
	require.NoError(t, p.G.Close())
	o := restoretest.HandoverOptions(p.G.Path(), p.Repo, p.Shipped)
	o.DryRun = true
	for i, blobs := range []standby.BlobOptions{{}, {None: true}, {}, {Directory: p.Blobs()}} {
		_, err := p.Watch(accepts, func(o *standby.WatchOptions) { o.Blobs = blobs })
		require.NoError(t, err)
		_, isLeftOut := finding.Open(t.Context(), p.Data, nil).Get(finding.BlobsLeftOut)
		require.Equal(t, blobs == standby.BlobOptions{}, isLeftOut, i)
		if _, err = handover.Run(t.Context(), o); isLeftOut {
			require.ErrorContains(t, err, "does not have the blobs")
		} else {
			require.NoError(t, err)
		}
	}
}

func TestAStandbyThatLosesItsBlobDirectoryGetsNoOffer(t *testing.T) {
	p := restoretest.Following(t)
	p.StepBlobs(900)
	require.NoError(t, p.G.Close())
	o := restoretest.HandoverOptions(p.G.Path(), p.Repo, p.Shipped)
	o.DryRun = true
	until := func(isReady bool) (err error) {
		p.Until("the status is current", func(node.State) bool {
			_, err = handover.Run(t.Context(), o)
			return (err == nil) == isReady
		})
		return err
	}
	run := p.Start(accepts, p.WithBlobs)
	require.NoError(t, until(true))
	require.NoError(t, os.Rename(p.Blobs(), p.Blobs()+".unmounted"))
	require.ErrorContains(t, until(false), p.Blobs())
	require.NoError(t, os.Rename(p.Blobs()+".unmounted", p.Blobs()))
	require.NoError(t, until(true))
	require.NoError(t, run.Stop(t))
}
