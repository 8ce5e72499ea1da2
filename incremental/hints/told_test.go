package hints

import (
	"encoding/json"
	"os"
	"reflect"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/finding"
	"zodbrepl/incremental/history"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/sys/diskspace"
	"zodbrepl/internal/sys/nodename"
)

var noon = time.Date(2026, 3, 1, 12, 0, 0, 500, time.UTC)

func target(facts TargetFacts) record { return &Target{TargetFacts: facts} }

// storedFacts has each fact as the releases store it, and its meaning.
var storedFacts = map[string]record{
	`"patches":"yes"`:        target(TargetFacts{WantsPatches: true}),
	`"keep":"?"`:             target(TargetFacts{Keep: KeepOptions{IsKnown: true}}),
	`"keep":"?keep-last=3"`:  target(TargetFacts{Keep: KeepOptions{true, "keep-last=3"}}),
	`"whole copy":"yes"`:     target(TargetFacts{IsWholeCopy: true}),
	`"was unmounted":"yes"`:  target(TargetFacts{MayHaveTwin: true}),
	`"found epoch":"3:2"`:    target(TargetFacts{Takeover: Takeover{Epoch: 3, Found: 2}}),
	`"reaches of":"3"`:       target(TargetFacts{ReachesChecked: 3}),
	`"seen standbys":"[{}]"`: target(TargetFacts{SeenStandbys: "[{}]"}),

	`"forwarded damage":"damaged-objects"`:   target(TargetFacts{ForwardedDamage: finding.DamagedObjects}),
	`"forwarded damage of copies":"12"`:      target(TargetFacts{ForwardedCopyDamage: 12}),
	`"forwarded version":"cbf29ce484222325"`: target(TargetFacts{ForwardedVersion: "cbf29ce484222325"}),
	`"exclusive":"2026-03-01T12:00:00Z"`:     target(TargetFacts{ExclusiveProvenAt: noon.Truncate(time.Second)}),
	`"another history":"two histories"`:      target(TargetFacts{OtherHistory: history.TwoHistories}),

	`"shipped-from":"00002-0000000000/srv/Data.fs"`: target(TargetFacts{
		SourceNoted: SourceNoted{2, "/srv/Data.fs"}}),
	`"epoch stored":"2:2026-03-01T12:00:00.0000005Z"`: target(TargetFacts{EpochStored: EpochStored{2, noon}}),
	`"epoch stored":"2:0001-01-01T00:00:00Z"`:         target(TargetFacts{EpochStored: EpochStored{Epoch: 2}}),

	`"mount":"{\"directory\":\"/mnt/a\",\"mount_point\":\"/\",\"id\":\"[1 2]\"}"`: target(TargetFacts{
		Disk: Disk{WasAsked: true, Mount: diskspace.Mount{Dir: "/mnt/a", Point: "/", ID: "[1 2]"}}}),
	`"mount":"{\"directory\":\"\",\"mount_point\":\"\",\"id\":\"\"}"`: target(TargetFacts{
		Disk: Disk{WasAsked: true}}),

	`"target":"/mnt/vault"`:                               &Bridge{Target: "/mnt/vault"},
	`"directory":"2026-03-01 12:00:00.0000005 +0000 UTC"`: &Shipped{Modified: noon},
	`"compared-after":"1772323200/3"`:                     &Own{TriedHealing: "1772323200/3"},
	`"asked-for-applied":"2 1772323200 [/mnt/vault] []"`:  &Own{FailedSearch: "2 1772323200 [/mnt/vault] []"},

	`"blobs":"left out","lost":"03f8654c2aaaaaaa","missing blobs":"one"`: &Own{
		unmoved: unmovedFindings{leftOut: "left out", lost: 0x03f8654c2aaaaaaa, unsaved: "one"}},
	`"old versions of s3://a":"kept","site record in /b":"{}"`: &Prune{
		OldVersions: map[string]backend.OldVersions{"s3://a": "kept"}, SiteRecords: map[string]string{"/b": "{}"}},
}

func TestFactsKeepTheirStoredBytes(t *testing.T) {
	for entries, want := range storedFacts {
		t.Run(entries, func(t *testing.T) {
			stored := `{"host":"db1","told":{` + entries + `}}`
			*want.header() = Header{Host: "db1", Warnings: fault.Tracker{}}
			got := reflect.New(reflect.TypeOf(want).Elem()).Interface().(record)
			require.NoError(t, decode([]byte(stored), got))
			require.Equal(t, want, got)

			written, err := json.Marshal(withFacts(got))
			require.NoError(t, err)
			require.Equal(t, stored, string(written))
		})
	}
}

func TestAFactThatIsClearedLosesItsEntry(t *testing.T) {
	var h Target
	require.NoError(t, decode([]byte(`{"told":{"patches":"yes","forwarded damage of copies":"12"}}`), &h))
	h.TargetFacts = TargetFacts{}
	require.Empty(t, withFacts(&h).header().Warnings)
}

func TestATimeIsStoredInUTC(t *testing.T) {
	h := Shipped{Modified: noon.In(time.FixedZone("CET", 3600))}
	require.Equal(t, "2026-03-01 12:00:00.0000005 +0000 UTC", withFacts(&h).header().Warnings["directory"])
}

func TestAnEntryThatIsNotUnderstoodIsKept(t *testing.T) {
	told := fault.Tracker{"keep": "x", "mount": "x", "exclusive": "x", "shipped-from": "x", "found epoch": "3",
		"epoch stored": "2:x", "reaches of": "x", "of a later release": "x"}
	stored, err := json.Marshal(Header{Warnings: told})
	require.NoError(t, err)

	var h Target
	require.NoError(t, decode(stored, &h))
	require.Zero(t, h.TargetFacts)
	require.Equal(t, told, withFacts(&h).header().Warnings)
}

func TestATargetThatWasUnmountedMayHaveATwin(t *testing.T) {
	var h Target
	h.NoteMount(diskspace.Mount{Dir: "/mnt/a", Point: "/mnt", ID: "[3 4]"})
	require.False(t, h.MayHaveTwin)
	h.NoteMount(diskspace.Mount{Dir: "/mnt/a", Point: "/", ID: "[1 2]"})
	require.True(t, h.MayHaveTwin)
	h.NoteMount(diskspace.Mount{})
	require.Equal(t, "[1 2]", h.Disk.Mount.ID, "an unknown file system does not replace a known one")
}

func TestAHintWithFactsThatAreNoLongerWrittenIsRead(t *testing.T) {
	ctx := nodename.With(t.Context(), "db1")
	dir := backend.Dir(t.TempDir())
	stored := `{"host":"db1","exclusive":"/mnt/vault","migrated":true,"older_standby":true,` +
		`"told":{"patches":"yes","readers of patches":"an old standby"}}`
	require.NoError(t, backend.WriteFile(ctx, dir, "hints/"+targetPrefix+"1", []byte(stored)))

	h := OfTarget(ctx, dir, "/mnt/vault")
	require.True(t, h.Older)
	require.True(t, h.WantsPatches)
}

func TestWarningsAreStoredBesideFacts(t *testing.T) {
	ctx := nodename.With(t.Context(), "db1")
	dir := backend.Dir(t.TempDir())
	h := ReadTarget(ctx, dir, "/mnt/vault")
	require.True(t, h.Warnings.IsNewReason("durable", "no"))
	h.WantsPatches = true
	require.NoError(t, h.Write(ctx, dir))

	stored, err := os.ReadFile(dir.Path(pathOf(h.file)))
	require.NoError(t, err)
	require.JSONEq(t, `{"host":"db1","told":{"durable":"no","patches":"yes"}}`, string(stored))
	require.Equal(t, fault.Tracker{"durable": "no"}, h.Warnings, "Write leaves the caller's hint unchanged")
	require.Equal(t, h, ReadTarget(ctx, dir, "/mnt/vault"))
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
