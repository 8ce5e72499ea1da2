package main

import (
	"cmp"
	"context"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"path"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/internal/sys/crashpoint"
	"zodbrepl/internal/sys/diskspace"
	"zodbrepl/internal/testing/sitetest"
	"zodbrepl/internal/testing/testkit"
)

var (
	siteYears = flag.Uint64("site.years", 0, "how many years of a site to simulate, with the seeds from TEST_SEED on")
	sitePairs = flag.String("site.pairs",
		"/((last-delta|first-entry)/.*|entry/~created_at)/last-entry/removed|/delta/frozen/entry/",
		"a regular expression for the pairs of harms to try; the default has those that hide each other")
	siteDigits = flag.Int("site.digits", 20, "the percentage of changed digits to try without -short, by TEST_SEED")
	siteTrace  = flag.Bool("site.trace", false, "log the trace of a simulated site also if it keeps its promises")
)

func simulatedProduct(t *testing.T) sitetest.Product {
	cron, err := os.ReadFile("../../scripts/cron/zodbrepl")
	require.NoError(t, err)
	formats, err := os.ReadFile("../../docs/format.md")
	require.NoError(t, err)
	testkit.Cores(t, 1) // with so little data, a second core only spins
	return sitetest.Product{Run: runWithHook, SimulateDisk: diskspace.Simulate, Cron: string(cron),
		Formats: string(formats), Trace: *siteTrace}
}

// runWithHook implements [sitetest.Product.Run].
func runWithHook(args []string, hook func(point string)) (int, string) {
	ctx := context.Background()
	if hook != nil {
		ctx = crashpoint.With(ctx, hook)
		ctx = crashpoint.WithReads(ctx, func(place, name string) {
			place, _, _ = strings.Cut(place, "?")
			hook(path.Join(place, name))
		})
	}
	var printed output
	code := reviewed(ctx, args, &printed, &printed)
	return code, printed.String()
}

func TestASiteLivesThroughOrdinaryEvents(t *testing.T) {
	seed := testkit.Seed(t)
	for name, patches := range map[string]sitetest.Patches{"without patches": {}, "with patches": patchedTargets} {
		t.Run(name, func(t *testing.T) {
			p := simulatedProduct(t)
			p.Patches = patches
			p.Ordinary(t, seed, func(event string) bool { return testkit.IsSampled(seed, name+"/"+event, 8) })
		})
	}
}

func TestASiteStaysWithinItsDownloadBudget(t *testing.T) {
	manual, err := os.ReadFile("../../docs/format-bucket.md")
	require.NoError(t, err)
	if !strings.Contains(string(manual), sitetest.Budget) {
		t.Error("docs/format-bucket.md has another budget than the site")
	}
	simulatedProduct(t).Traffic(t, testkit.Size(10, 240), testkit.Size(3, 20))
}

func TestASiteSurvivesEachHarm(t *testing.T) {
	seed := testkit.Seed(t)
	simulatedProduct(t).Table(t, func(name string) bool { return testkit.IsSampled(seed, name, 8) })
}

var (
	patchedTargets   = sitetest.Patches{Directory: true, Bucket: true}
	patchedDirectory = sitetest.Patches{Directory: true}
	patchedBucket    = sitetest.Patches{Bucket: true}

	// stacked matches the harms to patches and their bases.
	stacked = regexp.MustCompile(`/(root|base-|full|old-(full|delta|chain))`)
)

func TestASiteSurvivesEachHarmWithPatches(t *testing.T) {
	testkit.Long(t, "the first year has patches too")
	for name, patches := range map[string]sitetest.Patches{
		"both": patchedTargets, "only the directory": patchedDirectory, "only the bucket": patchedBucket,
	} {
		t.Run(name, func(t *testing.T) {
			p := simulatedProduct(t)
			p.Patches = patches
			p.Table(t, func(name string) bool { return patches == patchedTargets || stacked.MatchString(name) })
		})
	}
}

func TestASiteSurvivesTwoHarmsToACopy(t *testing.T) {
	wanted, seed := regexp.MustCompile(*sitePairs), testkit.Seed(t)
	isGiven := *sitePairs != flag.Lookup("site.pairs").DefValue
	simulatedProduct(t).Pairs(t, func(name string) bool {
		return wanted.MatchString(name) && (isGiven || testkit.IsSampled(seed, name, 5))
	})
}

func TestASiteSurvivesAHarmWithoutItsRecords(t *testing.T) {
	seed := testkit.Seed(t)
	simulatedProduct(t).Forgetful(t, func(name string) bool {
		return !testing.Short() || strings.Contains(name, "entry/~created_at") && testkit.IsSampled(seed, name, 3)
	})
}

func TestASiteSurvivesEachChangedDigit(t *testing.T) {
	quick := regexp.MustCompile(`last-entry/~(content.last_tid|created_at)/hints/removed/commit`)
	for i, name := range []string{"two copies", "two copies packed", "three copies packed"}[:testkit.Size(1, 3)] {
		t.Run(name, func(t *testing.T) {
			p, random := simulatedProduct(t), rand.New(rand.NewPCG(testkit.Seed(t), uint64(i)))
			p.Small, p.Packed = strings.HasPrefix(name, "two"), strings.HasSuffix(name, "packed")
			p.Digits(t, func(name string) bool {
				return quick.MatchString(name) || !testing.Short() && random.IntN(100) < *siteDigits
			})
		})
	}
}

// patchesOfYear gives patches to half of the odd seeds, and to half of the even ones.
func patchesOfYear(seed uint64) sitetest.Patches {
	return [6]sitetest.Patches{patchedTargets, patchedDirectory, patchedBucket}[seed/2%6]
}

func TestASiteSurvivesAnyYear(t *testing.T) {
	p, first := simulatedProduct(t), testkit.Seed(t)
	p.Eventful = true
	for i := range cmp.Or(*siteYears, testkit.Size[uint64](1, 30)) {
		p.Uneven, p.Patches = (first+i)%2 == 1, patchesOfYear(first+i)
		if !t.Run(fmt.Sprint(first+i), func(t *testing.T) { p.History(t, first+i) }) {
			t.Logf("to replay: make years YEARS=1 TEST_SEED=%d", first+i)
		}
	}
}

// These years are drawn as those of TestASiteSurvivesAnyYear. The seeds hold as long as History draws the same events.
func TestASiteSurvivesRareEventfulYears(t *testing.T) {
	testkit.Long(t, "each year takes seconds")
	for name, seed := range map[string]uint64{
		"a repository is filled again after a rejoin":  2,
		"a copy with an acknowledged loss is away":     4,
		"a delta after a gap loses its entry":          910079,
		"an expired chain leaves a bucket by its rule": 920169,
		"a snapshot is from before the first backup":   920197,
		"a deep base of a patch loses its lock":        920201,
		"a pause retains what only the bucket has":     930072,
		"a former master meets a replaced bucket":      930219,
		"a target that is down has given up a chain":   930240,
		"a promoted master moves, and is replaced":     940002,
		"a host returns to a snapshot after two packs": 940019,
		"a master returns after it has warned of lag":  940166,
		"an expired chain loses its last entry":        940222,
		"a damaged entry hides a file from the locks":  940242,
		"a repository is refilled without epoch 1":     940269,
	} {
		t.Run(name, func(t *testing.T) {
			p := simulatedProduct(t)
			p.Eventful = true
			p.Uneven = seed%2 == 1
			p.Patches = patchesOfYear(seed)
			p.History(t, seed)
		})
	}
}

// Each of these years has a rare coincidence. The seeds hold as long as History draws the same events.
func TestASiteSurvivesRareYears(t *testing.T) {
	testkit.Long(t, "each year takes seconds")
	for name, seed := range map[string]uint64{
		"a bucket needs what expires in the directory":    410014,
		"only the second copy has the end of a chain":     430110,
		"a standby loses a blob and its source an entry":  430188,
		"only the bucket has the newest entry":            430212,
		"only the standby has a packed blob":              430528,
		"a damaged log ends with its own closing entry":   430693,
		"shipments fail for an entry of the right size":   430749,
		"the other copy's entry has a changed digit":      430819,
		"an emptied Data.fs has never been shipped":       430832,
		"only the hash of the newest entry is left":       500393,
		"a damaged list hides a damaged live blob":        500435,
		"a standby behind a pack has a damaged blob":      500475,
		"a pruned epoch loses its first entry":            500660,
		"a changed promotion looks like another one":      500975,
		"Data.fs ends inside its magic":                   600046,
		"a pruned epoch gets its first entry back":        600264,
		"a header and its backup are damaged":             600312,
		"the other copy's promotion has changed":          600400,
		"a damaged list hides blobs from the locks":       600826,
		"a standby waits for the repair of its target":    600838,
		"each backup of a packed blob is damaged":         700070,
		"a source is healed after the copy that needs it": 700112,
		"the end of a chain loses its entry and its data": 900350,
		"a retained full backup has a damaged header":     1100854,
		"only the second copy has a pruned epoch's start": 1300118,
		"the repository's copy of an old epoch changes":   1300845,
		"the newest entry is lost and its delta changed":  1400662,
		"Data.fs is lost before a promotion is shipped":   1500575,
		"the lineage of the first entry changes":          1500940,
		"all copies lose the full after an expired chain": 1800946,
		"a file returns to the bucket with an old lock":   2400173,
		"Data.fs and an entry inside its chain change":    2600305,
	} {
		t.Run(name, func(t *testing.T) {
			p := simulatedProduct(t)
			p.Uneven = seed >= 1300845 && seed%2 == 1 // the others were drawn with one retention for all copies
			p.History(t, seed)
		})
	}
}
