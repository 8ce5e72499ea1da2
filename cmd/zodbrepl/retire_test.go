package main

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"zodbrepl/cmd/zodbrepl/internal/app"
	"zodbrepl/cmd/zodbrepl/internal/site"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/copies/retire"
	"zodbrepl/incremental/finding"
	"zodbrepl/incremental/hints"
	"zodbrepl/internal/testing/s3test"
	"zodbrepl/internal/testing/testkit"
)

// newReplacedTarget returns a site whose target has four chains. The repository has the last two, and new/ the last.
func newReplacedTarget(t *testing.T, kind string) *nightly {
	s := &nightly{offsite: newOffsite(t, kind)}
	s.targets("'WRITE'")
	s.nights(3, 1, "backup --full")
	require.NoError(t, os.Mkdir("new", 0o750))
	s.targets("'WRITE', new")
	s.nights(1, 1, "backup --full")
	s.run(0, "prune --keep-last 2")
	return s
}

func (s *nightly) targets(list string) { s.configure("max-age: 1000d\ntargets: [" + list + "]") }

func (s *nightly) retirement(name string) (r retire.Result) {
	s.t.Helper()
	require.NoError(s.t, json.Unmarshal([]byte(s.run(0, "retire --dry-run --json "+name)), &r))
	return r
}

func (s *nightly) killRetire(name, point string) {
	diesAt(s.t, point, func(ctx context.Context) {
		r, err := app.NewRequest(ctx, []string{"zodbrepl", "retire", name, "--discard"}, io.Discard, io.Discard)
		require.NoError(s.t, err)
		require.NoError(s.t, retireAll(r.Context(ctx), r))
	})
}

func TestRetireShowsWhatOnlyATargetHas(t *testing.T) {
	s := newReplacedTarget(t, "directory")
	before := filesBelow(t, "repo")
	require.NoError(t, os.Symlink(s.dir, "link"))
	for _, name := range []string{"TARGET", "TARGET/", "file://TARGET?keep-last=1", "./link"} {
		require.Len(t, s.retirement(name).Sole, 2, name)
	}
	require.NoError(t, checkJSON("retire", []byte(s.run(0, "retire TARGET --dry-run --json"))))
	require.Contains(t, s.run(3, "retire TARGET"), "zodbrepl ship --all --storage")
	require.Contains(t, s.run(2, "retire other"), s.dir)
	require.Contains(t, s.run(2, "retire repo"), "is the repository")

	s.targets("'WRITE', 'file://" + site.Absolute("new") + "?keep-last=2'")
	require.Contains(t, s.run(3, "retire TARGET"), "no remaining target retains them")
	s.targets("'WRITE', 'file://" + site.Absolute("new") + "?keep-last=3'")
	require.Contains(t, s.run(3, "retire TARGET"), "that leaves out 1 chain")
	require.Equal(t, before, filesBelow(t, "repo"))

	s.targets("'WRITE'")
	require.Contains(t, s.run(0, "retire new"), "cron line")
	require.Contains(t, s.run(2, "retire new"), "was retired is no longer known")
	refusal := s.run(3, "retire TARGET")
	require.Contains(t, refusal, "no other target remains")
	require.Contains(t, s.run(0, stepIn(t, refusal, "retire")), "site.yaml")
	require.Len(t, s.chains(s.dir), 4)
	s.run(0, "verify -r TARGET")
}

func TestRetireCountsOnlySoundCopiesInService(t *testing.T) {
	s := newReplacedTarget(t, "directory")
	require.NoError(t, os.Symlink(s.dir, "link"))
	s.run(0, "ship --target link")
	require.Len(t, s.retirement("TARGET").Sole, 2, "it is no copy of itself")

	s.nights(2, 1, "backup")
	s.nights(1, 1, "backup --full")
	s.run(0, "prune --keep-last 1")
	require.Empty(t, s.retirement("new").Sole)

	deltas := s.stored("deltafsz$")
	require.NoError(t, os.Rename(deltas[1], "delta"))
	sole := s.retirement("new").Sole
	require.Len(t, sole, 1, "the other copy has lost a delta")
	require.Equal(t, sole[0].First, sole[0].Last)
	require.NoError(t, os.Rename("delta", deltas[1]))

	record := finding.Open(t.Context(), "", backend.Dir(s.dir))
	damage := finding.New(finding.DamagedRepository, finding.Broad, s.dir, io.EOF)
	require.NoError(t, record.Add(hostContext(t), damage))
	require.Contains(t, s.run(3, "retire new"), "needs a repair")
	require.NoError(t, record.Clear(t.Context(), finding.DamagedRepository, finding.Broad))

	s.run(0, "retire TARGET --discard")
	require.Contains(t, s.run(3, "retire new"), "it was retired")
}

func TestRetireKnowsAMissingTargetFromItsRecords(t *testing.T) {
	s := newReplacedTarget(t, "directory")
	require.NoError(t, os.RemoveAll("new"))
	require.False(t, s.retirement("new").NeedsDiscard)

	require.NoError(t, os.Rename(s.dir, "away"))
	require.Len(t, s.retirement("TARGET").Sole, 2, "it is gone")
	require.NoError(t, os.Mkdir(s.dir, 0o750))
	require.Len(t, s.retirement("TARGET").Sole, 2, "its mount point is left")
	s.targets("'WRITE'")
	s.nights(1, 1, "backup")
	require.Len(t, s.retirement("TARGET").Sole, 2, "another disk has taken its turn")

	s.targets("new")
	require.NoError(t, os.RemoveAll("repo/hints"))
	require.True(t, s.retirement("new").IsUnknown)
	s.run(3, "retire new")
	s.run(0, "retire new --discard")
}

func TestRetireWorksWhileATargetHangs(t *testing.T) {
	testkit.Long(t, "it waits for timeouts")
	s := newReplacedTarget(t, "bucket")
	patience := app.ShortPatience
	app.ShortPatience = time.Second
	hang := make(chan struct{})
	s.bucket.Intercept(func(*s3test.Request) (none s3test.Fault) { <-hang; return none })
	defer func() { app.ShortPatience = patience; close(hang) }()

	require.Contains(t, s.run(3, "retire TARGET"), "this host's records")
	require.Contains(t, s.run(1, "retire b"), "is known only there")
	s.run(0, "retire TARGET --discard")
}

func TestRetireEndsTheHoldsOfATargetWhichMayReturnAsANewOne(t *testing.T) {
	s := newNightly(t, "directory", "targets: ['file://TARGET?keep-last=9']")
	s.nights(1, 1, "backup")
	s.run(0, "watch B --from READ --once --node-name b")
	require.Contains(t, s.retirement("TARGET").Remedy, "the standby b:")
	require.NoError(t, os.RemoveAll(s.dir))
	s.nights(3, 1, "backup --full A -r repo --config /dev/null")
	s.run(0, "prune")
	require.NotEmpty(t, s.holds())

	lock, err := backend.LockFile(t.Context(), "repo/"+hints.ShipLock(s.dir), "a shipment")
	require.NoError(t, err)
	s.run(75, "retire TARGET --discard")
	require.NoError(t, lock.Close())

	s.configure("keep-last: 2")
	for _, point := range []string{"reports removed", "holds ended", "audits removed"} {
		s.killRetire(s.dir, point)
	}
	s.run(0, "retire TARGET --discard")
	require.Empty(t, s.holds())
	s.run(0, "prune")
	require.Len(t, s.chains("repo"), 2)

	require.NoError(t, os.Mkdir(s.dir, 0o750))
	s.targets("'WRITE'")
	s.nights(1, 1, "backup")
	s.run(0, "check")
}

func TestRetireEndsTheHoldsAndAlarmsOfAStandby(t *testing.T) {
	kinds := []string{"directory", "encrypted bucket", "bucket", "encrypted directory", "sftp"}
	for _, kind := range kinds[:testkit.Size(2, len(kinds))] {
		t.Run(kind, func(t *testing.T) {
			s := newNightly(t, kind, "targets: ['WRITE']")
			s.nights(1, 1, "backup")
			s.run(0, "watch B --from repo --once --node-name b")
			damage := finding.New(finding.DamagedObjects, finding.Broad, "b/Data.fs", errors.New("it is damaged"))
			require.NoError(t, finding.Open(hostContext(t), "b/Data.fs", nil).Add(hostContext(t), damage))
			s.run(0, "watch B --from READ --once --node-name b")
			require.NoError(t, os.Rename("b", "off"))
			require.NoError(t, os.CopyFS("earlier", os.DirFS("repo/standby")))
			s.run(0, "ship")
			s.nights(3, 1, "backup --full")
			require.GreaterOrEqual(t, len(s.holds()), 4, "of lag and of damage, in both copies")
			step := stepIn(t, s.run(2, "check --max-lag 1h"), "retire")
			require.Contains(t, s.run(2, "retire c"), "standbys: b (")
			if s.bucket != nil {
				s.bucket.Intercept(s3test.DenyDelete)
			}

			// A shipment has removed this status, which one without the right to delete would have left.
			require.NoError(t, os.CopyFS("repo/standby", os.DirFS("earlier")))
			for _, point := range []string{"reports removed", "holds ended", "status removed"} {
				s.killRetire("B", point)
			}
			s.run(0, step)
			require.Empty(t, s.holds())
			s.run(0, "check --max-lag 1h")
			require.Contains(t, s.run(2, "retire b"), "standbys: none")
			s.nights(1, 1, "backup --full")
			require.Len(t, s.chains("repo"), 2)

			require.NoError(t, os.Rename("off", "b"))
			s.run(0, "watch B --from READ --once --node-name b")
			require.True(t, s.retirement("b").IsStandby, "it is back")
		})
	}
}

func TestRetireRefusesTheMasterAndAStandbyThatMayHaveMore(t *testing.T) {
	s := newNightly(t, "directory", "")
	s.nights(1, 1, "backup")
	s.run(0, "watch B --from repo --once --node-name b")
	s.nights(1, 1, "backup")
	s.run(0, "watch --data out/Data.fs --no-blobs --from repo --once --node-name b")
	require.Contains(t, s.run(2, "retire b"), "several copies")

	ahead := "b:" + site.Absolute("out/Data.fs")
	require.False(t, s.retirement(ahead).NeedsDiscard)
	s.run(0, "promote B --no-drain --node-name b")
	require.Contains(t, s.run(3, "retire "+ahead), "is not in the history")
	s.run(0, "retire --discard "+ahead)
	require.Contains(t, s.run(3, "retire b --discard"), "is the master")

	statuses := filesBelow(t, "repo/standby")
	require.NoError(t, os.Truncate(statuses[0], 5))
	s.run(0, stepIn(t, s.run(3, "retire "+filepath.Base(statuses[0])), "retire"))
	require.NoFileExists(t, statuses[0])
}

func TestRetireWorksOnEachDatabaseThatHasTheCopy(t *testing.T) {
	inEmptyDirectory(t, "r1", "r2", "disk", "disk/one", "disk/two")
	require.NoError(t, os.WriteFile("site.yaml", []byte("storages:\n"+
		"  one: {data: 1.fs, repository: r1, targets: disk/one}\n"+
		"  two: {data: 2.fs, repository: r2, targets: disk/two}\n"), 0o600))
	t.Setenv("ZODBREPL_CONFIG", site.Absolute("site.yaml"))
	require.NoError(t, errors.Join(grow("1.fs", true, 1, 100, "", false), grow("2.fs", true, 1, 100, "", false)))
	said(t, 0, "backup")

	require.Regexp(t, "disk/one, .*disk/two", said(t, 2, "retire tape"))
	require.Contains(t, said(t, 0, "retire disk/two --dry-run --json"), `"one": null`)
	require.Regexp(t, `(?s)retired \S*disk/one.*retired \S*disk/two`, said(t, 0, "retire disk/"))
	said(t, 0, "retire disk")
}

func TestRetireAcceptsTheLossesThatANextStepNames(t *testing.T) {
	t.Run("a target replaces the repository", func(t *testing.T) {
		s := newOffsite(t, "directory")
		s.backup()
		s.run(0, stepIn(t, s.run(3, "backup A -r TARGET"), "retire"))
		s.run(0, "backup A -r TARGET")
	})
	t.Run("the log is lost", func(t *testing.T) {
		s := newOffsite(t, "directory")
		s.run(0, "backup A -r repo")
		require.NoError(t, os.RemoveAll("repo/log"))
		step, _, _ := strings.Cut(stepIn(t, s.run(6, "backup A -r repo"), "retire"), ",")
		s.run(0, step)
		s.run(0, "backup A -r repo")
		s.run(2, step)
	})
	t.Run("a target stays damaged", func(t *testing.T) {
		s := newNightly(t, "encrypted directory", "targets: ['WRITE']")
		s.run(0, "backup")
		s.damage("fsz$", flipLast)
		s.run(4, "verify -r READ")
		s.run(0, strings.ReplaceAll(stepIn(t, s.run(2, "check"), "retire"), "'", ""))
		s.run(0, "check")
	})
	for name, code := range map[string]int{"repo": 1, "TARGET": 2} {
		t.Run("the disk of "+name+" is not mounted again", func(t *testing.T) {
			s := newDiskSite(t, "directory", "targets: ['WRITE']")
			path := site.Absolute(s.expand(name))
			s.mount(path)
			s.after(0, "backup")
			s.swap(path, "disk", "below")
			s.stop()
			s.run(1, "backup")
			s.run(0, stepIn(t, s.run(code, "check"), "retire"))
			s.after(1, "backup")
			s.run(0, "check")
		})
	}
}

func TestTheStepsOfRetireSaveTheChainsOfAFormerTarget(t *testing.T) {
	s := newReplacedTarget(t, "directory")
	s.targets("out")
	refusal := s.run(3, "retire TARGET")
	s.run(0, stepIn(t, refusal, "ship --all"))
	s.run(0, stepIn(t, refusal, "ship --target"))
	s.run(0, "retire TARGET")
	require.Len(t, s.chains("out"), 4)
}

func TestRetireRemembersWhereTheChainsOfARetiredTargetWent(t *testing.T) {
	s := newReplacedTarget(t, "directory")
	s.targets("new")
	s.run(0, stepIn(t, s.run(3, "retire TARGET"), "ship --all -r"))
	s.run(0, "retire TARGET")

	require.NoError(t, os.Rename("new", "away"))
	require.Len(t, s.retirement("new").Sole, 2, "no audit has seen them there")
	require.NoError(t, os.Rename("away", "new"))
	s.nights(1, 1, "backup")
	s.run(0, "check")
}

func TestRetireWorksOnAFullDisk(t *testing.T) {
	testkit.NeedRoot(t, "it mounts a file system")
	s := newReplacedTarget(t, "directory")
	s.upload(2, "later")
	s.run(0, "backup") // no audit has seen this delta
	s.targets("new")

	const fill = "cp -a repo copy && mount -t tmpfs -o size=4m tmpfs repo && cp -a copy/. repo && " +
		"! cat /dev/zero >repo/fill"
	cmd := exec.Command("unshare", "-m", "sh", "-c", fill+` && zodbrepl retire "$0" --discard`, s.dir)
	out, err := cmd.CombinedOutput()
	require.NoError(t, err, string(out))
	require.Contains(t, string(out), "retired "+s.dir)
}

func TestRetireSuggestsOnlyAShipmentThatSavesTheChains(t *testing.T) {
	for _, kind := range testkit.Size([]string{"directory"}, []string{"directory", "encrypted bucket", "sftp"}) {
		t.Run(kind, func(t *testing.T) {
			s := newReplacedTarget(t, kind)
			s.configure("keep-last: 1\ntargets: ['WRITE', new]") // without prune-targets, a target retains all
			step := stepIn(t, s.run(3, "retire TARGET"), "ship")
			s.run(0, strings.Replace(step, "RECOVERY.KEY", "keys/recovery.key", 1))
			require.False(t, s.retirement("TARGET").NeedsDiscard)
			s.run(0, "verify -r new")

			s.run(0, "prune -r new --keep-last 1")
			require.Contains(t, s.run(3, "retire TARGET"), "no remaining target retains them")
		})
	}
}

func TestRetiringTheLastTargetEndsTheAlarmOfStoppedShipments(t *testing.T) {
	s := newReplacedTarget(t, "directory")
	metrics := func() string {
		s.run(0, "check --textfile out/site.prom")
		return string(s.read("out/site.prom"))
	}
	const lastShipment = `zodbrepl_success_timestamp_seconds\{.*"ship"`
	s.targets("")
	s.run(0, "retire new")
	require.Regexp(t, lastShipment, metrics())
	s.run(0, "retire TARGET --discard")
	require.NotRegexp(t, lastShipment, metrics())
}

func TestATargetThatIsConfiguredAgainToSaveItsChainsIsNotPruned(t *testing.T) {
	s := newReplacedTarget(t, "encrypted directory")
	heir := "'file://" + site.Absolute("new") + "?keep-last=-1'"
	s.targets(heir)
	advised := regexp.MustCompile(`add '(\S+)' to the targets`).FindStringSubmatch(s.run(3, "retire TARGET"))
	s.configure("keep-last: 1\nprune-targets: true\ntargets: [" + heir + ", '" + advised[1] + "']")
	s.nights(1, 1, "backup")
	require.Len(t, s.chains(s.dir), 4)
}

func TestRetireNamesACopyOutsideTheConfigurationOnWhichItRelies(t *testing.T) {
	s := newReplacedTarget(t, "directory")
	s.run(0, "ship --all")
	s.targets("'WRITE'")
	require.Contains(t, s.run(0, "retire TARGET"), "new counts as a copy, although it is not in the configuration")
}
