package main

import (
	"bytes"
	"context"
	"errors"
	"io"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"zodbrepl/filestorage"
	"zodbrepl/incremental"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/copies/auditstate"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/sys/crashpoint"
	"zodbrepl/internal/sys/diskspace"
	"zodbrepl/internal/testing/sshtest"
	"zodbrepl/internal/testing/testkit"
	"zodbrepl/transport"
)

// diskSite is a site whose paths show different disks, and whose clock the test advances.
type diskSite struct {
	*offsite
	days    int
	uploads int
	shelf   string
	stop    func() // ends the simulation of a mount
}

func newDiskSite(t *testing.T, kind, settings string) *diskSite {
	s := &diskSite{offsite: newOffsite(t, kind), shelf: t.TempDir(), stop: func() {}}
	s.configure(settings)
	t.Setenv("ZODBREPL_MAX_COPY_VERIFY_AGE", "0d") // months pass without verify
	t.Cleanup(func() { s.stop() })
	return s
}

// after lets days pass, commits, and runs a backup.
func (s *diskSite) after(days int, backup string) string {
	s.t.Helper()
	s.pass(days)
	return s.run(0, backup)
}

// pass lets days pass, and commits.
func (s *diskSite) pass(days int) {
	s.days, s.uploads = s.days+days, s.uploads+1
	s.later(time.Duration(s.days) * 24 * time.Hour)
	s.upload(filestorage.OID(1+s.uploads), "more")
}

// swap puts the contents of a directory on the shelf as one disk, and brings in another, which may be new.
func (s *diskSite) swap(dir, out, in string) {
	require.NoError(s.t, errors.Join(os.MkdirAll(filepath.Join(s.shelf, in), 0o750),
		os.Rename(dir, filepath.Join(s.shelf, out)), os.Rename(filepath.Join(s.shelf, in), dir)))
}

// mount gives a directory a file system of its own, which differs from each earlier one.
func (s *diskSite) mount(dir string) {
	dir, err := filepath.EvalSymlinks(dir)
	require.NoError(s.t, err)
	s.stop()
	s.stop = diskspace.Simulate(func() (size, free int64) { return 1 << 41, 1 << 40 }, dir)
}

// fulls returns the stamps of the full backups in a directory.
func (s *diskSite) fulls(dir string) (stamps []string) {
	names, err := filepath.Glob(dir + "/*.fsz")
	require.NoError(s.t, err)
	for _, name := range names {
		stamps = append(stamps, strings.TrimSuffix(filepath.Base(name), ".fsz"))
	}
	return stamps
}

// deleteChain deletes a chain that is only a full backup, with its entry.
func (s *diskSite) deleteChain(dir, stamp string) {
	copy := &offsite{blobSite: s.blobSite, dir: dir}
	for _, name := range copy.stored(`/log/|` + stamp) {
		if strings.Contains(name, stamp) || strings.Contains(string(s.read(name)), stamp+".fsz") {
			require.NoError(s.t, os.Remove(name))
		}
	}
}

func (s *diskSite) requireCurrent(copy string) {
	s.t.Helper()
	s.run(0, "recover -r "+copy+" -o out/Data.fs --no-blobs")
	require.Equal(s.t, s.read(s.data), s.read("out/Data.fs"))
	require.NoError(s.t, errors.Join(os.RemoveAll("out"), os.Mkdir("out", 0o750)))
}

const fortnight = "targets: ['WRITE']\nkeep-within: 14d\nprune: true\nprune-targets: true"

func TestDisksTakeTurnsAtOnePath(t *testing.T) {
	const longer = "targets: ['WRITE']\nkeep-within: 14d\nprune: true" // nothing prunes the target
	for name, c := range map[string]struct{ kind, path, settings string }{
		"a target":                     {"directory", "", fortnight},
		"an encrypted target":          {"encrypted directory", "", fortnight},
		"a target over SFTP":           {"sftp", "", fortnight},
		"a target that is not pruned":  {"directory", "", longer},
		"the repository":               {"directory", "repo", fortnight},
		"the repository, encrypted to": {"encrypted directory", "repo", fortnight},
	} {
		t.Run(name, func(t *testing.T) {
			testkit.OneIn(t, 3)
			s := newDiskSite(t, c.kind, c.settings)
			path := c.path
			if path == "" {
				path = s.dir
			}
			needsKey := path == "repo" && s.isEncrypted() // for the retained chains that a disk has missed
			for turn, disks := 0, []string{"a", "b"}; turn < 4; turn++ {
				for night := range 4 {
					said := s.after(6, "backup --full")
					if needsKey && turn > 0 && night == 0 {
						s.shipWithKey()
					} else if turn > 1 {
						require.Empty(t, said, "turn %d", turn)
						s.run(0, "check")
					}
				}
				s.run(0, "check")
				s.swap(path, disks[turn%2], disks[1-turn%2])
			}
			s.after(1, "backup")
			if needsKey {
				s.shipWithKey()
			}
			require.Empty(t, s.run(0, "verify"))
			s.run(0, "check")
			s.requireCurrent("READ")
			s.requireCurrent("repo")
		})
	}
}

// newRotation leaves two disks that keep all their chains, and a repository that has only the newest. The disk b has
// just come back.
func newRotation(t *testing.T) *diskSite {
	s := newDiskSite(t, "directory", "targets: ['file://WRITE?keep-last=-1']\nkeep-last: 1\nprune: true")
	for turn, disks := 0, []string{"a", "b"}; turn < 3; turn++ {
		s.mount(s.dir)
		for range 3 {
			require.NotContains(t, s.after(1, "backup --full"), "vanished", "a new disk has lost nothing")
		}
		s.run(0, "check")
		s.swap(s.dir, disks[turn%2], disks[1-turn%2])
	}
	return s
}

func TestADiskHasLostOnlyWhatItOnceHad(t *testing.T) {
	s := newRotation(t)
	require.Empty(t, s.run(0, "verify"), "no shipment has seen the disk yet")
	lost := s.fulls(s.dir)[0]
	s.deleteChain(s.dir, s.fulls(s.dir)[0])
	s.after(1, "backup --full")
	require.Contains(t, s.run(1, "check"), "has lost backups of the chain "+lost)

	s.swap(s.dir, "b", "a")
	require.Empty(t, s.after(1, "backup --full"))
	s.run(0, "check")
}

func TestAnEmptiedTargetHasNotLostWhatWasPrunedSinceItsAudit(t *testing.T) {
	for name, prune := range map[string]string{
		"by hand":        "prune -r WRITE --keep-within 14d",
		"after a backup": "backup --prune-targets",
	} {
		t.Run(name, func(t *testing.T) {
			s := newDiskSite(t, "directory", "targets: ['WRITE']\nkeep-within: 14d")
			s.mount(s.dir)
			s.after(0, "backup")
			s.after(1, "backup") // no record tells that the chain ends so early
			s.after(10, "backup --full")
			s.after(10, "backup")
			s.run(0, "prune")
			s.run(0, prune)
			require.Len(t, s.fulls(s.dir), 1)

			s.swap(s.dir, "lost", "empty")
			for range 3 {
				require.NotContains(t, s.after(1, "backup"), "vanished")
			}
			s.run(0, "check")
		})
	}
}

func TestEachDiskHasItsOwnVerification(t *testing.T) {
	s := newRotation(t)
	isVerified := func() bool {
		return !auditstate.Of{Repository: "repo", Copy: s.dir}.Read(hostContext(t), auditstate.Intact).Since.IsZero()
	}
	s.after(1, "backup")
	s.run(0, "verify")
	s.swap(s.dir, "b", "a")
	s.after(1, "backup")
	require.False(t, isVerified())
	s.swap(s.dir, "a", "b")
	s.after(1, "backup")
	require.True(t, isVerified())
}

func TestAnExchangeOfDisksIsRepeatedAfterACrash(t *testing.T) {
	s := newRotation(t)
	ctx := crashpoint.With(hostContext(t), func(point string) {
		if point == "disk set aside" {
			runtime.Goexit()
		}
	})
	results, _ := transport.Ship(ctx, transport.ShipOptions{Repository: "repo", Targets: []string{s.dir}})
	require.Empty(t, results[0].Increments)
	for _, disks := range [][]string{{"b", "a"}, {"a", "b"}} {
		require.Empty(t, s.after(1, "backup --full"))
		s.run(0, "check")
		s.swap(s.dir, disks[0], disks[1])
	}
}

func TestDisksTakeTurnsWithoutACommitBetween(t *testing.T) {
	s := newRotation(t)
	s.run(0, "backup")
	s.swap(s.dir, "b", "a")
	for _, disks := range [][]string{{"a", "b"}, {"b", "a"}, {"a", "b"}} {
		for range 2 {
			require.Empty(t, s.after(1, "backup --full"))
			s.run(0, "check")
		}
		s.swap(s.dir, disks[0], disks[1])
	}
}

// requireRefused runs a command that must fail for the missing mount of the target, and write nothing there.
func (s *diskSite) requireRefused(code int, command string) {
	s.t.Helper()
	before := s.storedBelow()
	require.Contains(s.t, s.run(code, command), "is not mounted", command)
	require.Equal(s.t, before, s.storedBelow(), command)
}

// storedBelow returns the names in the directory of the target, with those of directories.
func (s *diskSite) storedBelow() (names []string) {
	require.NoError(s.t, filepath.WalkDir(s.dir, func(name string, _ os.DirEntry, err error) error {
		names = append(names, name)
		return err
	}))
	return names
}

func TestATargetThatIsNotMountedGetsNothing(t *testing.T) {
	for name, c := range map[string]struct {
		kind         string
		hasOldBackup bool
	}{
		"an empty mount point":          {"directory", false},
		"that of an encrypted target":   {"encrypted directory", false},
		"a copy from before the volume": {"directory", true},
	} {
		t.Run(name, func(t *testing.T) {
			s := newDiskSite(t, c.kind, "targets: ['WRITE', second]\nkeep-last: 99\nprune-targets: true")
			require.NoError(t, os.Mkdir("second", 0o750))
			if c.hasOldBackup {
				s.after(0, "backup")
				require.NoError(t, os.CopyFS(filepath.Join(s.shelf, "below"), os.DirFS(s.dir)))
			}
			s.mount(s.dir)
			s.after(0, "backup")

			s.stop()
			s.swap(s.dir, "disk", "below")
			s.upload(90, "more")
			s.later(48 * time.Hour) // the audit is due
			for _, command := range []string{"backup", "backup --full", "ship --all", "ship --anew", "verify"} {
				s.requireRefused(1, command)
			}
			s.requireRefused(2, "check")
			s.run(0, "recover -r second -o out/Data.fs --no-blobs")
			require.Equal(t, s.read(s.data), s.read("out/Data.fs"))
			require.NoError(t, errors.Join(os.RemoveAll("out"), os.Mkdir("out", 0o750)))

			s.swap(s.dir, "below", "disk")
			s.mount(s.dir)
			require.Empty(t, s.after(2, "backup")+s.run(0, "verify"))
			s.run(0, "check")
			s.requireCurrent("READ")
		})
	}
}

func TestALiveBackupWaitsForTheMountOfATarget(t *testing.T) {
	s := newDiskSite(t, "directory", "targets: ['WRITE']")
	s.mount(s.dir)
	s.run(0, "backup")
	s.stop()
	s.swap(s.dir, "disk", "below")
	hasAll := func(copy string) func() bool {
		return func() bool {
			var out bytes.Buffer
			line := []string{"zodbrepl", "recover", "-r", copy, "--stdout", "--no-blobs"}
			runUntil(t.Context(), line, &out, io.Discard)
			return bytes.Equal(out.Bytes(), s.read(s.data))
		}
	}

	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	var log output
	ended := make(chan int)
	go func() { ended <- runUntil(ctx, []string{"zodbrepl", "backup", "--live"}, io.Discard, &log) }()
	s.upload(2, "more")
	until(t, "the commit in the repository", hasAll("repo"))
	until(t, "the refusal", func() bool { return strings.Contains(log.String(), "is not mounted") })
	stop()
	<-ended
	require.Len(t, s.storedBelow(), 1)
}

func TestABackupGoesOnAndFailsUntilItsRepositoryIsMounted(t *testing.T) {
	for _, kind := range []string{"directory", "encrypted directory"} {
		t.Run(kind, func(t *testing.T) {
			testkit.OneIn(t, 2)
			s := newDiskSite(t, kind, "targets: ['WRITE']\nkeep-last: 99")
			s.mount("repo")
			s.after(0, "backup")
			s.after(1, "backup --full")
			for outage := range 2 { // the second one finds the files of the first below the mount point
				s.stop()
				s.swap("repo", "disk", "below")
				for range 3 {
					s.pass(1)
					require.Contains(t, s.run(1, "backup"), "is not mounted", outage)
					require.Contains(t, s.run(1, "check"), "is not mounted", outage)
				}
				require.Len(t, s.fulls("repo"), outage+1, "older chains would fill the root disk")
				s.requireCurrent("READ")

				s.swap("repo", "below", "disk")
				s.mount("repo")
				if printed := s.after(0, "backup"); s.isEncrypted() {
					s.shipWithKey() // only the target has the backups of the outage
				} else {
					require.Empty(t, printed)
				}
				s.run(0, "check")
				require.Empty(t, s.after(1, "backup --full")+s.run(0, "verify"))
				s.run(0, "check")
				s.requireCurrent("READ")
			}
		})
	}
}

func TestADirectoryThatAnSFTPServerHasNotMountedGetsNothing(t *testing.T) {
	s := newDiskSite(t, "directory", "")
	server, home := sshtest.Start(t, sshtest.Options{Dir: s.dir, Chroot: true}), sshtest.NewHome(t)
	home.Trust(server)
	home.AddKey("id_ed25519", server.Key)
	s.dir = filepath.Join(s.dir, "disk")
	require.NoError(t, os.Mkdir(s.dir, 0o750))
	s.configure("targets: ['" + server.URL("/disk") + "']")
	mounted := func(r sshtest.Request) sshtest.Verdict {
		if r.Op == "statvfs" && r.Path == s.dir {
			return sshtest.Full(0)(r) // that is another file system
		}
		return sshtest.Pass
	}

	server.SetRule(mounted)
	s.after(0, "backup")
	server.SetRule(nil)
	s.swap(s.dir, "disk", "below")
	s.upload(90, "more")
	s.requireRefused(1, "backup")
	s.requireRefused(2, "check")
	server.SetRule(mounted)
	s.swap(s.dir, "below", "disk")
	s.after(0, "backup")
	s.run(0, "check")
}

func TestAnEmptyTargetOnAnUnknownFileSystemMayBeUnmounted(t *testing.T) {
	for name, isMountedAgain := range map[string]bool{"it is mounted again": true, "a month passes": false} {
		t.Run(name, func(t *testing.T) {
			s := newDiskSite(t, "directory", "")
			options := sshtest.Options{Dir: s.dir, Chroot: true, Without: []string{"statvfs@openssh.com"}}
			server, home := sshtest.Start(t, options), sshtest.NewHome(t)
			home.Trust(server)
			home.AddKey("id_ed25519", server.Key)
			s.dir = filepath.Join(s.dir, "disk")
			require.NoError(t, os.Mkdir(s.dir, 0o750))
			s.configure("targets: ['" + server.URL("/disk") + "']")

			s.after(0, "backup")
			s.swap(s.dir, "disk", "below")
			for _, days := range []int{1, 1, 27} {
				s.after(days, "backup")
				require.Contains(t, s.run(1, "check"), "when the former disk is back")
			}
			if isMountedAgain {
				require.Contains(t, s.run(1, "check"), "move the files out of the mount point")
				s.swap(s.dir, "moved", "disk")
				s.after(0, "backup")
				s.run(0, "check")

				s.swap(s.dir, "disk", "below")
				s.after(1, "backup")
				require.Contains(t, s.run(1, "check"), "when the former disk is back", "a second outage")
				s.swap(s.dir, "below", "disk")
				s.after(0, "backup")
			} else {
				s.after(3, "backup")
			}
			s.run(0, "check")
		})
	}
}

func TestALiveBackupContinuesWhenItsRepositoryIsBack(t *testing.T) {
	s := newDiskSite(t, "directory", "targets: ['WRITE']")
	s.run(0, "backup")
	for _, disks := range [][]string{{"disk", "below"}, {"below", "disk"}, nil} {
		live := s.start("backup --live")
		for range 2 {
			s.uploads++
			s.upload(filestorage.OID(1+s.uploads), "more")
			until(t, "the commit in the target", func() bool {
				var out bytes.Buffer
				line := []string{"zodbrepl", "recover", "-r", s.dir, "--stdout", "--no-blobs"}
				runUntil(t.Context(), line, &out, io.Discard)
				return bytes.Equal(out.Bytes(), s.read(s.data))
			})
		}
		_ = live.stop(t, syscall.SIGKILL) // it leaves its journals
		if disks != nil {
			s.swap("repo", disks[0], disks[1])
		}
	}
	s.run(0, "backup")
	require.Empty(t, s.run(0, "verify"))
	s.run(0, "check")
}

func TestAMountThatComesAndGoesOnAnIdleSiteIsNoticed(t *testing.T) {
	s := newDiskSite(t, "directory", "targets: ['WRITE']")
	s.mount(s.dir)
	s.after(0, "backup")
	for range 2 {
		s.stop()
		s.swap(s.dir, "disk", "below")
		s.requireRefused(1, "backup")
		s.requireRefused(2, "check")
		s.swap(s.dir, "below", "disk")
		s.mount(s.dir)
		s.run(0, "backup")
		s.run(0, "check")
	}
}

func TestACopyMayMoveToTheDiskBelowItsMountPoint(t *testing.T) {
	for _, hasItsFiles := range []bool{true, false} {
		s := newDiskSite(t, "directory", "targets: ['WRITE']")
		s.mount(s.dir)
		s.after(0, "backup")
		s.after(1, "backup --full")
		s.stop()
		if !hasItsFiles {
			s.loseTarget()
			s.run(0, stepIn(t, s.run(1, "backup"), "retire"))
			s.run(0, "ship --all")
		}
		s.after(0, "backup")
		require.Len(t, s.fulls(s.dir), 2)
		s.after(1, "backup --full")
		s.run(0, "check")
	}
}

// newReturnedRepository leaves a repository that has missed a full backup and two deltas, which its targets have.
func newReturnedRepository(t *testing.T, settings string) *diskSite {
	s := newDiskSite(t, "directory", settings)
	require.NoError(t, os.Mkdir("second", 0o750))
	s.after(0, "backup")
	s.after(1, "backup")
	s.swap("repo", "disk", "below")
	for range 3 {
		s.after(1, "backup")
	}
	s.swap("repo", "below", "disk")
	return s
}

func TestAReturnedRepositoryContinuesWhereverItWasKilled(t *testing.T) {
	for nth, isKilled := 1, true; isKilled; nth++ {
		s := newReturnedRepository(t, "targets: ['WRITE']")
		points := 0
		ctx := crashpoint.With(hostContext(t), func(at string) {
			if at == "hole marked" || at == "entry continued" {
				if points++; points == nth {
					panic(at)
				}
			}
		})
		isKilled = hasPanicked(ctx, func(ctx context.Context) {
			o := transport.ContinueOptions{Repository: "repo", Data: s.data, Targets: []string{s.dir}}
			_, err := transport.Prepare(ctx, o, incremental.BackupOptions{})
			require.NoError(t, err)
		})
		require.True(t, isKilled || nth > 3)
		require.Empty(t, s.after(1, "backup"))
		require.Empty(t, s.run(0, "verify"), nth)
		s.run(0, "check")
		s.requireCurrent("READ")
	}
}

func hasPanicked(ctx context.Context, do func(context.Context)) (has bool) {
	defer func() { has = recover() != nil }()
	do(ctx)
	return false
}

func TestAReturnedRepositoryWaitsOnlyForATargetThatMayKnowMore(t *testing.T) {
	s := newReturnedRepository(t, "targets: ['WRITE', second]")
	require.NoError(t, errors.Join(os.Rename(s.dir, "first"), os.Rename("second", "other")))
	require.Contains(t, s.run(1, "backup"), "has been away")
	require.NoError(t, os.Rename("first", s.dir))
	s.upload(99, "more")
	s.run(1, "backup") // for the second target
	s.requireCurrent("READ")

	require.NoError(t, os.Rename("other", "second"))
	s.after(1, "backup")
	s.requireCurrent("second")
	s.run(0, "check")
}

func TestAReturnedRepositoryAsksTheTargetsOfOtherJobs(t *testing.T) {
	s := newReturnedRepository(t, "targets: ['WRITE']")
	t.Setenv("ZODBREPL_CONFIG", "")
	s.after(1, "backup A -r repo")
	s.run(0, "ship -r repo --target WRITE")
	s.requireCurrent("READ")
}

func TestTheRepositoryOfAPromotedHostReturnsAndItsStandbyFollows(t *testing.T) {
	s := newDiskSite(t, "directory", "")
	t.Setenv("ZODBREPL_CONFIG", "")
	s.backup()
	s.run(0, "watch --once B --from READ")
	s.run(0, "promote -f b/Data.fs")
	s.run(0, "rejoin A --from READ")
	s.data, s.blobs = "b/Data.fs", "b/blobs"
	const backup = "backup B -r b/repo --target WRITE"
	s.after(1, backup)
	s.swap("b/repo", "disk", "below")
	s.after(1, backup)
	s.after(1, backup)
	s.swap("b/repo", "below", "disk")
	s.after(1, backup)
	s.after(1, backup)
	s.run(0, "watch --once A --from READ")
	require.Equal(t, s.read("b/Data.fs"), s.read("a/Data.fs"))
	s.run(0, "verify -r b/repo")
	s.run(0, "check B -r b/repo --target WRITE")
}

func TestAnEmptiedCopyIsRefilledAndItsWarningEnds(t *testing.T) {
	for _, path := range []string{"", "repo"} {
		s := newDiskSite(t, "directory", "targets: ['WRITE']\nkeep-within: 20d")
		if path == "" {
			path = s.dir
		}
		for _, days := range []int{0, 10, 10, 10} {
			s.after(days, "backup --full")
		}
		s.after(0, "backup")
		s.after(0, "backup")
		for range 2 { // a second time is no repeated damage
			want := s.fulls(s.dir)
			want = want[len(want)-2:]
			require.NoError(t, errors.Join(os.RemoveAll(path), os.Mkdir(path, 0o750)))
			s.after(1, "backup")
			s.run(1, "check")
			require.Subset(t, s.fulls(path), want)
			require.NotContains(t, s.fulls(path), min(s.fulls("repo")[0], s.fulls(s.dir)[0]), "it has expired")

			require.Empty(t, s.after(1, "backup"))
			s.run(0, "check")
			require.Empty(t, s.run(0, "verify"))
		}
	}
}

func TestTheWarningOfALostChainEnds(t *testing.T) {
	for name, c := range map[string]struct {
		settings string
		days     int
	}{"by the policy": {"keep-within: 5d", 5}, "without a policy": {"", 30}} {
		t.Run(name, func(t *testing.T) {
			s := newDiskSite(t, "directory", c.settings)
			s.after(0, "backup")
			s.after(1, "backup --full")
			s.deleteChain("repo", s.fulls("repo")[0])
			require.Contains(t, s.after(1, "backup"), "backups have vanished")
			s.after(1, "backup")
			require.Contains(t, s.run(1, "check"), "has lost backups of the chain")
			s.after(2, "backup")
			s.after(c.days-2, "backup")
			s.run(0, "check")
		})
	}
}

func TestOnlyAChainThatThePolicyRetainsHasVanished(t *testing.T) {
	for _, path := range []string{"", "repo"} {
		s := newDiskSite(t, "directory", "targets: ['WRITE']\nkeep-last: 2")
		if path == "" {
			path = s.dir
		}
		s.after(0, "backup --name kept")
		for range 4 {
			s.after(1, "backup --full")
		}
		all := s.fulls(path)
		for _, i := range []int{0, 1, 3} {
			s.deleteChain(path, all[i])
		}
		s.later(time.Duration(s.days+1) * 24 * time.Hour)
		s.run(0, "backup")
		require.Equal(t, []string{all[0], all[2], all[3], all[4]}, s.fulls(path))
		require.Empty(t, s.run(0, "verify"))
		s.run(0, "check")
	}
}

// keep-within counts the longest pause as the second longest. The time that a missing chain has covered is neither.
func TestTheTimeOfAVanishedChainIsNoPause(t *testing.T) {
	s := newDiskSite(t, "directory", fortnight)
	s.after(0, "backup")
	for range 4 {
		s.after(4, "backup")
	}
	chain := s.stored(`/log/00001-0*[1-5]$|fsz$|\.(blobs|dat)$`)
	s.after(1, "backup --full")
	s.after(25, "backup --full")
	s.run(0, "prune")
	all := s.fulls(s.dir)
	require.Len(t, all, 3)

	for _, name := range chain {
		require.NoError(t, os.Remove(name))
	}
	s.after(1, "backup")
	require.Equal(t, all, s.fulls(s.dir))
}

func TestATargetThatIsReplacedLeavesNoAlarm(t *testing.T) {
	s := newDiskSite(t, "directory", fortnight)
	s.after(0, "backup")
	s.loseTarget()
	s.after(1, "backup --full")
	s.run(1, "check")

	require.NoError(t, errors.Join(os.Rename(s.dir, "dead"), os.Mkdir("new", 0o750), os.Mkdir(s.dir, 0o750)))
	s.configure(strings.Replace(fortnight, "WRITE", "new", 1))
	for range 4 {
		require.Empty(t, s.after(6, "backup --full"))
		s.run(0, "check")
	}
	require.Len(t, s.fulls("repo"), 3)
}

func TestAStandbyThatLosesItsStateSupersedesItsStatus(t *testing.T) {
	s := newDiskSite(t, "directory", "")
	t.Setenv("ZODBREPL_CONFIG", "")
	s.backup()
	s.run(0, "watch --once B --from READ")
	s.run(0, "watch --once --from READ --node-name other --data out/Data.fs --blobs out/blobs")
	s.run(0, "watch --once B --from READ")
	before := s.stored(`/standby/[^.]*$`)
	require.Len(t, before, 2)
	former, _, err := repository.ReadStandbyStatuses(t.Context(), backend.Dir(s.dir))
	require.NoError(t, err)

	require.NoError(t, os.Remove("b/Data.fs.zodbrepl"))
	s.run(0, "watch --once B --from READ")
	after := s.stored(`/standby/[^.]*$`)
	require.Len(t, after, 2)
	require.NotEqual(t, before, after)

	current, _, err := repository.ReadStandbyStatuses(t.Context(), backend.Dir(s.dir))
	require.NoError(t, err)
	for _, status := range append(former, current...) { // as release 1.0 has left them, two days ago
		status.Updated = status.Updated.AddDate(0, 0, -2)
		require.NoError(t, repository.WriteStandbyStatus(t.Context(), backend.Dir(s.dir), status))
	}
	s.run(0, "watch --once B --from READ")
	require.Equal(t, after, s.stored(`/standby/[^.]*$`))
}
