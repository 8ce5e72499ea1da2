package main

import (
	"encoding/json"
	"maps"
	"net/http"
	"os"
	"os/user"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"zodbrepl/cmd/zodbrepl/internal/app"
	"zodbrepl/cmd/zodbrepl/internal/setup"
	"zodbrepl/cmd/zodbrepl/internal/site"
	"zodbrepl/fixtures"
	"zodbrepl/internal/testing/testkit"
	"zodbrepl/restore/browse/graph/graphtest"
	"zodbrepl/transport/encrypted"
)

// agency is a host with several sites. Each has its database, its zeo.conf, its repository and its target in the
// directory of its name. The configuration is in etc.
type agency struct{ *testing.T }

func newAgency(t *testing.T) agency {
	inEmptyDirectory(t, "etc")
	t.Setenv("ZODBREPL_CONFIG", site.Absolute("etc/zodbrepl.yaml"))
	t.Setenv("ZODBREPL_MIN_FREE", "1K")
	return agency{t}
}

// newAgencyOfThree has the site of a configuration that a person has written, the encrypted site shop, and the site
// club with two databases. All have a backup.
func newAgencyOfThree(t *testing.T) agency {
	a := newAgency(t)
	a.install("first", "Data.fs")
	require.NoError(t, os.Mkdir("first/repo", 0o700))
	a.write("etc/zodbrepl.yaml", "data: "+site.Absolute("first/Data.fs")+"\nrepository: "+site.Absolute("first/repo")+
		"\nkeep-last: 5\n")
	a.add("shop", "--encrypt", "Data.fs")
	a.add("club", "", "Data.fs", "Catalog.fs")
	a.run(0, "init --storage shop --key "+a.copyOfKey("etc/sites/shop/keys"))
	a.run(0, "backup")
	return a
}

func (a agency) run(code int, line string) string {
	a.Helper()
	return said(a.T, code, line)
}

func (a agency) write(path, text string) { require.NoError(a, os.WriteFile(path, []byte(text), 0o644)) }

func (a agency) read(path string) string {
	text, err := os.ReadFile(path)
	require.NoError(a, err)
	return string(text)
}

// install makes the databases of a site, and returns the options of init for it, without its name.
func (a agency) install(name string, files ...string) string {
	require.NoError(a, os.MkdirAll(name+"/target", 0o700))
	var paths []string
	for _, file := range files {
		paths = append(paths, site.Absolute(name+"/"+file))
		a.write(name+"/"+file, a.read(filepath.Join(sources, "fixtures/data/plain.fs")))
		a.commit(name + "/" + file)
	}
	return writeZEOConf(a.T, name, paths...) + " -r " + name + "/repo --target " + name + "/target"
}

func (a agency) add(name, options string, files ...string) {
	a.Helper()
	a.run(0, "init "+a.install(name, files...)+" --storage "+name+" "+options)
}

func (a agency) commit(data string) { require.NoError(a, grow(data, false, 1, 100, "", false)) }

func (a agency) copyOfKey(dir string) string {
	path := filepath.Join(a.TempDir(), "copy.key")
	a.write(path, a.read(dir+"/recovery.key"))
	return path
}

func (a agency) key(path string) *encrypted.Key {
	key, err := encrypted.ReadKey(path)
	require.NoError(a, err)
	return key
}

// databasesOf returns those for which a command has a result.
func (a agency) databasesOf(line string) []string {
	a.Helper()
	var results map[string]json.RawMessage
	require.NoError(a, json.Unmarshal([]byte(a.run(0, line+" --json")), &results))
	return slices.Sorted(maps.Keys(results))
}

func TestTheAdviceForASecondSiteAddsIt(t *testing.T) {
	a := newAgency(t)
	a.run(0, "init "+a.install("first", "Data.fs"))
	before := a.read("etc/zodbrepl.yaml")

	second := "init " + a.install("shop", "Data.fs")
	require.Contains(t, a.run(2, second), "add --storage NAME")
	require.Contains(t, a.run(2, second+" --storage main"), "add --storage NAME")
	for range 2 {
		require.Contains(t, a.run(0, second+" --storage shop"), "--storage shop")
	}
	a.run(0, second) // its zeo.conf selects it now

	require.Equal(t, before, a.read("etc/zodbrepl.yaml"))
	require.Regexp(t, `(?s)within: 14d.*prune: true.*storages:\n  shop:\n`, a.read("etc/sites/shop/zodbrepl.yaml"))
	require.Equal(t, []string{"main", "shop"}, a.databasesOf("backup"))
}

func TestInitRefusesASiteThatSharesAPlaceOrHasNoValidName(t *testing.T) {
	a := newAgency(t)
	a.add("shop", "", "Data.fs")
	a.install("club", "Data.fs")
	require.NoError(t, os.Mkdir("shop/target/club", 0o700))

	for line, want := range map[string]string{
		"shop/zeo.conf --storage club -r club/repo":                           "is the database shop already",
		"club/zeo.conf --storage club -r shop/repo":                           "overlaps",
		"club/zeo.conf --storage club -r shop/repo/club":                      "overlaps",
		"club/zeo.conf --storage club -r club/repo --target shop/target":      "overlaps",
		"club/zeo.conf --storage club -r club/repo --target shop/target/club": "overlaps",
		"club/zeo.conf -r club/repo --target shop/target --encrypt":           "overlaps",
		"club/zeo.conf --storage ../club -r club/repo":                        "not a valid name",
		"club/zeo.conf --storage club.org -r club/repo":                       "not a valid name",
		"club/zeo.conf --storage club --key a.key --key b.key":                "more than once",
		"--storage shp --start":                                               `no site "shp"`,
		"club/zeo.conf --storage= -r club/repo":                               "not a valid name",
		"--storage club --ping " + newReceiver(t).URL:                         `no site "club"`,
	} {
		require.Contains(t, a.run(2, "init "+line), want, line)
	}
	require.NoDirExists(t, "etc/sites/club")
	require.NoDirExists(t, "club/repo")
}

func TestReportsCoverAllSitesAndANameSelectsOne(t *testing.T) {
	a := newAgencyOfThree(t)
	all := []string{"club.2", "club.main", "main", "shop"}
	for _, command := range []string{"status", "check", "backup", "verify"} {
		require.Equal(t, all, a.databasesOf(command), command)
		require.Equal(t, all[:2], a.databasesOf(command+" --storage club"), command)
	}
	const lines = `main +OK.*\nclub.main +OK.*\nclub.2 +OK.*\nshop +OK.*\n`
	require.Regexp(t, `^`+lines, a.run(0, "status"))
	require.Regexp(t, `^ZODBREPL OK - 4 databases.*\n`+strings.ReplaceAll(lines, " +", ": "), a.run(0, "check"))
	require.Regexp(t, `(?s)main +data.*club.2 +data.*shop +key`, a.run(0, "config show"))
	require.NotContains(t, a.run(0, "config show --storage club"), "shop")

	for name, data := range map[string]string{"main": "first/Data.fs", "default": "first/Data.fs",
		"shop": "shop/Data.fs", "club.2": "club/Catalog.fs"} {
		require.Contains(t, a.run(0, "status --storage "+name), data)
		output := filepath.Join(t.TempDir(), "Data.fs")
		a.run(0, "recover --storage "+name+" -o "+output)
		require.True(t, same(t, data, output), name)
		a.run(0, "check-fs --storage "+name)
	}
	require.Contains(t, a.run(2, "list --storage club"), "club.main, club.2")
	require.Contains(t, a.run(2, "list --storage shp"), "main, club, shop")
}

func TestNoCommandThatReplacesOrRemovesDataSpansSites(t *testing.T) {
	a := newAgencyOfThree(t)
	for _, c := range app.AllCommands {
		if c.Is.Has(app.SpansSites) {
			require.Contains(t, []string{"backup", "ship", "status", "check", "serve", "verify", "drill"}, c.Name)
		}
	}
	for _, line := range []string{"recover --in-place --at latest", "recover --if-missing", "recover -o etc", "prune",
		"prune --keep-last 1", "retire shop/target", "repair", "promote", "rejoin", "handover", "watch", "run", "ls",
		"check-fs", "backup --replaced", "backup --adopt", "backup --prune", "ship --anew", "ship --prune-targets",
		"backup --target club/target", "serve --zeo :0", "init --start"} {
		require.Contains(t, a.run(2, line), "this host has 3: main, club, shop", line)
	}
	t.Setenv("ZODBREPL_KEEP_LAST", "1")
	require.Contains(t, a.run(2, "backup"), "ZODBREPL_KEEP_LAST")
}

func TestASiteGoesBackAloneWithAllItsDatabases(t *testing.T) {
	a := newAgencyOfThree(t)
	a.run(0, "backup --name good")
	good, later := map[string]string{}, map[string]string{}
	for _, data := range []string{"first/Data.fs", "shop/Data.fs", "club/Data.fs", "club/Catalog.fs"} {
		good[data] = a.read(data)
		a.commit(data)
		later[data] = a.read(data)
	}

	a.run(0, "recover --storage club --in-place --at name:good")
	for data, text := range later {
		isUndone := !strings.HasPrefix(a.read(data), text)
		require.Equal(t, strings.HasPrefix(data, "club/"), isUndone, data)
		require.True(t, strings.HasPrefix(a.read(data), good[data]), data)
	}
}

func TestAPathSelectsItsSiteWithItsKey(t *testing.T) {
	a := newAgencyOfThree(t)
	require.NoError(t, os.Mkdir("extra", 0o700))
	a.commit("shop/Data.fs")
	a.run(0, "backup -f shop/Data.fs")
	require.Contains(t, a.run(0, "ship --storage shop -v"), "up to date")

	a.run(0, "ship -r shop/repo --target extra")
	require.Contains(t, a.run(2, "list -r extra --key none"), "encrypted")
}

func TestAMistakeInOneSiteHidesAndHindersNoOther(t *testing.T) {
	a := newAgencyOfThree(t)
	a.write("etc/sites/club/zodbrepl.yaml", "storages: [")
	a.commit("shop/Data.fs")

	require.Contains(t, a.run(2, "backup"), "sites/club/zodbrepl.yaml")
	require.Contains(t, a.run(0, "backup --storage shop -v"), "nothing was committed")
	require.Regexp(t, `(?s)shop +data.*sites/club/zodbrepl.yaml`, a.run(2, "config show"))
	require.Regexp(t, `^main +OK.*\nclub +UNKNOWN.*\nshop +OK`, a.run(2, "status"))
	require.Regexp(t, `^ZODBREPL UNKNOWN - club: .*\nmain: OK.*\nclub: UNKNOWN.*\nshop: OK`, a.run(3, "check"))
	require.Contains(t, a.run(2, "prune"), "this host has 3")

	a.write("etc/sites/club/zodbrepl.yaml", "data: /x/Data.fs\nrepository: /y\n")
	require.Contains(t, a.run(2, "status --storage club"), "does not begin with that of its site")

	a.write("etc/zodbrepl.yaml", "kep-last: 5\n")
	require.Regexp(t, `(?s)etc/zodbrepl.yaml.*kep-last.*sites/club/zodbrepl.yaml`, a.run(2, "config check"))
}

func TestInitAddsNoSiteThatWouldMakeACronJobFail(t *testing.T) {
	a := newAgency(t)
	a.run(0, "init "+a.install("first", "Data.fs"))
	addShop := "init --storage shop " + a.install("shop", "Data.fs")
	before := setup.Systemd
	t.Cleanup(func() { setup.Systemd = before })
	setup.Systemd.Root = t.TempDir()
	crontab := setup.Systemd.Root + "/etc/cron.d/zodbrepl"
	require.NoError(t, os.MkdirAll(filepath.Dir(crontab), 0o755))
	me, err := user.Current()
	require.NoError(t, err)

	for _, name := range []string{"root", me.Username} {
		a.write(crontab, "* * * * * "+name+" zodbrepl backup --prune\n")
		require.Regexp(t, `(?s)cron.d/zodbrepl selects no site.*add --storage main`, a.run(3, addShop))
		require.NoDirExists(t, "etc/sites/shop")
	}

	a.write(crontab, "* * * * * root zodbrepl backup --prune --storage main\n@daily stranger zodbrepl prune\n")
	a.run(0, addShop)
}

func TestASiteIsNotOKWhileOnlyOneOfItsDatabasesIsPromoted(t *testing.T) {
	a := newAgency(t)
	a.add("club", "", "Data.fs", "Catalog.fs")
	a.run(0, "backup")
	t.Setenv("ZODBREPL_CONFIG", site.Absolute("new/etc/zodbrepl.yaml"))
	t.Setenv("ZODBREPL_NODE_NAME", "new")
	require.NoError(t, os.MkdirAll("new/club", 0o700))
	conf := writeZEOConf(t, "new", site.Absolute("new/club/Data.fs"), site.Absolute("new/club/Catalog.fs"))
	a.run(0, "init "+conf+" --storage club -r new/repo --target club/target --standby")
	a.run(0, "watch --once --storage club.main")
	a.run(0, "watch --once --storage club.2")
	const finding = "of the same server is a standby"
	require.NotContains(t, a.run(0, "status"), finding)

	a.run(0, "promote --storage club.main")
	require.Regexp(t, `(?s)WARNING +club.2: .*`+finding+`.*promote .*--storage club.2`, a.run(0, "status"))

	a.run(0, "promote --storage club.2")
	require.NotContains(t, a.run(0, "status"), finding)
}

func TestThePageShowsAllSitesAlsoBesideAMistake(t *testing.T) {
	a := newAgencyOfThree(t)
	a.write("etc/sites/club/zodbrepl.yaml", "storages: [")
	url := "http://" + addressOf(t, start(t, "serve", "--http", ":0"))

	var overview string
	until(t, "the status of the other sites", func() bool {
		_, page := httpGet(t, url+"/")
		overview, _, _ = strings.Cut(page, "<section")
		return strings.Count(overview, `<li class="OK">`) == 2
	})
	require.Regexp(t, `(?s)href="#site-main".*"UNKNOWN".*href="#site-club".*href="#site-shop"`, overview)
	code, _ := httpGet(t, url+"/healthz")
	require.Equal(t, http.StatusServiceUnavailable, code)
}

func TestEachSiteHasItsOwnTimeZone(t *testing.T) {
	a := newAgency(t)
	for name, zone := range map[string]string{"east": "Pacific/Honolulu", "west": "Asia/Tokyo"} {
		t.Setenv("TZ", zone)
		a.add(name, "", "Data.fs")
	}
	a.run(0, "backup")
	require.Contains(t, a.run(0, "status --storage east"), " HST")
	require.Contains(t, a.run(0, "status -f west/Data.fs"), " JST")

	// Only in Tokyo is it the time for a full backup.
	tokyo, err := time.LoadLocation("Asia/Tokyo")
	require.NoError(t, err)
	now := time.Now().Add(25 * time.Hour).In(tokyo)
	t.Setenv(app.NowVariable, now.Format(time.RFC3339))
	a.commit("east/Data.fs")
	a.commit("west/Data.fs")
	hours := now.Add(-time.Hour).Format("15:04") + "-" + now.Add(time.Hour).Format("15:04")
	a.run(0, "backup --full-every 1d --full-at "+hours)
	for name, count := range map[string]int{"east": 1, "west": 2} {
		fulls, _ := filepath.Glob(name + "/repo/*.fsz")
		require.Len(t, fulls, count, name)
	}
}

func TestEncryptMakesNewKeysOrRefuses(t *testing.T) {
	a := newAgency(t)
	first := "init " + a.install("first", "Data.fs") + " --encrypt"
	a.run(0, first)
	old := a.key("etc/keys/writer.key")
	require.Regexp(t, `^the site main \(.*/first/zeo.conf\), target .*/first/target$`, old.Purpose())
	require.Contains(t, a.run(0, first), "keep the existing key")
	lost := a.copyOfKey("etc/keys")
	a.run(0, "init --key "+lost)

	// A new target gets new keys, and the old one keeps its own.
	for _, dir := range []string{"storage1a", "third"} {
		require.NoError(t, os.Mkdir(dir, 0o700))
	}
	for range 2 {
		require.Contains(t, a.run(0, "init first/zeo.conf --target storage1a --encrypt"), "keys-2/recovery.key")
	}
	a.run(0, "backup")
	a.run(0, "drill -r first/target --key "+lost)
	a.run(2, "drill -r storage1a --key "+lost)
	oneLine := strings.ReplaceAll(a.read("etc/keys-2/recovery.key"), "\n", " ")
	a.write("pasted.key", oneLine)
	a.run(0, "drill -r storage1a --key pasted.key")
	a.run(0, "init --key pasted.key")
	require.NoFileExists(t, "etc/keys-2/recovery.key")
	require.Contains(t, a.key("etc/keys-2/writer.key").Purpose(), "storage1a")
	require.Equal(t, old.ID(), a.key("etc/keys/writer.key").ID())

	// --key reuses one.
	a.run(0, "init first/zeo.conf --target third --encrypt --key "+lost)
	a.run(0, "backup")
	a.run(0, "drill -r third --key "+lost)

	// Another site gets none of them, also if its configuration is in the same directory.
	a.add("shop", "--encrypt", "Data.fs")
	require.NotEqual(t, old.ID(), a.key("etc/sites/shop/keys/writer.key").ID())
	club := "init " + a.install("club", "Data.fs") + " --encrypt"
	require.Contains(t, a.run(2, club+" -o etc/club.yaml"), "--encrypt makes new keys")
	t.Setenv("ZODBREPL_KEY", site.Absolute("etc/keys/writer.key"))
	require.Contains(t, a.run(2, club+" --storage club"), "ZODBREPL_KEY")
}

func TestARecoveryRefusesTheBlobDirectoryOfAnotherSite(t *testing.T) {
	a := newAgencyOfThree(t)
	require.NoError(t, os.Mkdir("first/blobs", 0o700))
	a.write("etc/zodbrepl.yaml", a.read("etc/zodbrepl.yaml")+"blobs: "+site.Absolute("first/blobs")+"\n")
	require.Contains(t, a.run(2, "recover --storage shop -o copy.fs --blobs first/blobs"), "database main")
}

func TestReferencesAreVerifiedWithinEachSite(t *testing.T) {
	a := newAgencyOfThree(t)
	commit := func(data string, records ...fixtures.Record) {
		require.NoError(t, os.Remove(data))
		g, err := fixtures.Create(data, fixtures.Options{NoSync: true})
		require.NoError(t, err)
		defer g.Close()
		_, err = g.Commit("", "", records...)
		require.NoError(t, err)
	}
	intoMain := graphtest.Raw("](U\x01nU\x04mainC\x08\x00\x00\x00\x00\x00\x00\x00\x7f\x86eQ")
	commit("club/Catalog.fs", graphtest.Mapping(0, "missing", intoMain))
	a.run(0, "backup --storage club.2 --replaced")

	out := a.run(0, "verify")
	require.Regexp(t, `other databases refer to missing objects.*club/Data.fs.*--storage club.main`, out)
	require.NotRegexp(t, `missing objects.*first/Data.fs|no other configured one has its name`, out)
}

func TestSitesThatAPersonHasWrittenIntoOneFileDoNotGoBackTogether(t *testing.T) {
	a := newAgency(t)
	a.run(0, "init "+a.install("first", "Data.fs"))
	a.install("shop", "Data.fs")
	a.write("etc/zodbrepl.yaml", a.read("etc/zodbrepl.yaml")+"  shop: {data: "+site.Absolute("shop/Data.fs")+
		", repository: "+site.Absolute("shop/target")+"}\n")
	a.run(0, "backup")

	require.Contains(t, a.run(2, "recover --in-place --at latest"), "shop is not in")
	a.run(0, "recover --in-place --at latest --storage default")
	if testkit.IsRoot(t) {
		a.write("etc/zodbrepl.yaml", strings.Replace(a.read("etc/zodbrepl.yaml"), "# Written by", "#", 1))
		require.NoError(t, os.Chown("shop/Data.fs", zope, zope))
		require.Contains(t, a.run(2, "recover --in-place --at latest"), "main and shop have different owners")
	}
}

func TestASiteIsRestoredAndGetsItsAlertsByItsName(t *testing.T) {
	a := newAgencyOfThree(t)
	pinged := newReceiver(t)
	a.run(0, "init --storage club --ping "+pinged.URL)
	require.Contains(t, a.read("etc/sites/club/zodbrepl.yaml"), pinged.URL)
	require.NotContains(t, a.read("etc/sites/shop/zodbrepl.yaml")+a.read("etc/zodbrepl.yaml"), pinged.URL)

	// Another host, which has a site already, knows the club by another name.
	t.Setenv("ZODBREPL_CONFIG", site.Absolute("new/etc/zodbrepl.yaml"))
	t.Setenv("ZODBREPL_NODE_NAME", "new")
	a.add("other", "", "Data.fs")
	require.NoError(t, os.MkdirAll("new/club", 0o700))
	conf := writeZEOConf(t, "new", site.Absolute("new/club/Data.fs"), site.Absolute("new/club/Catalog.fs"))
	t.Setenv(app.NowVariable, time.Now().Add(time.Minute).Format(time.RFC3339))
	a.run(0, "init "+conf+" --storage society -r new/repo --target club/target --restore --old-master-off")
	requireRestored(t, "club/Data.fs", "new/club/Data.fs")
	requireRestored(t, "club/Catalog.fs", "new/club/Catalog.fs")
	require.Equal(t, []string{"other", "society.2", "society.main"}, a.databasesOf("backup"))
}

func TestInitMakesTheDirectoriesOfSeveralDatabasesInAnEncryptedTarget(t *testing.T) {
	a := newAgency(t)
	a.add("club", "--encrypt", "Data.fs", "Catalog.fs")
	a.run(0, "backup")
	require.Regexp(t, `target/main, .*target/2$`, a.key("etc/sites/club/keys/writer.key").Purpose())
	a.run(0, "drill -r club/target/2 --key etc/sites/club/keys/recovery.key")
}
