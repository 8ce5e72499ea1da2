//go:build interop

package container

import (
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"
)

type object = map[string]any

// image is an unpacked image, with the process of its configuration.
type image struct {
	root    string
	mounts  []object
	Process struct {
		Args, Env []string
		Cwd       string
		User      object
	}
}

// unpack lets umoci verify and unpack the image of this name in an archive.
func unpack(t *testing.T, archive, name string) image {
	t.Helper()
	layout, bundle := t.TempDir(), t.TempDir()
	run(t, "skopeo", "copy", "oci-archive:"+archive+":"+name, "oci:"+layout+":image")
	run(t, "umoci", "unpack", "--image", layout+":image", bundle)
	i := image{root: filepath.Join(bundle, "rootfs")}
	require.NoError(t, json.Unmarshal(read(t, filepath.Join(bundle, "config.json")), &i))
	return i
}

const zeoConf = `<zeo>
address 0.0.0.0:8100
pid-filename /app/var/zeo.pid
</zeo>
<filestorage 1>
path /data/filestorage/Data.fs
blob-dir /data/blobstorage
</filestorage>
`

// zeoImage stands for plone/plone-zeo: the ZEO of .venv with the user, paths and port of that image. As there, process
// 1 is a shell that does not pass signals on.
func zeoImage(t *testing.T) image {
	t.Helper()
	venv := absolute(t, ".venv")
	python := venv + "/bin/python"
	i := image{root: t.TempDir(), mounts: []object{tmpfs("/app/var"), tmpfs("/tmp")}}
	require.NoError(t, os.WriteFile(filepath.Join(i.root, "zeo.conf"), []byte(zeoConf), 0o644))
	run(t, "install", "-d", "-m", "1777", i.root+"/app/var", i.root+"/tmp") // a tmpfs gets the mode of its mount point
	prefix := run(t, python, "-c", "import sys; print(sys.base_prefix)")
	for _, dir := range []string{"/usr", "/bin", "/lib", "/lib64", venv, prefix} {
		if _, err := os.Stat(dir); err == nil {
			i.mounts = append(i.mounts, bind(dir, dir, true))
		}
	}
	i.Process.Args = []string{"bash", "-c",
		`mkdir -p /data/{file,blob}storage && "$0" -m ZEO.runzeo -C /zeo.conf; exit`, python}
	i.Process.Env, i.Process.Cwd = []string{"PATH=/usr/bin:/bin"}, "/"
	i.Process.User = object{"uid": plone, "gid": plone}
	return i
}

func tmpfs(path string) object {
	return object{"type": "tmpfs", "source": "tmpfs", "destination": path}
}

func bind(source, path string, readOnly bool) object {
	options := []string{"bind"}
	if readOnly {
		options = append(options, "ro")
	}
	return object{"type": "bind", "source": source, "destination": path, "options": options}
}

// container has a read-only root, no capabilities, a PID namespace and a host name of its own, and the network of the
// goroutine that started it.
type container struct {
	*process
	id, bundle string
}

var started atomic.Int32

func (i image) start(t *testing.T, args, env []string, mounts []object) *container {
	t.Helper()
	c := &container{id: fmt.Sprintf("container-%d-%d", os.Getpid(), started.Add(1)), bundle: t.TempDir()}
	config, err := json.Marshal(object{
		"ociVersion": "1.0.2", "hostname": c.id, "root": object{"path": i.root, "readonly": true},
		"process": object{
			"args": slices.Concat(i.Process.Args, args), "env": slices.Concat(i.Process.Env, env),
			"cwd": i.Process.Cwd, "user": i.Process.User, "noNewPrivileges": true, "capabilities": object{},
		},
		"mounts": slices.Concat([]object{{"type": "proc", "source": "proc", "destination": "/proc"}, tmpfs("/dev")},
			i.mounts, mounts),
		"linux": object{"namespaces": []object{{"type": "pid"}, {"type": "mount"}, {"type": "uts"}, {"type": "ipc"}}},
	})
	require.NoError(t, err)
	require.NoError(t, os.WriteFile(filepath.Join(c.bundle, "config.json"), config, 0o644))
	c.process = start(t, c.runc("run", "--pid-file", "pid", c.id))
	t.Cleanup(func() { _ = c.runc("delete", "--force", c.id).Run() }) // runc removes one that has exited
	await(t, strings.Join(args, " ")+" starts", func() bool {
		_, err := os.Stat(filepath.Join(c.bundle, "pid"))
		return err == nil || c.hasEnded()
	})
	return c
}

func (c *container) runc(args ...string) *exec.Cmd {
	cmd := exec.Command("runc", append([]string{"--root", "state"}, args...)...)
	cmd.Dir = c.bundle
	return cmd
}

func (c *container) exec(command ...string) *exec.Cmd {
	return c.runc(append([]string{"exec", c.id}, command...)...)
}

// signal sends a signal to process 1, and returns its exit code.
func (c *container) signal(name string) int {
	c.t.Helper()
	output(c.t, c.runc("kill", c.id, name))
	return c.wait()
}

// awaitProbe waits until a probe succeeds.
func (c *container) awaitProbe(probe action) {
	c.t.Helper()
	var out []byte
	defer func() {
		if c.t.Failed() {
			c.t.Logf("the probe printed: %s", out)
		}
	}()
	await(c.t, fmt.Sprintf("the probe %v succeeds", probe), func() bool {
		require.False(c.t, c.hasEnded(), "%s has exited", c.id)
		switch {
		case probe.Exec.Command != nil:
			var err error
			out, err = c.exec(probe.Exec.Command...).CombinedOutput()
			return err == nil
		case probe.HTTP.Port != "":
			return get(probe.HTTP.Port, probe.HTTP.Path) == "200"
		case probe.TCP.Port != "":
			return listens(probe.TCP.Port)
		}
		return true
	})
}
