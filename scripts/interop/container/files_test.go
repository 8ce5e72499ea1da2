//go:build interop

package container

import (
	"bytes"
	"os"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"go.yaml.in/yaml/v3"
)

const (
	composeFile    = checkout + "/scripts/container/compose.yaml"
	kubernetesFile = checkout + "/scripts/container/statefulset.yaml"
)

// deployment is what one of the two files says.
type deployment struct {
	recover, backup, zeo service
	fsGroup              int // 0: a new volume is like its mount point in the image, as with Docker
	secretMode           os.FileMode
}

type service struct {
	image     string
	args, env []string
	mounts    []mount
	probe     action
	preStop   []string
}

type mount struct {
	Name     string
	Path     string `yaml:"mountPath"`
	ReadOnly bool   `yaml:"readOnly"`
}

// action is a probe or a hook. One of its fields is set.
type action struct {
	Exec struct{ Command []string }
	HTTP struct{ Path, Port string } `yaml:"httpGet"`
	TCP  struct{ Port string }       `yaml:"tcpSocket"`
}

// readCompose also requires the order in which a site starts and stops its containers.
func readCompose(t *testing.T) deployment {
	type conditions map[string]struct{ Condition string }
	var file struct {
		Services map[string]struct {
			Image                   string
			Command, Volumes, Tmpfs []string
			Environment             map[string]string
			Healthcheck             struct{ Test []string }
			ReadOnly                bool       `yaml:"read_only"`
			DependsOn               conditions `yaml:"depends_on"`
		}
	}
	require.NoError(t, yaml.Unmarshal(read(t, composeFile), &file))
	require.Equal(t, conditions{"recover": {"service_completed_successfully"}}, file.Services["backup"].DependsOn)
	require.Equal(t, conditions{"recover": {"service_completed_successfully"}, "backup": {"service_started"}},
		file.Services["zeo"].DependsOn)
	convert := func(name string) service {
		c := file.Services[name]
		require.Equal(t, name != "zeo", c.ReadOnly)
		s := service{image: c.Image, args: c.Command}
		for name, value := range c.Environment {
			s.env = append(s.env, name+"="+value)
		}
		for _, volume := range c.Volumes {
			volume, readOnly := strings.CutSuffix(volume, ":ro")
			name, path, _ := strings.Cut(volume, ":")
			s.mounts = append(s.mounts, mount{name, path, readOnly})
		}
		for _, path := range c.Tmpfs {
			s.mounts = append(s.mounts, mount{Name: "tmp", Path: path})
		}
		if test := c.Healthcheck.Test; test != nil {
			require.Equal(t, "CMD", test[0], "the image has no shell")
			s.probe.Exec.Command = test[1:]
		}
		return s
	}
	return deployment{recover: convert("recover"), backup: convert("backup"), zeo: convert("zeo")}
}

type podContainer struct {
	Image     string
	Args      []string
	Env       []struct{ Name, Value string }
	Mounts    []mount `yaml:"volumeMounts"`
	Restart   string  `yaml:"restartPolicy"`
	Liveness  action  `yaml:"livenessProbe"`
	Readiness action  `yaml:"readinessProbe"`
	Startup   action  `yaml:"startupProbe"`
	Lifecycle struct {
		PreStop action `yaml:"preStop"`
	}
}

func (c podContainer) service(probe action) service {
	s := service{image: c.Image, args: c.Args, mounts: c.Mounts, probe: probe,
		preStop: c.Lifecycle.PreStop.Exec.Command}
	for _, e := range c.Env {
		s.env = append(s.env, e.Name+"="+e.Value)
	}
	return s
}

type pod struct {
	Init       []podContainer `yaml:"initContainers"`
	Containers []podContainer
	Security   struct {
		User    int `yaml:"runAsUser"`
		FSGroup int `yaml:"fsGroup"`
	} `yaml:"securityContext"`
	Volumes []struct {
		Secret struct {
			Mode os.FileMode `yaml:"defaultMode"`
		}
	}
}

// readKubernetes also requires that order, and that the health of the sidecar does not keep clients from ZEO.
func readKubernetes(t *testing.T) deployment {
	var headless, set struct {
		Spec struct {
			NotReady bool `yaml:"publishNotReadyAddresses"`
			Template struct{ Spec pod }
		}
	}
	documents := yaml.NewDecoder(bytes.NewReader(read(t, kubernetesFile)))
	require.NoError(t, documents.Decode(&headless))
	require.NoError(t, documents.Decode(&set))
	p := set.Spec.Template.Spec
	require.Len(t, p.Init, 2)
	require.Len(t, p.Containers, 1)
	first, sidecar, zeo := p.Init[0], p.Init[1], p.Containers[0]
	require.Equal(t, []string{"", "Always"}, []string{first.Restart, sidecar.Restart})
	require.True(t, headless.Spec.NotReady)
	require.Zero(t, sidecar.Readiness)
	require.Zero(t, sidecar.Startup)
	require.Equal(t, plone, p.Security.User)
	d := deployment{recover: first.service(action{}), backup: sidecar.service(sidecar.Liveness),
		zeo: zeo.service(zeo.Readiness), fsGroup: p.Security.FSGroup}
	for _, v := range p.Volumes {
		d.secretMode |= v.Secret.Mode
	}
	return d
}
