package setup

import (
	"cmp"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"zodbrepl/cmd/zodbrepl/internal/app"
	"zodbrepl/cmd/zodbrepl/internal/site"
	"zodbrepl/cmd/zodbrepl/internal/ui"
	"zodbrepl/internal/fault"
	"zodbrepl/restore/node"
)

// host is what all jobs of init share: the options, the databases with their configuration, and the person.
type host struct {
	*options
	Result
	isConfigured bool // the databases are those of the configuration, not of a zeo.conf

	sites      *app.Host
	file       *app.ConfigFile // of this site; its path is Config
	siteName   string          // with which the names of its databases begin; "": they are those in zeo.conf
	neighbours []resident      // the databases of the other sites

	dialog    *dialog // nil: nobody can be asked
	out       *ui.Console
	shown     shown
	retention string // the policy by which backups prune; "": they do not
	patches   string // the notice that this run has opted in to patches
}

func (h *host) warn(format string, args ...any) {
	h.Warnings = append(h.Warnings, fmt.Sprintf(format, args...))
}

func (h *host) isStandby(db *initDatabase) bool { return h.standby || db.role == node.Standby }

func (h *host) hasStandby() bool { return slices.ContainsFunc(h.Databases, h.isStandby) }

func (h *host) names() (names []string) {
	for _, db := range h.Databases {
		names = append(names, db.Name)
	}
	return names
}

// hasTarget reports whether the databases have such a target. They all have the same kinds.
func (h *host) hasTarget(is func(site.Address) bool) bool {
	return slices.ContainsFunc(h.Databases[0].targets, is)
}

// configTarget returns the file that is written: a symbolic link to it stays.
func (h *host) configTarget() string {
	if fi, err := os.Lstat(h.Config); err == nil && fi.Mode()&fs.ModeSymlink != 0 {
		target, _ := filepath.EvalSymlinks(h.Config)
		return target
	}
	return h.Config
}

// hostConfig returns the configuration that commands are given. They find a named site beside it.
func (h *host) hostConfig() string { return h.sites.Default.Path }

// commandOf returns a command line that reads the written configuration. Typed by root, it runs as the owner of db.
func (h *host) commandOf(db *initDatabase, words ...string) string {
	inherited := cmp.Or(os.Getenv("ZODBREPL_CONFIG"), app.DefaultConfig)
	if h.hostConfig() != app.DefaultConfig || inherited != app.DefaultConfig {
		words = append(slices.Clip(words), "--config", h.hostConfig())
	}
	switch o := db.owner; {
	case !o.IsImpersonated():
		return programLine(words)
	case o.Account != nil:
		return "runuser -u " + fault.Quote(o.Name) + " -- " + programLine(words)
	default:
		return fmt.Sprintf("setpriv --reuid %s --regid %d --clear-groups %s", o.Name, o.Credential().Gid,
			programLine(words))
	}
}

// initCommand returns a command line of init for the site of this run.
func (h *host) initCommand(options ...string) string {
	name := h.siteName
	if name == "" && h.isOneOfSeveral() {
		name = h.file.Name()
	}
	return h.initCommandFor(name, options...)
}

// initCommandFor returns a command line of init for the site with a name, which may be "".
func (h *host) initCommandFor(name string, options ...string) string {
	words := append([]string{"init"}, options...)
	if name != "" {
		words = append(words, "--storage", name)
	}
	if h.hostConfig() != app.DefaultConfig {
		words = append(words, "-o", h.hostConfig())
	}
	return programLine(words)
}
