package main

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"zodbrepl/cmd/zodbrepl/internal/site"
	"zodbrepl/filestorage"
	"zodbrepl/fixtures"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/catalog"
	"zodbrepl/incremental/copies/backfill"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/sys/crashpoint"
	"zodbrepl/internal/testing/s3test"
	"zodbrepl/internal/testing/testkit"
	"zodbrepl/transport"
)

// moving is a site whose history moves between the directory OLD and the target WRITE.
type moving struct {
	*offsite
	node    string
	uploads int
}

func newMoving(s *offsite) *moving {
	require.NoError(s.t, os.Mkdir("old", 0o750))
	s.words["OLD"] = site.Absolute("old")
	m := &moving{offsite: s, node: "a"}
	m.use("OLD")
	return m
}

func (s *moving) use(targets ...string) {
	s.configure(fmt.Sprintf("key: none\nnode-name: %s\ntargets: ['%s']", s.node, strings.Join(targets, "', '")))
}

// grow makes a full backup for each F and a delta for each d. Each has a blob that the next full backup does not.
func (s *moving) grow(kinds string) {
	for _, kind := range kinds {
		s.uploads++
		s.upload(2, fmt.Sprint("upload ", s.uploads))
		if kind == 'd' {
			s.run(0, "backup")
			continue
		}
		g, err := fixtures.Open(s.data, fixtures.Options{NoSync: true})
		require.NoError(s.t, err)
		require.NoError(s.t, g.Pack(g.LastTID()))
		require.NoError(s.t, g.Close())
		require.NoError(s.t, os.RemoveAll(s.data+".old")) // it would add a delta
		s.run(0, "backup --full")
	}
}

func (s *moving) failOver() {
	require.NoError(s.t, os.Rename("repo", s.node+"/repo"))
	require.NoError(s.t, os.Mkdir("repo", 0o750))
	s.node += "x"
	s.data = s.node + "/Data.fs"
	s.blobs = s.node + "/blobs"
	require.NoError(s.t, os.MkdirAll(s.blobs, 0o750))
	own := fmt.Sprintf("--data %s --blobs %s --from OLD --node-name %s", s.data, s.blobs, s.node)
	s.run(0, "watch --once "+own)
	s.run(0, "promote "+own)
	s.use("OLD")
}

// shape returns the recoverable increments of a copy in the letters of grow.
func (s *moving) shape(where string) (kinds string) {
	for _, c := range (&packing{offsite: s.offsite}).chains(where) {
		kinds += "F" + strings.Repeat("d", len(c.Increments)-1)
	}
	return kinds
}

func (s *moving) requireSound(where, shape string) {
	s.t.Helper()
	require.Equal(s.t, shape, s.shape(where))
	require.Empty(s.t, s.run(0, "verify -r "+where))
}

// requireQuiet lets the audit examine and compare all copies.
func (s *moving) requireQuiet() {
	s.t.Helper()
	require.Empty(s.t, s.run(0, "backup")+s.run(0, "verify"))
	s.run(0, "check")
}

// inUse gives OLD three chains, the repository two, and the target one.
func (s *moving) inUse() *moving {
	s.grow("FddFdF")
	s.run(0, "prune -r repo --keep-last 3")
	s.use("OLD", "WRITE")
	s.grow("d")
	return s
}

func TestShipAllSendsTheChainsOfEveryCopyToATargetInUse(t *testing.T) {
	eachOffsite(t, func(t *testing.T, o *offsite) {
		s := newMoving(o).inUse()
		require.Equal(t, "Fd", s.shape("READ"))
		require.Contains(t, s.run(0, "ship --all -v"), ": 5 increments")
		s.requireSound("READ", "FddFdFd")
		require.Empty(t, s.stored(`\.tmp$|/readers/`))
		require.NotContains(t, s.run(0, "ship --all -v"), "increment")
		s.requireQuiet()

		for _, from := range []string{"OLD", "READ"} {
			first, err := repository.ReadLog(backend.Dir("old")).Read(t.Context(), history.Name{Epoch: 1, Number: 2})
			require.NoError(t, err)
			s.run(0, fmt.Sprintf("recover -r %s --at %s -o out/%[3]d.fs --blobs out/%[3]d", from, first.Data.LastTID,
				len(from)))
		}
		require.True(t, same(t, "out/3.fs", "out/4.fs"))
		require.Equal(t, blobsIn(t, "out/3"), blobsIn(t, "out/4"))
	}, testkit.Size([]string{"directory"}, append([]string{"directory", "sftp"}, offsiteKinds...))...)
}

func TestShipAllSendsWhatThePolicyOfTheTargetRetains(t *testing.T) {
	for name, c := range map[string]struct{ settings, first, want string }{
		"in its URL":      {"targets: ['file://WRITE?keep-last=2']", "backup", "FdFdddF"},
		"of a new target": {"targets: ['file://WRITE?keep-last=2']", "version", "FdFdddF"},
		"of the site":     {"targets: ['WRITE']\nkeep-last: 2\nprune-targets: true", "backup", "FdFdddF"},
		"never pruned":    {"targets: ['WRITE']\nkeep-last: 2", "backup", "FdFddFdddF"},
	} {
		t.Run(name, func(t *testing.T) {
			testkit.OneIn(t, 2)
			s := newMoving(newOffsite(t, "directory"))
			s.grow("Fd")
			s.run(0, "backup --name launch")
			s.grow("FddFdddF")
			s.configure("node-name: a\n" + c.settings)
			s.run(0, c.first)
			require.Empty(t, s.run(0, "ship --all"))
			s.requireSound("READ", c.want)
			require.Empty(t, s.stored("/pruned/"))
		})
	}
}

func TestShipAllDoesNotSendAgainWhatTheTargetHasPruned(t *testing.T) {
	s := newMoving(newOffsite(t, "directory"))
	s.grow("FddF")
	s.use("OLD", "WRITE")
	s.grow("dF")
	s.run(0, "prune -r WRITE --keep-last 1")
	require.Empty(t, s.run(0, "ship --all"))
	s.requireSound("READ", "FddF")

	require.Empty(t, s.run(0, "ship --all --deleted"))
	s.requireSound("READ", "FddFdF")
}

func TestShipAllTakesEachFileFromACopyThatHasItAndNamesTheRest(t *testing.T) {
	s := newMoving(newOffsite(t, "directory")).inUse()
	own, old := &offsite{blobSite: s.blobSite, dir: "repo"}, &offsite{blobSite: s.blobSite, dir: "old"}
	own.damage(`\.fsz$`, flipLast)
	own.damage(`log/.*4$`, withOtherHash)
	old.damage(old.stored(`\.deltafsz$`)[1], flipLast)
	oldest := repository.StampOf(filepath.Base(old.stored(`\.fsz$`)[0]))

	out := s.run(4, "ship --all --json --target WRITE")
	require.Contains(t, out, fmt.Sprintf("cannot send 1 older chain (%s)", oldest))
	var results []transport.TargetResult
	require.NoError(t, json.NewDecoder(strings.NewReader(out[strings.Index(out, "["):])).Decode(&results))
	require.Equal(t, []string{string(oldest)}, results[0].Unsent)
	s.requireSound("READ", "FdFdFd")
}

func TestShipAllReadsAnEncryptedCopyWithTheRecoveryKey(t *testing.T) {
	eachOffsite(t, func(t *testing.T, o *offsite) {
		s := newMoving(o)
		s.use("WRITE")
		s.grow("FdF")
		s.run(0, "prune -r repo --keep-last 1")
		s.use("WRITE", "OLD")
		require.Regexp(t, `cannot send 1 older chain.*recovery.key`, s.run(0, "ship --all"))
		require.Empty(t, s.run(0, "ship --all --key keys/recovery.key"))
		s.requireSound("OLD", "FdF")
		s.requireQuiet()
	}, testkit.Size([]string{"encrypted directory"}, offsiteKinds[1:])...)
}

func TestShipAllListsTheBlobsOnce(t *testing.T) {
	for _, first := range []string{"version", "backup"} {
		t.Run("after "+first, func(t *testing.T) {
			s := newMoving(newOffsite(t, "bucket"))
			s.grow("FdFFF")
			s.use("OLD", "WRITE")
			s.run(0, first)
			s.bucket.Reset()
			s.run(0, "ship --all")
			listings := map[string]int{}
			for _, r := range s.bucket.Requests() {
				if dir := r.Query.Get("prefix"); r.IsListing() && strings.Contains(dir, "/blobs/") {
					listings[dir]++
					require.Equal(t, 1, listings[dir], dir)
				}
			}
			s.requireSound("READ", "FdFFF")

			s.bucket.Reset()
			s.run(0, "ship --all --target WRITE")
			for _, r := range s.bucket.Requests() {
				require.NotEqual(t, "site/", r.Query.Get("prefix"), "a complete target is not listed")
			}
		})
	}
}

func TestShipAllSendsALongBlobListInBatches(t *testing.T) {
	usual := backfill.BlobsAtOnce
	t.Cleanup(func() { backfill.BlobsAtOnce = usual })
	backfill.BlobsAtOnce = 2

	s := newMoving(newOffsite(t, "directory"))
	for i := range 7 {
		s.upload(2, fmt.Sprint("revision ", i))
	}
	s.run(0, "backup")
	s.grow("F")
	s.use("OLD", "WRITE")
	s.grow("d")

	s.run(0, "ship --all")
	s.requireSound("READ", "FFd")
}

// movingHistories end with a target that is missing older chains.
var movingHistories = map[string]func(*moving){
	"a late target": func(s *moving) { s.inUse() },
	"a target that was down": func(s *moving) {
		s.use("OLD", "WRITE")
		s.grow("F")
		s.use("OLD")
		s.grow("ddFdF")
		s.run(0, "prune -r repo --keep-last 1")
	},
	"a chain through three epochs": func(s *moving) {
		s.grow("Fd")
		s.failOver()
		s.grow("d")
		s.failOver()
		s.grow("dF")
	},
	"a target that was down during a failover": func(s *moving) {
		s.use("OLD", "WRITE")
		s.grow("F")
		s.use("OLD")
		s.grow("ddF")
		s.failOver()
		s.grow("dF")
		s.run(0, "prune -r repo --keep-last 1")
	},
	"a full backup after the closing entry": func(s *moving) {
		s.grow("FFd")
		s.run(0, "prune -r OLD --keep-last 2")
		s.failOver()
		s.grow("F")
	},
}

func TestShipAllLeavesASoundTargetWhereverItIsStopped(t *testing.T) {
	for name, prepare := range movingHistories {
		t.Run(name, func(t *testing.T) {
			if name != "a target that was down during a failover" {
				testkit.Long(t, "each point is examined")
			}
			s := newMoving(newOffsite(t, "directory"))
			prepare(s)
			log := func() *history.Log { return repository.ReadLog(backend.Dir(s.dir)) }
			remembered := log().Sight(t.Context(), history.Line{}, history.Hint{}).Hint()
			s.use("OLD", "WRITE")

			var crashed []string // the target as a kill leaves it
			ctx := crashpoint.With(t.Context(), func(at string) {
				if strings.HasPrefix(at, "older ") {
					crashed = append(crashed, t.TempDir())
					require.NoError(t, os.CopyFS(crashed[len(crashed)-1], os.DirFS(s.dir)))
				}
			})
			require.Zero(t, runUntil(ctx, []string{"zodbrepl", "backup"}, t.Output(), t.Output())) // it fills the gaps
			head := log().Sight(t.Context(), history.Line{}, history.Hint{}).Hint().Head
			require.Zero(t, runUntil(ctx, []string{"zodbrepl", "ship", "--all"}, t.Output(), t.Output()))
			require.Greater(t, len(crashed), 5)
			s.requireQuiet()

			for i := 0; i < len(crashed); i += testkit.Size(3, 1) {
				s.dir = crashed[i]
				require.Equal(t, head, log().Sight(t.Context(), history.Line{}, remembered).Hint().Head, i)
				s.run(0, "verify -r "+s.dir)
				s.use("OLD", s.dir)
				require.Empty(t, s.run(0, "backup"), i)
				require.Empty(t, s.run(0, "ship --all"), i)
				s.requireSound(s.dir, s.shape("OLD"))
				for _, dat := range s.stored(`\.dat$`) {
					require.Equal(t, string(s.read("old/"+filepath.Base(dat))), string(s.read(dat)))
				}
			}
			require.NotContains(t, s.run(0, "repair --from OLD -r "+s.dir), "log/")
		})
	}
}

func TestShipAllFillsABucketThatDeniesDeletions(t *testing.T) {
	testkit.Long(t, "each history takes seconds")
	for name, prepare := range movingHistories {
		t.Run(name, func(t *testing.T) {
			s := newMoving(newImmutable(t, "encrypted bucket"))
			s.words["WRITE"] += "&lock=35d"
			prepare(s)
			s.use("OLD", "WRITE")
			ctx, stop := context.WithCancel(t.Context())
			defer stop()
			ctx = crashpoint.With(ctx, func(at string) {
				if at == "older file published" {
					stop()
				}
			})
			runUntil(ctx, []string{"zodbrepl", "backup"}, t.Output(), t.Output()) // it is stopped if it fills a gap
			require.NotZero(t, runUntil(ctx, []string{"zodbrepl", "ship", "--all"}, t.Output(), t.Output()))
			s.bucket.Reset()
			require.Empty(t, s.run(0, "ship --all"))
			isSharedBlobLocked := func(r s3test.Request) bool {
				return r.Method == "PUT" && r.Query.Has("retention") && strings.Contains(r.Key, "/blobs/")
			}
			require.True(t, slices.ContainsFunc(s.bucket.Requests(), isSharedBlobLocked) || name != "a late target")
			s.requireSound("READ", s.shape("OLD"))
			s.requireQuiet()
			require.NotContains(t, s.run(0, "repair --from OLD -r SPARE"), "log/")
			s.run(0, "prune -r PRUNE --keep-last 1")
			s.requireQuiet()
		})
	}
}

func TestShipAllLetsBackupsAndPrunesRunMeanwhile(t *testing.T) {
	s := newMoving(newOffsite(t, "directory"))
	s.grow("FFd")
	s.run(0, "backup --full") // it shares the blobs of the chain before
	s.use("OLD", "WRITE")
	s.grow("d")
	isFirst := true
	ctx := crashpoint.With(t.Context(), func(at string) {
		if at == "older blobs sent" && isFirst {
			isFirst = false
			s.grow("F")
			s.run(0, "prune -r WRITE --keep-last 1")
		}
	})
	require.Zero(t, runUntil(ctx, []string{"zodbrepl", "ship", "--all"}, t.Output(), t.Output()))
	s.requireSound("READ", "FFdF")
}

func TestShipAllLeavesOutWhatAStaleMasterHasWritten(t *testing.T) {
	s := newMoving(newOffsite(t, "directory"))
	s.grow("FdFd")
	s.upload(filestorage.OID(3), "stale")
	s.run(0, "backup A -r repo --node-name a --config /dev/null")
	s.run(0, "backup A -r repo --node-name a --full --config /dev/null")
	s.failOver()
	s.grow("F")
	s.run(0, "prune -r repo --keep-last 1")
	s.configure("node-name: ax\ntargets: ['WRITE']\nfrom: " + site.Absolute("a/repo"))
	require.NoError(t, os.RemoveAll("old"))
	require.Empty(t, s.run(0, "ship --all"))
	s.requireSound("READ", "FdFdF")
}

func TestShipAllCopiesFromADirectoryThatIsNoLongerATarget(t *testing.T) {
	s := newMoving(newOffsite(t, "directory")).inUse()
	s.use("WRITE")
	s.grow("dF")
	s.run(0, "ship --all -r OLD --target WRITE")
	s.requireSound("READ", "FddFdFddF")
	s.requireQuiet()
}

func TestShipAllSendsPatchesOnlyWithTheirBases(t *testing.T) {
	s := newPacking(t, "directory", 3)
	s.run(0, "prune -r repo --keep-last 1")
	patched := transport.WithPatches(t.TempDir())
	s.configure(fmt.Sprintf("targets: ['WRITE', '%s', '%s']", site.Absolute("plain"), patched))
	s.run(0, "backup")
	require.Empty(t, s.run(0, "ship --all"))
	s.requireForms("plain", "WWWW")
	s.requireForms(patched, "WppW")
	require.Empty(t, s.run(0, "verify -r plain")+s.run(0, "verify -r "+patched))
}

func TestShipAllSendsTheChainsOfRepozo(t *testing.T) {
	eachOffsite(t, func(t *testing.T, o *offsite) {
		s := newMoving(o)
		s.run(0, "backup -f a/Data.fs -r out --no-blobs")
		s.upload(2, "more")
		s.run(0, "backup -f a/Data.fs -r out --no-blobs")
		s.later(time.Minute)
		s.use("WRITE")
		s.grow("F")
		for _, name := range (&offsite{blobSite: s.blobSite, dir: "out"}).stored(`(fsz|dat)$`) {
			require.NoError(t, os.Rename(name, "repo/"+filepath.Base(name)))
		}
		require.Empty(t, s.run(0, "ship --all"))
		require.Equal(t, "FdF", s.shape("READ"))
		s.run(0, "verify --quick -r READ")

		s.grow("F")
		s.run(0, "prune -r WRITE --keep-last 1")
		require.Contains(t, s.run(0, "ship --all -v"), "sent only with --deleted")
		require.Equal(t, "F", s.shape("READ"))
		require.Empty(t, s.run(0, "ship --all --deleted"))
		require.Equal(t, "FdFF", s.shape("READ"))
	}, testkit.Size([]string{"directory"}, []string{"directory", "encrypted bucket"})...)
}

func TestShipAllLeavesOutTheBranchThatASnapshotHasUndone(t *testing.T) {
	s := newMoving(newOffsite(t, "directory"))
	s.grow("Fd")
	snapshot := t.TempDir()
	require.NoError(t, os.CopyFS(snapshot, os.DirFS(".")))
	s.grow("FdFd")
	for _, dir := range []string{"a", "repo"} {
		require.NoError(t, os.RemoveAll(dir))
		require.NoError(t, os.Rename(filepath.Join(snapshot, dir), dir))
	}
	s.configure("node-name: a")
	s.grow("dddF")
	s.use("WRITE")
	s.run(0, "ship")

	s.use("WRITE", "OLD")
	require.Empty(t, s.run(0, "ship --all --target WRITE"))
	s.requireSound("READ", "FddddF")
}

func TestShipAllSendsLongChainsOfEpochsThatTheTargetNeverHad(t *testing.T) {
	testkit.Long(t, "it needs two failovers")
	defer func(usual int) { catalog.Recent = usual }(catalog.Recent)
	catalog.Recent = 1
	s := newMoving(newOffsite(t, "directory"))
	s.grow("FFdddFdd")
	s.failOver()
	s.grow("dFddd")
	s.failOver()
	s.grow("F")
	s.run(0, "prune -r repo --keep-last 1")
	s.use("OLD", "file://WRITE?keep-last=10")
	s.run(0, "ship")
	for _, name := range s.stored("/log/0000[12]-") {
		require.NoError(t, os.Remove(name))
	}

	require.Empty(t, s.run(0, "ship --all"))
	s.requireSound("READ", "FdddFdddFdddF")
	s.requireQuiet()
}
