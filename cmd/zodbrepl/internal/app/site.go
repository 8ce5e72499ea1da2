package app

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"slices"
	"time"

	"zodbrepl/cmd/zodbrepl/internal/site"
	"zodbrepl/internal/sys/clock"
	"zodbrepl/internal/sys/nodename"
)

// NowVariable is the environment variable with which a test stops the clock, at an RFC 3339 time.
const NowVariable = "ZODBREPL_NOW"

// BareSite returns the site as it is known before any option or file is read. It has only a node name and a clock.
func BareSite() (site.Site, error) {
	s := site.Site{NodeName: os.Getenv(nodename.Variable)}
	if text := os.Getenv(NowVariable); text != "" {
		now, err := time.Parse(time.RFC3339Nano, text)
		if err != nil {
			return s, fmt.Errorf("environment variable %s: %q is not an RFC 3339 time", NowVariable, text)
		}
		s.Clock = clock.Stopped(now)
	}
	return s, nil
}

// readSite returns the site of the environment and the configuration. The file is read when it is needed.
func (c *Common) readSite() site.Site {
	s, _ := BareSite() // main has refused a wrong one
	s.NodeName = cmp.Or(c.NodeName, s.NodeName)

	host := hostOf(c)
	s.Host = host.Databases
	s.File = host.Databases // a path may belong to any site, whose key must then apply
	if c.File != nil {
		s.File = c.File.Databases
	}
	s.ReadRetention = retentionReader(c.Command, host)

	env, _ := EnvironmentDatabase()
	s.Environment = site.Of(env)
	s.Environment.Name = "" // it is in no file

	_, s.TargetsError = Setting{Name: "targets"}.variable()
	key, _ := Setting{Name: "key"}.variable() // a command that uses it has refused a wrong one
	s.EnvironmentKey = cmp.Or(key.Values...)
	_, minFree := Setting{Name: "min-free"}.InEnvironment()
	s.EnvMinFree = cmp.Or(minFree...)
	return s
}

// Context returns the context in which a resolved request runs: it has the node name and the clock of the site.
func (r *Request) Context(parent context.Context) context.Context {
	return r.Options.Shared().DB.Site.Context(parent)
}

// adviseNodeName adds the node name to the commands that the jobs suggest, unless the environment gives it to them.
func (r *Request) adviseNodeName() {
	_, inherited := Setting{Name: "node-name"}.InEnvironment()
	for _, j := range r.Jobs {
		o := j.Options.Shared()
		isValid := nodename.Check(o.NodeName) == nil // else the job reports it
		if isValid && !slices.Contains(inherited, o.NodeName) {
			o.advisedName = o.NodeName
		}
	}
}
