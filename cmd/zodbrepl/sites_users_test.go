package main

import (
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/cmd/zodbrepl/internal/service"
	"zodbrepl/cmd/zodbrepl/internal/site"
	"zodbrepl/internal/testing/s3test"
)

// customers is an agency whose sites have different users. Everybody may read their Data.fs, as ZEO leaves it.
type customers struct {
	agency
	binary string
	uids   map[string]uint32
}

func newCustomers(t *testing.T) customers {
	binary := newAccounts(t, 0o022).binary
	c := customers{newAgency(t), binary, map[string]uint32{"first": 12351, "shop": 12352, "club": 12353}}
	require.NoError(t, os.Chmod(".", 0o755))
	require.NoError(t, os.Chmod("etc", 0o755))
	return c
}

// installFor gives a site to its user and a group, and returns the options of init for it.
func (c customers) installFor(name string, gid uint32) string {
	options := c.install(name, "Data.fs")
	require.NoError(c, os.Chmod(name, 0o755))
	for _, path := range []string{name, name + "/target", name + "/Data.fs"} {
		require.NoError(c, os.Chown(path, int(c.uids[name]), int(gid)))
	}
	return options
}

// as returns a shell command of root, for the name "", or of the user of a site.
func (c customers) as(name, script string) *exec.Cmd {
	cmd := exec.Command("sh", "-c", script)
	cmd.Env = append(os.Environ(), "PATH="+filepath.Dir(c.binary)+":/usr/bin:/bin", "HOME=/nonexistent",
		"XDG_STATE_HOME=")
	cmd.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: c.uids[name], Gid: c.uids[name]}}
	return cmd
}

func (c customers) sh(name string, code int, script string) string {
	c.Helper()
	cmd := c.as(name, script)
	out, _ := cmd.CombinedOutput()
	require.Equal(c, code, cmd.ProcessState.ExitCode(), "%s: %s: %s", name, script, out)
	return string(out)
}

func TestNoUserOfASiteCanReadOrStopAnother(t *testing.T) {
	c := newCustomers(t)
	c.sh("", 0, "zodbrepl init --encrypt "+c.installFor("first", c.uids["first"]))
	c.sh("", 0, "zodbrepl backup; touch first/Data.fs.zodbrepl-pause")
	require.NoError(t, os.Chown("first/Data.fs.zodbrepl-pause", 12351, 12351))
	c.write("etc/environment", "AWS_SECRET_ACCESS_KEY=of the first site\n")
	for _, name := range []string{"shop", "club"} {
		c.sh("", 0, "umask 0; zodbrepl init --encrypt --storage "+name+" "+c.installFor(name, c.uids[name]))
	}

	for name := range c.uids {
		c.sh(name, 0, "zodbrepl backup && zodbrepl prune") // each sees only his own site
		run := c.as(name, "exec zodbrepl run")
		require.NoError(t, run.Start())
		t.Cleanup(func() {
			_ = run.Process.Signal(syscall.SIGTERM)
			_ = run.Wait()
		})
		until(t, "the service runs", func() bool { return service.Runs(site.Absolute(name + "/Data.fs")) })
	}
	resume, err := service.Pause(t.Context(), site.Absolute("shop/Data.fs"), "test")
	require.NoError(t, err)
	resume()

	for name := range c.uids {
		own := map[string]string{"first": "etc/(zodbrepl.yaml|environment|keys/.*)", "shop": "etc/sites/shop/.*",
			"club": "etc/sites/club/.*"}[name]
		readable := c.sh(name, 0, "find . -type f -readable -o -type d -writable -o -type f -writable 2>&- || :")
		require.Contains(t, readable, "writer.key")
		for path := range strings.FieldsSeq(readable) {
			require.Regexp(t, `^\./(`+own+`|`+name+`(/.*)?|\w+/(Data.fs|zeo.conf)|etc/(sites/`+name+`/)?keys)$`, path,
				"the user of %s", name)
		}
		c.sh(name, 1, "test -w etc/zodbrepl.yaml -o -w etc/sites/shop -o -w etc/sites/shop/zodbrepl.yaml")
	}
	require.Contains(t, c.sh("club", 1, "zodbrepl status --storage shop"), "as the user of that site")
	require.Regexp(t, `^main +\w+.*\nclub +\w+.*\nshop `, c.sh("", 0, "zodbrepl status"))
}

func TestInitRefusesSitesWhoseUsersCouldReadEachOther(t *testing.T) {
	c := newCustomers(t)
	c.sh("", 0, "zodbrepl init "+c.installFor("first", c.uids["first"]))

	const addShop = "zodbrepl init --storage shop "
	require.Contains(t, c.sh("", 3, addShop+c.installFor("shop", c.uids["first"])), "is in the group 12351")

	options := c.installFor("shop", c.uids["shop"])
	c.sh("", 0, "chgrp 12351 shop/target; chmod 770 shop/target")
	require.Contains(t, c.sh("", 3, addShop+options), "could read the backups of shop")
	require.NoDirExists(t, "etc/sites")
}

func TestInitGivesNoSiteTheAccessKeyOfAnother(t *testing.T) {
	c := newCustomers(t)
	store := s3test.StartMemory(t)
	add := func(name string) string {
		c.installFor(name, c.uids[name])
		return "zodbrepl init " + name + "/zeo.conf -r " + name + "/repo --encrypt --storage " + name +
			" --target '" + store.URL(name) + "'"
	}
	c.sh("", 0, add("shop"))
	require.Contains(t, c.sh("", 3, add("club")), "the site shop has this access key")
	require.NoDirExists(t, "etc/sites/club")

	c.sh("", 0, "AWS_ACCESS_KEY_ID=of-the-club "+add("club"))
	const withoutKey = "unset AWS_ACCESS_KEY_ID AWS_SECRET_ACCESS_KEY; "
	c.sh("", 0, withoutKey+"zodbrepl backup")
	c.sh("club", 0, withoutKey+"zodbrepl ship")
	c.sh("club", 2, "cat etc/sites/shop/access-keys/* || exit 2")
}

func TestAnotherSitesUserGetsOnlyTheStatusCodesOfThePage(t *testing.T) {
	c := newCustomers(t)
	for _, name := range []string{"shop", "club"} {
		c.sh("", 0, "zodbrepl init --storage "+name+" "+c.installFor(name, c.uids[name])+"; zodbrepl backup")
	}
	address := addressOf(t, start(t, "serve", "--http", ":0"))
	url := "http://" + address
	until(t, "the status", func() bool {
		code, _ := httpGet(t, url+"/healthz")
		return code == http.StatusOK
	})

	for path, want := range map[string]int{"/healthz?format=json": 200, "/role?storage=shop&format=json": 200,
		"/metrics": 403, "/status": 403, "/": 403} {
		_, ofRoot := httpGet(t, url+path)
		require.Regexp(t, "shop|master", ofRoot, path)

		conn := dialAs(t, c.uids["club"], address)
		fmt.Fprintf(conn, "GET %s HTTP/1.0\r\n\r\n", path)
		answer, err := io.ReadAll(conn)
		require.NoError(t, err)
		require.Regexp(t, fmt.Sprintf("^HTTP/1.0 %d ", want), string(answer), path)
		require.NotRegexp(t, "shop|master", string(answer), path)
	}
}
