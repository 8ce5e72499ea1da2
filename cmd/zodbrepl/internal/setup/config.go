package setup

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"

	"zodbrepl/cmd/zodbrepl/internal/app"
	"zodbrepl/cmd/zodbrepl/internal/config"
	"zodbrepl/cmd/zodbrepl/internal/site"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/sys/crashpoint"
	"zodbrepl/internal/sys/durable"
	"zodbrepl/internal/text/textfile"
	"zodbrepl/restore/clientcache"
)

// maxConfigBytes is at least the size of any file that package config reads.
const maxConfigBytes = 1 << 20

// configChange is what init does to the configuration.
type configChange struct {
	exists    bool
	old, text []byte // text is nil if the file stays as it is
}

// pathSetting is a setting that init derives from the site and from its options.
type pathSetting struct {
	name    string
	values  []string
	comment string
}

// isEquivalent reports whether a setting in the file is what init would write, apart from a key that was added to the
// URL of a target, as init advises, and from its option patches. from takes that key without naming it.
func (db *initDatabase) isEquivalent(name string, inFile site.Settings) bool {
	switch name {
	case "targets":
		return slices.EqualFunc(inFile.Targets, db.targets, isSameTarget)
	case "from":
		return slices.ContainsFunc(db.targets, func(want site.Address) bool {
			return inFile.From.Is(want) && (!inFile.From.DecidesKey() || keepsKey(inFile.From, want))
		})
	}
	return false
}

func keepsKey(has, want site.Address) bool {
	return !want.DecidesKey() || has.DecidesKey() && has.Key == want.Key
}

func isSameTarget(has, want site.Address) bool {
	has, want = has.WithoutPatches(), want.WithoutPatches()
	return keepsKey(has, want) && has.WithKeyFirst(site.NoKey) == want.WithKeyFirst(site.NoKey)
}

func (db *initDatabase) pathSettings() []pathSetting {
	one := func(value string) []string { return []string{value}[:min(1, len(value))] }
	return []pathSetting{
		{"data", one(db.Data), ""},
		{"blobs", one(db.Blobs), ""},
		{"repository", one(db.Repository), " # the master backs up into this directory"},
		{"targets", db.Targets, " # and copies the backups there"},
		{"from", one(db.From), " # a standby follows this copy"},
		{"key", one(db.Key), " # encrypts the targets; following an encrypted one needs recovery.key"},
	}
}

// planConfig returns the change after which the configuration has exactly the databases of the site.
func (s *setup) planConfig(ctx context.Context) (c configChange, err error) {
	var file config.File
	if c.old, err = durable.ReadFile(s.Config, maxConfigBytes); !errors.Is(err, fs.ErrNotExist) {
		if c.exists = true; err == nil {
			file, err = app.ReadConfig(s.Config)
		}
		if err != nil {
			return c, fault.New(nil, "cannot add to %s", s.Config).Because(err).
				Remedy("correct that file, or give a new one with -o")
		}
	}
	if len(file.Storages) == 0 {
		s.optInToPatches(ctx)
		if c.text, file, err = s.addition(ctx, c.old); err != nil {
			return c, fault.New(fault.Usage, "cannot add the databases to %s", s.Config).Because(err).
				Remedy("give a new file with -o, or write the configuration yourself")
		}
	} else if err = s.compareWith(file); err != nil && len(s.targets) > 0 {
		c.text, file, err = s.addToTargets(ctx, c.old, file)
	}
	if err != nil {
		return c, fault.New(fault.Usage, "%s already has databases", s.Config).Because(err).
			Remedy("edit that file")
	}
	if err := mayCreate(filepath.Dir(s.configTarget())); err != nil && c.text != nil {
		return c, fault.New(nil, "cannot write %s", s.Config).Because(err).
			Remedy("run init as root, or give another file with -o")
	}
	s.retention = retentionOf(file.Storages[0])
	for _, db := range s.Databases {
		i := slices.IndexFunc(file.Storages, func(st config.Storage) bool { return st.Name == db.Name })
		db.configuredKey = cmp.Or(db.Key, app.First(file.Storages[i], "key"))
		configured := site.Of(file.Storages[i]) // its URLs may have got keys since init wrote them
		db.targets, db.Targets, db.From = configured.Targets, site.Texts(configured.Targets), configured.From.String()
		db.from, db.settings = configured.From, file.Storages[i]
	}
	return c, nil
}

// addition returns a file without databases with those of the site appended, also as every command will read it.
func (s *setup) addition(ctx context.Context, old []byte) (text []byte, file config.File, err error) {
	if s.configTarget() == "" {
		return nil, file, errors.New("it is a symbolic link to nothing")
	}
	heading := config.Heading + yamlPath(s.SiteConfig) + ".\n" +
		"# zodbrepl config example shows all settings.\n\n"
	if len(old) > 0 {
		heading = "\n" + heading
	}
	parse := func(policy string) error {
		text = append(textfile.Decode(old), heading+policy+s.storagesText()...)
		if file, err = config.Parse(s.Config, text, app.SettingNames()); err != nil {
			return err
		}
		return cmp.Or(app.ExpandFile(file), app.CheckValues(file), s.compareWith(file))
	}
	if err = parse(""); err == nil {
		err = parse(s.queueSizeText(file.Storages[0]) + s.policy.policyText(ctx, file.Storages[0]))
	}
	return text, file, err
}

// queueSizeText returns the setting for a server with a longer queue, whose zeo.conf a promotion may not find.
func (s *setup) queueSizeText(has config.Storage) string {
	if s.queueSize <= clientcache.DefaultQueueSize || app.First(has, "invalidation-queue-size") != "" {
		return ""
	}
	return fmt.Sprintf("# As in zeo.conf.\ninvalidation-queue-size: %d\n", s.queueSize)
}

func (s *setup) storagesText() string {
	var b strings.Builder
	b.WriteString("storages:\n")
	for _, db := range s.Databases {
		b.WriteString("  " + db.Name + ":\n")
		for _, p := range db.pathSettings() {
			var quoted []string
			for _, value := range p.values {
				quoted = append(quoted, yamlPath(value))
			}
			text := strings.Join(quoted, ", ")
			if p.name == "targets" {
				text = "[" + text + "]"
			}
			if quoted != nil {
				b.WriteString("    " + p.name + ": " + text + p.comment + "\n")
			}
		}
	}
	return b.String()
}

// yamlPath returns an absolute path or a URL as a scalar, also for a list in brackets. YAML has all of Go's escapes.
func yamlPath(path string) string {
	if strings.Trim(strings.ToLower(path), "abcdefghijklmnopqrstuvwxyz0123456789/._-") == "" {
		return path
	}
	return strconv.Quote(path)
}

// compareWith returns the first difference between the databases of the site and those of a configuration.
func (s *setup) compareWith(file config.File, except ...string) error {
	for _, db := range s.Databases {
		i := slices.IndexFunc(file.Storages, func(st config.Storage) bool { return st.Name == db.Name })
		if i < 0 {
			return fmt.Errorf("%s is not one of them", db.Name)
		}
		for _, p := range db.pathSettings() {
			if slices.Contains(except, p.name) {
				continue
			}
			if p.name == "key" && (db.Key == "" || s.isKeyInherited) { // the file may have one for all databases
				continue
			}
			has := file.Storages[i].Settings[p.name].Values
			if !slices.Equal(has, p.values) && !db.isEquivalent(p.name, site.Of(file.Storages[i])) {
				return fmt.Errorf("%s of %s is %q there, but init would write %q", p.name, db.Name,
					strings.Join(has, ", "), strings.Join(p.values, ", "))
			}
		}
	}
	if len(file.Storages) != len(s.Databases) {
		return fmt.Errorf("not all of them are in %s", s.SiteConfig)
	}
	return nil
}

// retentionOf returns the policy by which the backups of a database prune, "" if they do not.
func retentionOf(st config.Storage) string {
	var rules []string
	for _, name := range slices.Sorted(maps.Keys(st.Settings)) {
		if strings.HasPrefix(name, "keep-") && app.IsOn(st, "prune") {
			rules = append(rules, name+" "+app.First(st, name))
		}
	}
	return strings.Join(rules, ", ")
}

// writeConfig replaces the file. A crash leaves the old file or the new one, and perhaps a temporary file, which
// the next run replaces.
func (s *setup) writeConfig(ctx context.Context, c configChange) error {
	if c.text == nil {
		return nil
	}
	path := s.configTarget()
	if err := s.makeDirAll(ctx, filepath.Dir(path), forEveryone); err != nil {
		return err
	}
	dir, err := durable.OpenDir(filepath.Dir(path))
	if err != nil {
		return err
	}
	defer dir.Close()
	crashpoint.At(ctx, "init: before the configuration")
	// Where directories have no locks, the comparison alone must do.
	busy := unix.Flock(int(dir.Fd()), unix.LOCK_EX|unix.LOCK_NB) == unix.EWOULDBLOCK
	defer unix.Flock(int(dir.Fd()), unix.LOCK_UN)
	now, err := durable.ReadFile(s.Config, maxConfigBytes)
	switch {
	case err != nil && !errors.Is(err, fs.ErrNotExist):
		return err
	case busy || c.exists != (err == nil) || !bytes.Equal(now, c.old):
		return fault.New(nil, "another program is changing %s", s.Config).Remedy("run init again")
	case c.exists:
		err = durable.WriteFile(path, path, c.text)
	default:
		err = durable.WritePublic(path, c.text)
	}
	if err != nil {
		return fault.Unwritable(s.Config, err, "run init again")
	}
	s.Written = append(s.Written, s.Config)
	crashpoint.At(ctx, "init: configuration written")
	return s.hideDefaultSite()
}
