package main

import (
	"bytes"
	"context"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"zodbrepl/cmd/zodbrepl/internal/app"
	"zodbrepl/cmd/zodbrepl/internal/setup"
	"zodbrepl/cmd/zodbrepl/internal/setup/units"
	"zodbrepl/cmd/zodbrepl/internal/site"
	"zodbrepl/internal/sys/crashpoint"
	"zodbrepl/internal/testing/s3test"
	"zodbrepl/internal/testing/sshtest"
	"zodbrepl/internal/testing/testkit"
	"zodbrepl/restore/node"
)

// hosts are the directories a, which has a site, b and c. In a command line, ONA and so on are the options of init for
// one of them. Each has a systemd that runs the service.
type hosts struct {
	*offsite
	store    *s3test.Memory // has BUCKET
	current  string
	services map[string]*process
	enabled  []string // old units
}

func newHosts(t *testing.T) *hosts {
	s, store := withBucket(t)
	h := &hosts{offsite: s, store: store, services: map[string]*process{}}
	t.Setenv("TZ", "Europe/Berlin")
	for _, name := range []string{"a", "b", "c"} {
		dir := site.Absolute(name)
		h.write(name+"/zeo.conf", "<filestorage 1>\npath "+dir+"/Data.fs\nblob-dir "+dir+"/blobs\n</filestorage>\n")
		h.write(name+"/etc/z.yaml", "node-name: "+name+"\nscratch: "+t.TempDir()+"\n")
		h.words["ON"+strings.ToUpper(name)] = name + "/zeo.conf -r " + name + "/repo -o " + name + "/etc/z.yaml"
	}
	h.useSystemd(t.TempDir())
	t.Cleanup(func() { // the search for secrets follows, and knows only the files of keys
		stored, _ := filepath.Glob("?/etc/access-keys/*")
		for _, path := range stored {
			require.NoError(t, os.Remove(path))
		}
	})
	return h
}

func (h *hosts) write(path, text string) {
	require.NoError(h.t, os.MkdirAll(filepath.Dir(path), 0o755))
	require.NoError(h.t, os.WriteFile(path, []byte(text), 0o644))
}

func (h *hosts) useSystemd(root string) {
	h.write(root+"/run/systemd/system/.keep", "")
	h.write(root+"/lib/systemd/system/"+units.Template, "")
	before := setup.Systemd
	h.t.Cleanup(func() { setup.Systemd = before })
	setup.Systemd = units.Systemd{Root: root, Systemctl: h.systemctl}
}

func (h *hosts) systemctl(_ context.Context, args ...string) (string, error) {
	switch last := args[len(args)-1]; {
	case args[0] == "show" && slices.Contains(h.enabled, last):
		return "UnitFileState=enabled\n", nil
	case args[0] == "disable":
		h.enabled = slices.DeleteFunc(h.enabled, func(unit string) bool { return slices.Contains(args, unit) })
	case args[0] == "start" && h.services[h.current] == nil:
		isKey := func(variable string) bool { return strings.Contains(variable, "ACCESS_KEY") }
		h.services[h.current] = startWith(h.t, slices.DeleteFunc(os.Environ(), isKey), "run", "--storage", "main",
			"--config", site.Absolute(h.current+"/etc/z.yaml"))
		name := h.current
		h.t.Cleanup(func() { h.lose(name) })
	}
	return "", nil
}

// init runs init on a host.
func (h *hosts) init(name string, code int, options string) string {
	h.t.Helper()
	h.current = name
	return h.run(code, "init ON"+strings.ToUpper(name)+" "+options)
}

func (h *hosts) lose(name string) {
	if p := h.services[name]; p != nil {
		delete(h.services, name)
		h.stop(p)
	}
}

func (h *hosts) config(name string) string { return string(h.read(name + "/etc/z.yaml")) }

// copyKey stores the recovery.key of a as copy.key.
func (h *hosts) copyKey() { h.write("copy.key", string(h.read("a/etc/keys/recovery.key"))) }

func TestInitSetsUpAMasterAStandbyAndTheirSuccessor(t *testing.T) {
	h := newHosts(t)
	h.write("a/etc/z.yaml", h.config("a")+"keep-within: 90d\n")
	out := h.init("a", 0, "--target BUCKET --encrypt --start")
	require.Regexp(t, `trial +recovered Data.fs .* and 1 blob from s3://`, out)
	require.Regexp(t, `(?s)time-zone: Europe/Berlin.*prune-targets: true.*patches=yes.*keys/writer.key`, h.config("a"))
	require.Contains(t, out, "--key COPY")
	h.copyKey()

	t.Setenv("TZ", "UTC")
	require.Regexp(t, `(?s)--standby.*--restore`, h.init("b", 2, "--target BUCKET --key copy.key --start"))
	require.Contains(t, h.init("b", 2, "--target BUCKET --encrypt --standby --start"), "give their recovery.key")
	require.Contains(t, h.init("b", 2, "--target BUCKET --key a/etc/keys/writer.key --standby"), "must decrypt")
	require.NoDirExists(t, "b/etc/keys")
	for range 2 {
		h.init("b", 0, "--target BUCKET --key copy.key --standby --start")
	}
	require.True(t, same(t, "a/Data.fs", "b/Data.fs"))
	require.Regexp(t, `(?s)Europe/Berlin.*keep-within: 90d\n#.*prune-targets: true.*patches=yes.*b/etc/keys/recovery`,
		h.config("b"))

	require.Contains(t, h.init("a", 3, "--target BUCKET --key copy.key --standby"), "rejoin")
	require.Contains(t, h.init("b", 3, "--target BUCKET --key copy.key --restore"), "promote")

	h.lose("a")
	h.lose("b")
	for range 2 {
		h.init("c", 0, "--target BUCKET --key copy.key --restore --start --old-master-off")
	}
	requireRestored(t, "a/Data.fs", "c/Data.fs")
	require.Equal(t, blobsIn(t, "a/blobs"), blobsIn(t, "c/blobs"))
	require.Contains(t, h.config("c"), "keep-within: 90d")
	require.NoFileExists(t, "c/etc/keys/recovery.key")
	status := h.run(0, "status --config c/etc/z.yaml")
	require.Regexp(t, `^OK`, status)
	require.NotContains(t, status, "b/Data.fs")
}

func TestInitRemovesRecoveryKeyOnlyForACopy(t *testing.T) {
	h := newHosts(t)
	h.init("a", 0, "--target TARGET --encrypt")
	const left, line = "a/etc/keys/recovery.key", "init -o a/etc/z.yaml --key "
	require.NoError(t, os.Link(left, "link.key"))
	for _, wrong := range []string{left, "link.key", "keys/recovery.key", "a/etc/keys/writer.key"} {
		h.run(2, line+wrong)
		require.FileExists(t, left, wrong)
	}
	h.init("a", 0, "--target TARGET --key "+left+" --encrypt")
	require.FileExists(t, left)

	h.copyKey()
	require.Contains(t, h.run(0, line+"copy.key"), "was removed")
	require.NoFileExists(t, left)
	h.init("a", 0, "--target TARGET --encrypt")
	require.NoFileExists(t, left, "a repetition makes no new keys")
	h.run(0, "backup --config a/etc/z.yaml")
	h.requireRecovered("-r TARGET --key copy.key")
}

func TestACopyReplacesTheRecoveryKeyOfAPromotedHost(t *testing.T) {
	h := newHosts(t)
	h.init("a", 0, "--target TARGET --encrypt")
	h.run(0, "backup --config a/etc/z.yaml")
	h.copyKey()
	h.init("b", 0, "--target TARGET --key copy.key --standby")
	h.run(0, "watch --once --config b/etc/z.yaml")
	h.run(3, "init -o b/etc/z.yaml --key copy.key")

	h.run(0, "promote --config b/etc/z.yaml")
	h.run(0, "init -o b/etc/z.yaml --key copy.key")
	require.NoFileExists(t, "b/etc/keys/recovery.key")
	h.run(0, "backup --config b/etc/z.yaml")
	require.Regexp(t, "^OK", h.run(0, "status --config b/etc/z.yaml"))
}

func TestTheKeysOfAnAddedTargetGetTheirOwnReminder(t *testing.T) {
	h := newHosts(t)
	h.init("a", 0, "--target TARGET --key keys/writer.key")
	require.Contains(t, h.init("a", 0, "--target BUCKET --encrypt"), "Copy "+site.Absolute("a/etc/keys/recovery.key"))
	h.copyKey()
	require.Contains(t, h.run(0, "init -o a/etc/z.yaml --key copy.key"), "was removed")
	h.run(0, "backup --config a/etc/z.yaml")
	h.requireRecovered("-r BUCKET --key copy.key")
	h.requireRecovered("-r TARGET --key keys/recovery.key")
}

func TestInitStoresOnlyAnAccessKeyThatWorks(t *testing.T) {
	h := newHosts(t)
	setup.Systemd.Root = t.TempDir()
	id := os.Getenv("AWS_ACCESS_KEY_ID")
	t.Setenv("AWS_ACCESS_KEY_ID", "")
	require.Contains(t, h.init("a", 1, "--target BUCKET --encrypt --start"), "AWS_ACCESS_KEY_ID")
	require.NoDirExists(t, "a/etc/keys")

	h.store.With(func(c *s3test.Contents) {
		c.Intercept = func(r *s3test.Request) s3test.Fault {
			if strings.Contains(r.Header.Get("Authorization"), "mistyped") {
				return s3test.Fault{Status: http.StatusForbidden, Code: "InvalidAccessKeyId"}
			}
			return s3test.Fault{}
		}
	})
	t.Setenv("AWS_ACCESS_KEY_ID", "mistyped")
	h.init("a", 1, "--target BUCKET --encrypt --start")
	require.NoDirExists(t, "a/etc/access-keys")

	t.Setenv("AWS_ACCESS_KEY_ID", id)
	out := h.init("a", 0, "--target BUCKET --encrypt --start")
	require.Regexp(t, `(?m)^  \S+ run --storage main`, out, "there is no systemd")
	t.Setenv("AWS_ACCESS_KEY_ID", "mistyped")
	require.Contains(t, h.init("a", 0, "--target BUCKET --encrypt --start"), "is not stored")
	t.Setenv("AWS_ACCESS_KEY_ID", "")
	h.run(0, "backup --config a/etc/z.yaml")
}

func TestInitPrunesNoTargetWhoseRetentionItDoesNotKnow(t *testing.T) {
	h := newHosts(t)
	h.run(0, "backup A -r repo")
	require.Contains(t, h.init("b", 0, "--target repo --standby"), "does not record the retention")
	require.Contains(t, h.config("b"), "prune: false\nprune-targets: false")
	require.NotContains(t, h.config("b"), "keep-")
}

func TestInitOfAMasterPrunesOnlyItsRepositoryIfATargetCannotBeRead(t *testing.T) {
	h := newHosts(t)
	h.run(0, "backup A -r repo --target BUCKET --key keys/writer.key")
	require.Contains(t, h.init("a", 1, "--target BUCKET --key none"), "earlier backups, so prune-targets is off")
	require.Regexp(t, `(?s)keep-within: 14d.*prune: true\nprune-targets: false`, h.config("a"))
}

func TestPlainInitTakesTheRetentionOfTheSiteAndOffersBothRoles(t *testing.T) {
	h := newHosts(t)
	h.write("a/etc/z.yaml", h.config("a")+"keep-yearly: 7\n")
	h.init("a", 0, "--target TARGET")
	h.run(0, "backup --config a/etc/z.yaml")
	out := h.init("b", 0, "--target TARGET")
	require.Regexp(t, `do not start the server.*--standby.*--restore`, out)
	require.Contains(t, out, "retention   keep-yearly 7\n")
	require.NoFileExists(t, node.StatePath("b/Data.fs"))
}

func TestInitWritesTheSameConfigurationWithAndWithoutStartAndUndoesNoEdit(t *testing.T) {
	h := newHosts(t)
	setup.Systemd.Root = t.TempDir()
	before := h.config("a")
	h.init("a", 0, "--target BUCKET --key none")
	plain := h.config("a")
	require.Regexp(t, `(?s)time-zone: Europe/Berlin.*prune-targets: true`, plain)
	h.write("a/etc/z.yaml", before)
	h.init("a", 0, "--target BUCKET --key none --start")
	require.Equal(t, plain, h.config("a"))

	h.replaceFirst("a/etc/z.yaml", "prune-targets: true", "prune-targets: false")
	h.run(0, "init -o a/etc/z.yaml --start")
	require.Contains(t, h.config("a"), "prune-targets: false")
}

func TestARestoreAdoptsNothingWhileTheMasterBacksUp(t *testing.T) {
	h := newHosts(t)
	h.init("a", 0, "--target TARGET --encrypt")
	h.run(0, "backup --config a/etc/z.yaml")
	h.copyKey()
	const options = "--target TARGET --key copy.key --restore"

	t.Setenv("ZODBREPL_NOW", time.Now().Add(time.Hour).UTC().Format(time.RFC3339))
	require.Contains(t, h.init("c", 3, options), "--old-master-off", "cron may still come")
	require.NoFileExists(t, "c/Data.fs")

	for _, when := range []string{"init: recovered", "init: before the adoption"} {
		ctx := crashpoint.With(t.Context(), func(point string) {
			if point == when {
				h.upload(2, "second")
				h.run(0, "backup --config a/etc/z.yaml")
			}
		})
		var out bytes.Buffer
		args := strings.Fields(h.expand("zodbrepl init ONC --old-master-off " + options))
		require.Equal(t, 3, reviewed(ctx, args, &out, &out), "%s: %s", when, &out)
		require.Contains(t, out.String(), "is still backing up")
	}
	h.upload(3, "third")
	h.run(0, "backup --config a/etc/z.yaml")
}

func TestARestoreWorksWithoutBlobsAndKeepsAnotherSite(t *testing.T) {
	h := newHosts(t)
	require.NoError(t, os.WriteFile("a/Data.fs", h.read(filepath.Join(sources, "fixtures/data/plain.fs")), 0o640))
	h.write("b/zeo.conf", "<filestorage 1>\npath "+site.Absolute("b/Data.fs")+"\n</filestorage>\n")
	h.run(0, "backup --data a/Data.fs -r repo --target TARGET")
	const options = "--target TARGET --restore --old-master-off"

	require.NoError(t, grow("b/Data.fs", true, 1, 300, "", false))
	other := h.read("b/Data.fs")
	h.init("b", 1, options)
	require.Equal(t, other, h.read("b/Data.fs"))
	require.NoError(t, os.Remove("b/Data.fs"))

	for _, hosts := range [][2]string{{"a", "b"}, {"b", "c"}} { // c has a blob-dir, and no blob
		lost, name := hosts[0], hosts[1]
		require.Contains(t, h.init(name, 0, options), "Start the server")
		requireRestored(t, lost+"/Data.fs", name+"/Data.fs")
		h.run(0, "backup --config "+name+"/etc/z.yaml")
	}

	serverRuns(t, "c/Data.fs")
	require.NotContains(t, h.init("c", 0, options), "Start the server")
}

func TestARestoreTakesTheNewestCopyAlsoOverSFTP(t *testing.T) {
	testkit.Long(t, "it sets up three hosts with two targets")
	h, server, home := newHosts(t), sshtest.Start(t, sshtest.Options{Dir: t.TempDir()}), sshtest.NewHome(t)
	home.Trust(server)
	home.AddKey("id_ed25519", server.Key)
	h.words["SFTP"] = server.URL(server.Dir)
	h.init("a", 0, "--target BUCKET --target SFTP --encrypt --start")
	h.lose("a")
	h.copyKey()
	h.upload(2, "second")
	h.run(0, "backup --config a/etc/z.yaml --target SFTP")

	h.init("b", 0, "--target SFTP --key copy.key --standby --start")
	h.lose("b")
	const options = "--target BUCKET --target SFTP --key copy.key --restore --old-master-off"
	h.init("c", 0, options)
	require.True(t, same(t, "a/Data.fs", "b/Data.fs"))
	requireRestored(t, "a/Data.fs", "c/Data.fs")

	h.blobSite.data, h.blobSite.blobs = "c/Data.fs", "c/blobs"
	h.upload(3, "third")
	h.run(0, "backup --data c/Data.fs --blobs c/blobs -r c/repo --node-name c")
	require.NoError(t, os.Rename("c/Data.fs", "out/Data.fs"))
	h.init("c", 0, options)
	requireRestored(t, "out/Data.fs", "c/Data.fs") // only the repository had the last commit
}

// dieAt runs init up to its nth crash point, and reports whether it has come that far.
func (h *hosts) dieAt(n int, line string) (hasDied bool) {
	ctx := crashpoint.With(h.t.Context(), func(point string) {
		if !strings.HasPrefix(point, "init: ") {
			return
		}
		if n--; n == 0 {
			hasDied = true
			panic(point)
		}
	})
	defer func() {
		if hasDied {
			_ = recover()
		}
	}()
	require.Zero(h.t, reviewed(ctx, strings.Fields(h.expand("zodbrepl init "+line)), io.Discard, io.Discard))
	return false
}

func TestAGuidedInitThatDiesAnywhereIsFinishedByTheNext(t *testing.T) {
	testkit.Long(t, "it sets up three hosts for each crash point")
	for n, hasDied := 1, true; hasDied; n++ {
		t.Run("", func(t *testing.T) {
			h := newHosts(t)
			hasDied = h.dieAt(n, "ONA --target BUCKET --encrypt")
			h.init("a", 0, "--target BUCKET --encrypt")
			require.Contains(t, h.config("a"), "prune-targets: true")
			h.run(0, "backup --config a/etc/z.yaml")
			h.copyKey()

			hasDied = h.dieAt(n, "ONB --target BUCKET --key copy.key --standby") || hasDied
			h.init("b", 0, "--target BUCKET --key copy.key --standby")
			h.run(0, "watch --once --config b/etc/z.yaml")

			const restore = "--target BUCKET --key copy.key --restore --old-master-off"
			hasDied = h.dieAt(n, "ONC "+restore) || hasDied
			h.init("c", 0, restore)
			requireRestored(t, "a/Data.fs", "c/Data.fs")
			require.Contains(t, h.config("c"), "prune-targets: true")
			require.NotContains(t, h.run(0, "status --config c/etc/z.yaml"), "b/Data.fs")
			h.run(0, "backup --config c/etc/z.yaml")
		})
	}
}

func TestInitConvertsAHostWithItsOwnConfiguration(t *testing.T) {
	h := newHosts(t)
	h.current, h.enabled = "a", []string{"zodbrepl-verify.timer", units.PruneTimer}
	h.write("a/etc/z.yaml", h.config("a")+h.expand("data: "+site.Absolute(h.data)+"\nblobs: "+site.Absolute(h.blobs)+
		"\nrepository: "+site.Absolute("repo")+"\ntargets: [TARGET]\nkeep: {last: 9} # ours\n"+
		"after-promote: systemctl start zodbrepl-backup.timer\n"))
	h.write(setup.Systemd.Root+"/etc/cron.d/zodbrepl", "* * * * * zope zodbrepl backup\n")
	h.run(0, "backup --config a/etc/z.yaml")

	out := h.run(0, "init -o a/etc/z.yaml --start")
	require.Empty(t, h.enabled)
	require.Regexp(t, `(?s)cron.d/zodbrepl runs zodbrepl.*after-promote in .* names an old unit`, out)
	require.Contains(t, h.config("a"), "keep: {last: 9} # ours\n")
	require.Contains(t, h.config("a"), "prune: true")
	require.NotContains(t, h.config("a"), "prune-targets")
}

func TestInitContinuesAfterCtrlCAndAnUnfinishedFirstShipment(t *testing.T) {
	h := newHosts(t)
	h.init("a", 0, "--target TARGET")
	h.run(0, "backup --config a/etc/z.yaml")
	entries, err := filepath.Glob(h.dir + "/log/00001-*")
	require.NoError(t, err)
	for _, unsent := range append(entries[1:], h.dir+"/hints") {
		require.NoError(t, os.RemoveAll(unsent))
	}

	ctx, ctrlC := context.WithCancel(t.Context())
	setup.Systemd.Systemctl = func(_ context.Context, args ...string) (string, error) {
		if args[0] == "start" {
			ctrlC()
		}
		return "", nil
	}
	var out bytes.Buffer
	require.Equal(t, 1, reviewed(ctx, strings.Fields("zodbrepl init -o a/etc/z.yaml --start"), &out, &out))
	require.Contains(t, out.String(), "the service is still at work")
}

func TestInitIgnoresNoOptionOfAConfiguredTarget(t *testing.T) {
	h := newHosts(t)
	h.init("a", 0, "--target BUCKET&keep-last=3 --encrypt")
	require.Contains(t, h.init("a", 2, "--target BUCKET&keep-last=9 --encrypt"), "with other options")
}

func TestInitReportsAServiceThatCannotBackUp(t *testing.T) {
	h := newHosts(t)
	defer func(before time.Duration) { setup.ServicePatience = before }(setup.ServicePatience)
	setup.ServicePatience = 0
	setup.Systemd.Systemctl = func(context.Context, ...string) (string, error) { return "", nil }
	require.Contains(t, h.init("a", 1, "--target TARGET --start"), "does not run")
}

// mailAndPing puts a program mail on the PATH, which appends to the returned file, and starts a dead man's switch.
func mailAndPing(t *testing.T, dir string) (mails, url string, pings *atomic.Int64) {
	mails, pings = dir+"/mails", &atomic.Int64{}
	syscall.ForkLock.RLock()
	err := os.WriteFile(dir+"/mail", []byte("#!/bin/sh\necho \"$3\" >>"+mails+"\n"), 0o755)
	syscall.ForkLock.RUnlock()
	require.NoError(t, err)
	t.Setenv("PATH", dir+":"+os.Getenv("PATH"))

	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if pings.Add(1); strings.Contains(r.URL.Path, "wrong") {
			w.WriteHeader(http.StatusNotFound)
		}
	}))
	t.Cleanup(server.Close)
	return mails, server.URL, pings
}

func TestInitChangesOnlyAlertsThatWork(t *testing.T) {
	h := newHosts(t)
	const line = "init -o a/etc/z.yaml "
	mails, url, pings := mailAndPing(t, t.TempDir())
	require.Contains(t, h.run(2, line+"--mail root"), "set this host up first")
	h.init("a", 0, "--target TARGET")
	before := h.config("a")

	h.run(2, line+"--mail=-f")
	h.run(2, line+"--ping example.org")
	require.NotContains(t, h.run(1, line+"--ping "+url+"/wrong-secret"), "wrong-secret")
	require.Equal(t, before, h.config("a"))

	pings.Store(0)
	for _, name := range []string{"o'ps", "root"} {
		require.NotContains(t, h.run(0, line+"--mail "+name+" --ping "+url+"/secret-"+name), "secret-")
	}
	require.Equal(t, "o'ps\nroot\n", string(h.read(mails)))
	require.EqualValues(t, 2, pings.Load())
	added := slices.DeleteFunc(strings.Split(h.config("a"), "\n"), func(l string) bool {
		return slices.Contains(strings.Split(before, "\n"), l)
	})
	require.Regexp(t, `^notify: .* root\W?\nping-run: .*/secret-root\W?$`, strings.Join(added, "\n"))
	fi, err := os.Stat("a/etc/z.yaml")
	require.NoError(t, err)
	require.Zero(t, fi.Mode()&0o007)

	h.replaceFirst("a/etc/z.yaml", "mail -s", "page -s")
	require.Contains(t, h.run(2, line+"--mail root"), "your own setting")
	t.Setenv("PATH", t.TempDir())
	require.Contains(t, h.run(1, line+"--mail root"), "no program mail")
}

func TestWhatRootSetsUpIsPrivateAndWorksForTheOwner(t *testing.T) {
	a := newAccounts(t, 0o077)
	_, url, _ := mailAndPing(t, t.TempDir())
	as := func(user int, line string) {
		t.Helper()
		cmd := a.command(t.Context(), user, line)
		cmd.Env = append(cmd.Env, "ZODBREPL_MIN_FREE=1M")
		out, err := cmd.CombinedOutput()
		require.NoError(t, err, "%s: %s", line, out)
	}
	require.NoError(t, os.Mkdir(a.path("share"), 0o700))
	require.NoError(t, os.Chown(a.path("share"), zope, zope))
	as(0, "init "+writeZEOConf(t, a.dir, a.path("one/Data.fs"))+" -r one/repo --target share -o etc1/z --encrypt")
	as(0, "init -o etc1/z --ping "+url)
	as(zope, "backup --config etc1/z")

	require.NoError(t, os.Rename(a.path("etc1/keys/recovery.key"), a.path("root.key")))
	require.NoError(t, os.Chown(a.path("root.key"), 0, 0))
	as(0, "init "+writeZEOConf(t, a.dir, a.path("two/Data.fs"))+" -r two/repo --target share -o etc2/z "+
		"--key root.key --standby")
	as(zope, "watch --once --config etc2/z")

	for path, want := range map[string][2]uint32{"etc1/keys": {zope, 0o700}, "etc1/keys/writer.key": {zope, 0o600},
		"etc2/keys/recovery.key": {zope, 0o600}, "etc1/z": {0, 0o640}} {
		fi, err := os.Stat(a.path(path))
		require.NoError(t, err)
		require.Equal(t, want, [2]uint32{app.UIDOf(fi), uint32(fi.Mode().Perm())}, path)
	}
}
