package app

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"zodbrepl/cmd/zodbrepl/internal/config"
	"zodbrepl/cmd/zodbrepl/internal/site"
	"zodbrepl/internal/sys/timeout"
)

// Oddity is something in a configuration that is possible but hardly meant.
type Oddity struct {
	Storage, Text string
	Setting       string // "": it is about none
	Missing       bool   // a directory is not there, or cannot be read
	Wrong         bool   // it cannot work
}

// Oddities returns those of a configuration.
func Oddities(ctx context.Context, file config.File) []Oddity {
	all, err := timeout.Get(ctx, timeout.Limit{Where: timeout.Path(file.Path), After: ShortPatience},
		func() ([]Oddity, error) { return suspicious(file), nil }, nil)
	if err != nil {
		return []Oddity{{Text: "a configured directory is unresponsive: check the mounts"}}
	}
	return all
}

// Oddities returns those of the configuration as it was read. It looks for them once, for all databases.
func (c *ConfigFile) Oddities(ctx context.Context) []Oddity {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.odd == nil {
		c.odd = append([]Oddity{}, Oddities(ctx, c.file)...)
	}
	return c.odd
}

// noDatabase returns the cause and the next step for a file without a database.
func noDatabase(file config.File) string {
	return "no database is configured: " + file.WhyNoDatabase() + "; zodbrepl config example shows how to write one"
}

func suspicious(file config.File) (warnings []Oddity) {
	if len(file.Storages) == 0 {
		return []Oddity{{Text: noDatabase(file)}}
	}
	used := map[string]string{} // directories and files, by who has them
	for _, s := range file.Storages {
		warn := func(name, format string, args ...any) {
			where := fmt.Sprintf("line %d: %s of %s", s.Settings[name].Line, name, s.Name)
			if s.Settings[name].Line == 0 {
				where = Setting{Name: name}.variableName()
			}
			warnings = append(warnings, Oddity{Storage: s.Name, Setting: name,
				Text: where + ": " + fmt.Sprintf(format, args...)})
		}
		for name := range strings.FieldsSeq(DurationSettings) {
			if strings.HasPrefix(First(s, name), "-") {
				warn(name, "the time is negative")
			}
		}
		for name := range strings.FieldsSeq("http-users tls-cert tls-key zeo-cert zeo-key zeo-clients") {
			if path := First(s, name); path != "" {
				if _, err := os.Stat(path); err != nil {
					warn(name, "%s", err)
				}
			}
		}
		examineServerFiles(s, warn)
		db := site.Of(s)
		examineKeys(db, warn)
		if First(s, "repository") == "" && First(s, "from") == "" {
			warnings = append(warnings, Oddity{Storage: s.Name,
				Text: s.Name + " has neither repository nor from: it is not backed up and follows no repository"})
		}
		if _, err := LocalRepository(db.Repository); err != nil && First(s, "data") != "" {
			warn("repository", "backup needs a directory of this host: give the URL in targets")
		}
		for name := range strings.FieldsSeq("serve-http refresh http-names http-users tls-cert tls-key " +
			"public log-format log-level") {
			if one := file.Storages[0]; !slices.Equal(s.Settings[name].Values, one.Settings[name].Values) {
				warnings = append(warnings, Oddity{Text: fmt.Sprintf(
					"%s and %s differ in %s: serve needs one value for all, or --storage", one.Name, s.Name, name)})
			}
		}
		for _, name := range []string{"prune", "prune-targets"} {
			if IsOn(s, name) && !Keeps(s) {
				warn(name, "it needs a retention policy, such as keep: {within: 14d}")
			}
		}
		for _, command := range NamesWith(Pings) {
			name := "ping-" + command
			if url := First(s, name); url != "" {
				isSharedByServices := FindCommand(command).Is.Has(Aggregates) && strings.HasPrefix(used[url], name+" ")
				if other := used[url]; other != "" && !isSharedByServices {
					warn(name, "%s has the same URL: the success of one hides the failure of the other", other)
				}
				used[url] = name + " of " + s.Name
			}
		}
		for _, name := range []string{"http", "zeo"} { // each database has a watch of its own
			address := First(s, name)
			if other := used[address]; other != "" {
				warn(name, "%s has the same address: only one of them can listen there", other)
			}
			if address != "" {
				used[address] = name + " of " + s.Name
			}
		}
		for _, name := range []string{"data", "blobs", "repository", "targets", "from"} {
			for _, path := range s.Settings[name].Values {
				a := site.Parse(path)
				dir := a.Dir
				if dir != "" && !filepath.IsAbs(path) && !a.IsURL {
					warn(name, "%s is not an absolute path: cron and systemd run in other directories", path)
				}
				if a.IsURL && strings.Contains(path, "${") {
					warn(name, "variables are not replaced in a URL")
				}
				if name == "from" { // it is a target of the master
					continue
				}
				place := Resolved(path)
				if other := used[place]; other != "" {
					warn(name, "%s is also used by %s", path, other)
					isCopy := name == "repository" || name == "targets"
					warnings[len(warnings)-1].Wrong = isCopy && other != s.Name
				}
				used[place] = s.Name
				if name == "targets" && IsInside(place, First(s, "repository")) {
					warn(name, "%s is inside the repository", path)
				}
				if dir == "" { // on another host
					continue
				}
				if name == "data" { // a standby's Data.fs may be about to be made
					dir = filepath.Dir(dir)
				}
				fi, err := os.Stat(dir)
				if err != nil {
					warn(name, "%s", err)
					warnings[len(warnings)-1].Missing = true
				} else if fi.Mode()&0o002 != 0 {
					warn(name, "%s is world-writable", dir)
				}
			}
		}
	}
	return warnings
}

// Keeps reports whether prune finds out what to keep.
func Keeps(s config.Storage) bool {
	for name := range s.Settings {
		if strings.HasPrefix(name, "keep-") {
			return true
		}
	}
	return false
}

// Resolved returns the same name for every spelling of a place, also through symbolic links.
func Resolved(path string) string {
	a := site.Parse(path)
	dir := a.Dir
	if dir == "" {
		return a.Name
	}
	if path, err := filepath.EvalSymlinks(dir); err == nil {
		return path
	}
	if parent := filepath.Dir(dir); parent != dir {
		return filepath.Join(Resolved(parent), filepath.Base(dir))
	}
	return dir
}

// IsInside reports whether a resolved place is a directory or in it.
func IsInside(place, dir string) bool {
	rel, err := filepath.Rel(Resolved(dir), place)
	return dir != "" && err == nil && !strings.HasPrefix(rel, "..")
}

// First returns the only value of a setting, "" if it has none.
func First(s config.Storage, name string) string {
	if v := s.Settings[name].Values; len(v) > 0 {
		return v[0]
	}
	return ""
}
