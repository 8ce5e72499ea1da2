package sitetest

import (
	"fmt"
	"maps"
	"net/url"
	"os"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"filippo.io/age"

	"zodbrepl/internal/testing/s3test"
)

// Product is what is tested.
type Product struct {
	// Run runs a command line in this process. Unless hook is nil, the command calls it with the name of each crash
	// point, and with the path or URL of each file of a copy that it opens.
	Run func(args []string, hook func(point string)) (code int, printed string)
	// SimulateDisk makes the product see one disk in the directories, until stop is called.
	SimulateDisk func(measure func() (size, free int64), dirs ...string) (stop func())
	Cron         string // the packaged cron file
	// Formats is the text of docs/format.md, which must have a row for each file of the site.
	Formats string
	// Uneven: in a History, one copy retains its backups for longer than the others.
	Uneven bool
	// Eventful: a History also has one of the ordinary events, and one of the setbacks.
	Eventful bool
	Small    bool // the site has no bucket and no standby, so no copy outvotes another
	// Packed: before a single harm the database was packed, and unless the site is Small, its standby was promoted.
	Packed  bool
	Patches Patches
	Trace   bool // log the trace also without a failure
}

const (
	day        = 24 * time.Hour
	keepWithin = 40 * day
	keepLonger = 190 * day
	fullEvery  = 200 * day
	lockLength = 200 * day // longer than any stretch of the schedule that is skipped

	// The paths of the copies. Those of a host follow its name.
	directory  = "directory/"
	bucket     = "bucket/"
	repository = "/repository/"
	live       = "/zeo/"

	unmounted = "unmounted/" // has the files of the directory while that is down
	keyHolder = "vault"      // the host that has recovery.key
	spare     = "spare"      // the host of the nightly restore
)

// beginning is a Monday in the past of the real clock.
var beginning = time.Date(2024, 1, 1, 12, 0, 0, 0, time.UTC)

const configuration = `keep-within: %dd
prune-targets: true
full-every: %dd
min-free: 1M
accept-handover: true
storages:
  main:
    data: ROOT/HOST/zeo/Data.fs
    blobs: ROOT/HOST/zeo/blobs
    repository: ROOT/HOST/repository
    from: %s
    targets:
      - %s
`

type site struct {
	Product
	model
	plan
	t          *testing.T
	root       string
	store      *s3test.Memory
	policy     s3test.Interceptor
	identities []age.Identity
	jobs       []job
	documented namePatterns
	files      map[string]file
	decoded    map[string]*decoded
	meter      *meter // nil: downloads are not counted
	trace      []string

	mountPoint string   // of the directory
	shelved    int      // how many disks were taken away
	fullDisk   string   // the disk that is nearly full
	capacity   int64    // of that disk, for the files of the site
	disconnect []func() // ends the simulation of each disk

	missed     map[string]string      // the causes of noteResult, with their patterns
	harmedAt   map[string][]time.Time // by copy
	heldSince  map[string]time.Time   // since when a hold is known to keep the chain of an entry
	isDirected bool                   // an event must take place

	longer          string // the target with keepLonger
	master, standby string
	down            string   // the target or the standby that has an outage
	damagedFulls    []string // that have bytes of a harmed Data.fs
	hasForgotten    bool     // the master has lost its hints
	hasOrphans      bool     // a list or an entry was harmed, so a prune may have left blobs behind
	expendable      []need   // the harmed files of which isExpendable holds
	isDisturbed     bool     // since the last time that all was well
	awaitsAllClear  bool
	awaitsRollback  bool // the standby has yet to report that it has followed one
}

func (p Product) newSite(t *testing.T) *site {
	t.Setenv("ZODBREPL_CONFIG", "")
	t.Setenv("ZODBREPL_NODE_NAME", "")
	t.Setenv("ZODBREPL_SCRATCH", "")
	root, err := os.MkdirTemp("", "site")
	s := &site{Product: p, t: t, root: root, store: s3test.StartMemory(t), master: "bms1", standby: "bms2",
		decoded: map[string]*decoded{}, model: newModel(), mountPoint: directory,
		harmedAt: map[string][]time.Time{}, missed: map[string]string{},
		heldSince: map[string]time.Time{}}
	s.must(err)
	t.Cleanup(func() { os.RemoveAll(root) })
	for _, disk := range []string{s.master + "/", s.standby + "/", directory} {
		s.connect(disk)
	}
	t.Cleanup(func() {
		for _, stop := range s.disconnect {
			stop()
		}
	})
	s.readSchedule()
	s.documented, err = readNamePatterns(p.Formats)
	s.must(err)
	return s
}

// simulate runs a part of the site's life in simulated time, from a moment on.
func (s *site) simulate(t *testing.T, from time.Time, life func()) {
	synctest.Test(t, func(t *testing.T) {
		s.t, s.trace = t, nil
		defer func() {
			if t.Failed() || s.Trace {
				s.note("files: %s", slices.Sorted(maps.Keys(s.files)))
				t.Log("trace:\n" + s.shorten(strings.Join(s.trace, "\n")))
			}
		}()
		time.Sleep(time.Until(from))
		life()
	})
}

// install sets up the hosts, and makes the first backup.
func (s *site) install() {
	s.mustRun(keyHolder, "keygen", "-o", s.path("keys"))
	var err error
	s.identities, err = age.ParseIdentities(strings.NewReader(s.read("keys/recovery.key")))
	s.must(err)
	s.must(os.Rename(s.path("keys/writer.key"), s.path("writer.key"))) // check warns of a recovery.key beside it
	s.configure()
	for _, host := range []string{s.master, s.standby} {
		s.makeDirectories(host)
	}
	s.write(s.master+live+"Data.fs", s.db.bytes())
	if s.Patches.any() {
		s.commit(1, 2, ballast)
	} else {
		s.commit(1, 2)
	}
	s.pass(time.Minute)
}

func (s *site) makeDirectories(host string) {
	s.write(host+live+"blobs/.layout", "lawn")
	s.must(os.Chmod(s.path(host+live+"blobs"), 0o755))
	for _, dir := range []string{host + repository, host + "/scratch", directory} {
		s.must(os.MkdirAll(s.path(dir), 0o750))
	}
}

// configure writes the configuration of both hosts.
func (s *site) configure() {
	text := fmt.Sprintf(configuration, keepWithin/day, fullEvery/day, s.path(directory), s.target(directory))
	if s.outgoing != "" {
		text += "      - " + s.outgoing + "\n"
	}
	if slices.Contains(s.stores(), bucket) {
		text += "      - " + s.target(bucket) + "\n"
	}
	for _, host := range []string{s.master, s.standby} {
		s.write(host+".yaml", strings.NewReplacer("ROOT", s.root, "HOST", host).Replace(text))
	}
}

// target returns the line of a target in the configuration.
func (s *site) target(where string) string {
	address, options := s.address(where, "writer.key"), url.Values{}
	if where == s.longer {
		options.Set("keep-within", fmt.Sprintf("%dd", keepLonger/day))
	}
	if s.Patches.in(where) {
		options.Set("patches", "yes")
	}
	switch {
	case len(options) == 0:
		return address
	case where == bucket:
		return address + "&" + options.Encode()
	}
	return "file://" + address + "?" + options.Encode()
}

// keeps returns how long the policy of a copy retains a recovery point.
func (s *site) keeps(where string) time.Duration {
	switch where {
	case s.shortened:
		return 0
	case s.longer:
		return keepLonger
	}
	return keepWithin
}

// address returns the path or URL of a repository or target.
func (s *site) address(where, key string) string {
	if where == bucket {
		if key != "writer.key" {
			key = "keys/" + key
		}
		return s.store.URL("bucket", fmt.Sprintf("lock=%dd", lockLength/day), "key="+s.path(key))
	}
	return s.path(where)
}

// logIn makes this process one of a host.
func (s *site) logIn(host string) {
	config := s.path(host + ".yaml")
	if host == keyHolder || host == spare {
		config = ""
	}
	os.Setenv("ZODBREPL_CONFIG", config)
	os.Setenv("ZODBREPL_NODE_NAME", host)
	os.Setenv("ZODBREPL_SCRATCH", s.path(host+"/scratch")) // also for drill -r, which reads no configuration
}

func (s *site) run(host string, args ...string) (code int, printed string) {
	return s.runWith(nil, host, args...)
}

// runWith runs a command with the hook of [Product.Run].
func (s *site) runWith(hook func(point string), host string, args ...string) (code int, printed string) {
	s.logIn(host)
	s.store.With(func(c *s3test.Contents) {
		if c.Now, c.Intercept = time.Now(), s.policy; s.down == bucket {
			c.Intercept = unavailable
		}
	})
	if s.meter != nil && args[0] != "verify" {
		var stop func(*s3test.Contents)
		s.store.With(func(c *s3test.Contents) { stop = s.meter.start(c) })
		defer s.store.With(stop)
	}
	if host == s.standby && (args[0] == "check" || args[0] == "verify") {
		defer s.lockAsWatch().Close()
	}
	s.note("%s$ zodbrepl %s", host, strings.Join(args, " "))
	code, printed = s.Run(append([]string{"zodbrepl"}, args...), hook)
	s.awaitsAllClear = s.awaitsAllClear || standbyWarning.MatchString(printed)
	for line := range strings.Lines(printed) {
		if slices.Contains(args, "--json") { // the caller notes what it needs
			break
		}
		line, _, _ = strings.Cut(strings.TrimRight(line, "\n"), " | ") // the measures of check
		s.trace = append(s.trace, "        "+line)
	}
	if code != 0 {
		s.trace = append(s.trace, fmt.Sprint("        exit code ", code))
	}
	return code, printed
}

func (s *site) mustRun(host string, args ...string) {
	if code, _ := s.run(host, args...); code != 0 {
		s.fail("steps: %s exits with code %d", args[0], code)
	}
}

// lockAsWatch holds ZODB's lock on the standby. A watch that kept running would poll through every simulated second.
func (s *site) lockAsWatch() *os.File {
	name := s.standby + live + "Data.fs.lock"
	s.write(name, fmt.Sprintf(" %d\n", os.Getpid()))
	f, err := os.Open(s.path(name))
	s.must(err)
	s.must(syscall.Flock(int(f.Fd()), syscall.LOCK_EX|syscall.LOCK_NB))
	return f
}

func (s *site) note(format string, args ...any) {
	s.trace = append(s.trace, time.Now().UTC().Format("Mon 01-02 15:04 ")+fmt.Sprintf(format, args...))
}

var endpoint = regexp.MustCompile(`endpoint=[^&\s]*&`)

func (s *site) shorten(text string) string {
	return endpoint.ReplaceAllString(strings.ReplaceAll(text, s.root, ""), "")
}

func (s *site) fail(format string, args ...any) {
	s.t.Fatal(s.shorten(fmt.Sprintf(format, args...)))
}

func (s *site) must(err error) {
	if err != nil {
		s.t.Helper()
		s.t.Fatal(err)
	}
}
