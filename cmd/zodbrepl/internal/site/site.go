// Package site answers what a site consists of for one run of a command: its databases, and for each the Data.fs, the
// role, and the copies with their keys and policies.
//
// A command declares its Use. [Site.Resolve] takes its options, and returns the [Database]. From then on the key is in
// each Address to which it applies, so no command can forget it. [Database.Copies] is the one list of copies:
//
//	db, err := s.Resolve(site.Selection{Use: site.Ships, Options: options})
//	targets, err := db.Copies(ctx, site.Target|site.Remembered)
//	opened := targets.Open(site.With(connect))
//	defer opened.Close()
//
// The role and the policies are read whenever they are needed, because a service outlives a failover, and a change of
// the retention.
package site

import (
	"context"
	"time"

	"zodbrepl/internal/sys/clock"
	"zodbrepl/internal/sys/nodename"
)

// Site is what the environment and the configuration of this host say about a site. The zero value has no database.
type Site struct {
	NodeName string           // by which logs, states and findings know this host; "": the host name
	Clock    func() time.Time // nil: that of the system

	Environment    Settings // the database that the environment describes, if any
	EnvironmentKey string   // also if the environment has no database
	EnvMinFree     string   // min-free in the environment
	TargetsError   error    // why the targets in the environment are not known

	// File returns the databases of the selected site, or if there is none those of Host. It is called only if they
	// matter.
	File func() ([]Settings, error)
	// Host returns the databases of all sites that this user may read.
	Host func() ([]Settings, error)
	// ReadRetention returns the settings of the environment, and then of the named database of the configuration.
	// The name "" stands for the environment alone.
	ReadRetention func(database string) (Retention, error)
}

// Context returns the context for work on the site. It carries the node name and the clock to the packages below.
func (s Site) Context(parent context.Context) context.Context {
	return clock.With(nodename.With(parent, s.NodeName), s.Clock)
}

// Background is Context for a short read that nothing cancels.
func (s Site) Background() context.Context { return s.Context(context.Background()) }

// Databases returns those of the environment and of the configuration.
func (s Site) Databases() ([]Settings, error) {
	if s.File == nil {
		return nil, nil
	}
	file, err := s.File()
	return append([]Settings{s.Environment}, file...), err
}
