package hints

import (
	"encoding/json"
	"os"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/finding"
	"zodbrepl/incremental/history"
	"zodbrepl/internal/sys/diskspace"
	"zodbrepl/internal/sys/nodename"
)

var noon = time.Date(2026, 3, 1, 13, 0, 0, 500, time.FixedZone("CET", 3600))

// facts has each fact as the releases store it.
var facts = []struct {
	stored string
	set    func(*Hint)
	holds  func(Hint) bool
	clear  func(*Hint) // nil: the fact is only replaced
}{{
	stored: `"patches":"yes"`,
	set:    func(h *Hint) { SetWantsPatches(h, true) },
	holds:  WantsPatches,
	clear:  func(h *Hint) { SetWantsPatches(h, false) },
}, {
	stored: `"forwarded damage":"damaged-objects"`,
	set:    func(h *Hint) { SetForwardedDamage(h, finding.DamagedObjects) },
	holds:  func(h Hint) bool { return ForwardedDamage(h) == finding.DamagedObjects },
	clear:  func(h *Hint) { SetForwardedDamage(h, "") },
}, {
	stored: `"forwarded damage of copies":"12"`,
	set:    func(h *Hint) { SetCopyDamageForwarded(h, CopyDamage{IsDamaged: true, Epoch: 12}) },
	holds:  func(h Hint) bool { return IsCopyDamageForwarded(h, CopyDamage{IsDamaged: true, Epoch: 12}) },
	clear:  func(h *Hint) { SetCopyDamageForwarded(h, CopyDamage{Epoch: 12}) },
}, {
	stored: `"exclusive":"2026-03-01T12:00:00Z"`,
	set:    func(h *Hint) { SetExclusiveProvenAt(h, noon) },
	holds:  func(h Hint) bool { return ExclusiveProvenAt(h).Equal(noon.Truncate(time.Second)) },
}, {
	stored: `"another history":"two histories"`,
	set:    func(h *Hint) { SetOtherHistory(h, history.TwoHistories) },
	holds:  HasOtherHistory,
	clear:  ClearOtherHistory,
}, {
	stored: `"shipped-from":"00002-0000000000/srv/Data.fs"`,
	set:    func(h *Hint) { SetSourceNoted(h, 2, "/srv/Data.fs") },
	holds:  func(h Hint) bool { return IsSourceNoted(h, 2, "/srv/Data.fs") },
}, {
	stored: `"target":"/mnt/vault"`,
	set:    func(h *Hint) { SetBridgeTarget(h, "/mnt/vault") },
	holds:  func(h Hint) bool { return BridgeTarget(h) == "/mnt/vault" },
}, {
	stored: `"directory":"2026-03-01 12:00:00.0000005 +0000 UTC"`,
	set:    func(h *Hint) { SetDirectoryTime(h, noon) },
	holds:  func(h Hint) bool { return !SetDirectoryTime(&h, noon) },
}, {
	stored: `"compared-after":"1772323200/3"`,
	set:    func(h *Hint) { SetTriedHealing(h, "1772323200/3") },
	holds:  func(h Hint) bool { return TriedHealing(h) == "1772323200/3" },
}, {
	stored: `"asked-for-applied":"2 1772323200 [/mnt/vault] []"`,
	set:    func(h *Hint) { SetFailedSearch(h, "2 1772323200 [/mnt/vault] []") },
	holds:  func(h Hint) bool { return FailedSearch(h) == "2 1772323200 [/mnt/vault] []" },
	clear:  ClearFailedSearch,
}, {
	stored: `"forwarded version":"cbf29ce484222325"`,
	set:    func(h *Hint) { SetForwardedVersion(h, "cbf29ce484222325") },
	holds:  func(h Hint) bool { return ForwardedVersion(h) == "cbf29ce484222325" },
}, {
	stored: `"mount":"{\"directory\":\"/mnt/a\",\"mount_point\":\"/\",\"id\":\"[1 2]\"}","was unmounted":"yes"`,
	set: func(h *Hint) {
		SetMount(h, diskspace.Mount{Dir: "/mnt/a", Point: "/mnt", ID: "[3 4]"})
		SetMount(h, diskspace.Mount{Dir: "/mnt/a", Point: "/", ID: "[1 2]"})
	},
	holds: func(h Hint) bool { return MayHaveTwin(h) && Mount(h).ID == "[1 2]" },
}}

func TestFactsKeepTheirStoredBytes(t *testing.T) {
	for _, fact := range facts {
		t.Run(fact.stored, func(t *testing.T) {
			stored := `{"host":"db1","told":{` + fact.stored + `}}`
			before := Hint{Host: "db1", Told: map[string]string{}}
			h := before
			fact.set(&h)
			written, err := json.Marshal(h)
			require.NoError(t, err)
			require.Equal(t, stored, string(written))
			require.False(t, fact.holds(before), "an earlier copy of the hint is unchanged")

			var read Hint
			require.NoError(t, json.Unmarshal([]byte(stored), &read))
			require.True(t, fact.holds(read))
			if fact.clear != nil {
				fact.clear(&read)
				require.Empty(t, read.Told)
			}
		})
	}
}

func TestAHintWithFactsThatAreNoLongerWrittenIsRead(t *testing.T) {
	ctx := nodename.With(t.Context(), "db1")
	dir := backend.Dir(t.TempDir())
	stored := `{"host":"db1","exclusive":"/mnt/vault","migrated":true,"older_standby":true,` +
		`"told":{"patches":"yes","readers of patches":"an old standby"}}`
	require.NoError(t, backend.WriteFile(ctx, dir, "hints/"+TargetPrefix+"1", []byte(stored)))

	h := OfTarget(ctx, dir, "/mnt/vault")
	require.True(t, h.Older)
	require.True(t, WantsPatches(h))
}

func TestWarningsAreStoredBesideFacts(t *testing.T) {
	var h Hint
	require.True(t, Warnings(&h).IsNewReason("durable", "no"))
	SetWantsPatches(&h, true)
	require.Equal(t, map[string]string{"durable": "no", "patches": "yes"}, h.Told)
}

func TestTheSourceNoteKeepsItsStoredBytesAndCountsOnlyOnItsHost(t *testing.T) {
	ctx := nodename.With(t.Context(), "db1")
	dir := backend.Dir(t.TempDir())
	note := SourceNote{Repository: "/srv/repo", Data: "/srv/Data.fs", Target: "/mnt/vault"}
	require.NoError(t, WriteSource(ctx, dir, "db1", note))
	stored, err := os.ReadFile(dir.Path("hints/shipped-from"))
	require.NoError(t, err)
	require.Equal(t, `{"host":"db1","told":{"data":"/srv/Data.fs","repository":"/srv/repo","target":"/mnt/vault"}}`,
		string(stored))

	read, ok := ReadSource(ctx, dir)
	require.True(t, ok)
	require.Equal(t, note, read)

	require.NoError(t, WriteSource(ctx, dir, "db2", note))
	read, ok = ReadSource(ctx, dir)
	require.False(t, ok)
	require.Zero(t, read)
}
