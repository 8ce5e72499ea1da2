package main

import (
	"cmp"
	"context"
	"errors"
	"io/fs"
	"os"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"zodbrepl/internal/config"
	"zodbrepl/internal/durable"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/timeout"
	"zodbrepl/restore/node"
	"zodbrepl/transport"
)

// noKey, in place of a key file, means that a target is not encrypted.
const noKey = "none"

// keyOptions select the key of encrypted targets. Once the options are resolved, the key is in each URL to which it
// applies, so no command can forget it, and a suggested command has it.
type keyOptions struct {
	key             string
	isKeyTyped      bool // it is from the command line, and replaces the key in a URL
	areTargetsTyped bool // so are the targets, which keep their own keys
}

func (c *common) keyFlag() cli.Flag {
	return textFlag(&c.key, "key", "", "the key `FILE` of encrypted targets: writer.key or recovery.key of zodbrepl "+
		"keygen, or none. The master's own repository is never encrypted")
}

// checkKeyPath refuses what is no path of a key. Its error does not quote the value.
func checkKeyPath(value string) error {
	switch {
	case value == "":
		return errors.New("the path is empty; for no encryption, give none")
	case strings.Contains(value, "\n") || strings.Contains(value, "AGE-SECRET-KEY-"):
		return errors.New("give the path of the key file, not its content")
	}
	return nil
}

func isKey(file string) bool { return file != "" && file != noKey }

func isEncrypted(where string) bool { return transport.KeyOf(where) != "" }

// directoryOf returns the directory of a repository on this host, encrypted or not; "" for any other.
func directoryOf(where string) string { return transport.LocalDir(transport.WithoutKey(where)) }

func isBucket(where string) bool { return strings.HasPrefix(strings.ToLower(where), "s3://") }

// isSamePlace reports whether two paths or URLs name one repository, whatever their keys and options.
func isSamePlace(a, b string) bool {
	return a != "" && transport.TargetName(a) == transport.TargetName(b)
}

// spelledAs returns the first of places that is the same as where, or else where.
func spelledAs(where string, places ...string) string {
	if i := slices.IndexFunc(places, func(p string) bool { return isSamePlace(p, where) }); i >= 0 {
		return places[i]
	}
	return where
}

// withKey gives a key to a path or URL that has none.
func withKey(where, key string) string {
	if !isKey(key) {
		return where
	}
	return transport.WithKey(where, key)
}

// withKeyOf is withKey with the key that a database has in its URL of that place, if it has one there.
func withKeyOf(db config.Storage, where, otherwise string) string {
	known := spelledAs(where, slices.Concat(db.Settings["from"].Values, db.Settings["targets"].Values)...)
	if transport.WithoutKey(known) != known { // also for none
		return withKey(where, transport.KeyOf(known))
	}
	return withKey(where, otherwise)
}

// rekeyed returns a URL with the key of the command line in place of its own. A place without a key stays plain: a
// hint or a state remembers the key of an encrypted one.
func (c *common) rekeyed(where string) string {
	if c.isKeyTyped && isKey(c.key) && isEncrypted(where) {
		return withKey(transport.WithoutKey(where), c.key)
	}
	return where
}

// keyed returns a repository that the command reads, with its key.
func (c *common) keyed(where string) string {
	if where == "" || isKey(c.key) && c.isOwn(where) {
		return where
	}
	if c.file == nil && c.key == "" {
		return c.withConfiguredKey(where)
	}
	return c.rekeyed(withKeyOf(c.database(), where, c.key))
}

// withConfiguredKey gives a path on the command line the key that the configuration has for it. Without a key, a
// plain forgery in place of an encrypted target would be read.
func (c *common) withConfiguredKey(where string) string {
	all, _ := c.allDatabases()
	for _, s := range all {
		keyed := withKeyOf(s, where, first(s, "key"))
		if keyed != where && slices.ContainsFunc(placesOf(s), samePlaceAs(where)) && !c.isOwn(where) {
			return keyed
		}
	}
	return where
}

// keepFollowedKey gives --from the key with which this node has followed that repository, for the same reason.
func (c *common) keepFollowedKey() {
	if c.key != "" || c.from == "" || c.data == "" || !hasWord("watch promote rejoin", c.command) {
		return
	}
	if st, _, _ := node.ReadState(c.data); isSamePlace(st.Source, c.from) { // the command reports an error
		c.from = withKey(c.from, transport.KeyOf(st.Source))
	}
}

// isOwn reports whether the configuration or the environment has a directory as the repository of a master. Its
// content must not decide: whoever can write to an encrypted directory could make it look like a plain one.
func (c *common) isOwn(where string) bool {
	dir := transport.LocalDir(where)
	if dir == "" {
		return false
	}
	all, _ := c.allDatabases() // without them the key applies, and a plain repository refuses it
	return slices.ContainsFunc(all, func(s config.Storage) bool {
		return cmp.Or(first(s, "data"), first(s, "targets")) != "" &&
			isSameDirectory(transport.LocalDir(first(s, "repository")), dir)
	})
}

// isSameDirectory is isSamePath for directories on mounts that may hang. Those are the same only by their spelling.
func isSameDirectory(a, b string) bool {
	if a == b || a == "" || b == "" {
		return a == b && a != ""
	}
	limit := timeout.Limit{Where: timeout.Path(a), After: 2 * time.Second}
	same, _ := timeout.Get(context.Background(), limit, func() (bool, error) { return isSamePath(a, b), nil }, nil)
	return same
}

// allDatabases returns those of the environment and of the file, also if the command line has turned that off.
func (c *common) allDatabases() ([]config.Storage, error) {
	path := cmp.Or(c.config, os.Getenv("ZODBREPL_CONFIG"), defaultConfig)
	file, err := cmp.Or(c.file, &configFile{path: path}).read()
	env, _ := environmentDatabase()
	return append([]config.Storage{env}, file.Storages...), err
}

// shippedDatabase returns the database whose backups the command ships to a target. Paths on the command line turn
// the configuration off, but not its encryption: what was once sent in plain text cannot be taken back.
func (c *common) shippedDatabase(target string) (db config.Storage, err error) {
	if c.file != nil {
		return c.database(), nil
	}
	all, err := c.allDatabases()
	if err != nil && c.key == "" {
		// Scripts of the releases ship without being able to read the file, but never to a bucket.
		text, unread := durable.ReadFile(cmp.Or(c.config, defaultConfig), maxConfigBytes)
		if unread != nil && !errors.Is(unread, fs.ErrNotExist) && isBucket(target) ||
			len(text) > 0 && regexp.MustCompile(`(?m)^([^#\n]*[ {,?&"'])?key["']? *[:=]`).Match(text) {
			return db, unknownKey(err)
		}
	}
	for _, s := range all {
		switch {
		case !isKey(first(s, "key")) && !slices.ContainsFunc(placesOf(s), isEncrypted):
		case slices.ContainsFunc(placesOf(s), samePlaceAs(target)):
			return s, nil
		case isSamePath(first(s, "data"), c.data) || slices.ContainsFunc(placesOf(s), func(where string) bool {
			return isSameDirectory(directoryOf(where), directoryOf(c.repository))
		}):
			db = s
		}
	}
	return db, nil
}

func unknownKey(why error) error {
	return fault.New(fault.Usage, "it is not known whether the targets are to be encrypted").Because(why).
		Keeping("nothing was sent").Remedy("give --key FILE or --key none, or change the configuration")
}

func samePlaceAs(a string) func(string) bool { return func(b string) bool { return isSamePlace(a, b) } }

// placesOf returns the repositories that a database backs up to, ships to, or follows.
func placesOf(s config.Storage) []string {
	return slices.Concat(s.Settings["repository"].Values, s.Settings["targets"].Values, s.Settings["from"].Values)
}

// targets returns the targets among the options, which may be changed in place.
func (v *values) targets() []string {
	for _, name := range []string{"ship", "to", "target"} {
		if f := v.set.Lookup(name); f != nil {
			if l, ok := f.Value.(*list); ok {
				return *l
			}
		}
	}
	return nil
}

// applyKey puts the key into the targets, into --from, and into a repository that is not the master's own.
func (v *values) applyKey() error {
	c, targets := v.options.shared(), v.targets()
	if v.set.Lookup("key") == nil || c.command == "init" { // which writes the setting
		return nil
	}
	if !isConfigurable(c.command) && c.key == "" {
		env, err := setting{name: "key"}.variable()
		if c.key = cmp.Or(env.values...); err != nil {
			return err
		}
	}
	if err := c.keyTargets(targets); err != nil {
		return err
	}
	own := c.ownByUse(len(targets) > 0)
	for _, where := range []*string{&c.repository, &c.from} {
		if !isSamePlace(own, *where) {
			*where = c.keyed(*where)
		}
	}
	c.keepFollowedKey()
	return nil
}

// keyTargets gives their keys to targets, in place.
func (c *common) keyTargets(targets []string) error {
	for i, where := range targets {
		if c.areTargetsTyped && (c.isKeyTyped && isKey(c.key) || transport.WithoutKey(where) != where) {
			targets[i] = withKey(where, c.key)
			continue
		}
		db, err := c.shippedDatabase(where)
		if err != nil {
			return err
		}
		key, known := cmp.Or(c.key, first(db, "key")), placesOf(db)
		if c.areTargetsTyped && key == "" && slices.ContainsFunc(known, isEncrypted) &&
			!slices.ContainsFunc(known, samePlaceAs(where)) {
			return unknownKey(errors.New("the database has keys only in the URLs of other targets"))
		}
		targets[i] = c.rekeyed(withKeyOf(db, where, key))
	}
	return nil
}

// ownByUse returns the repository that the command line itself shows to be the master's own, or "".
func (c *common) ownByUse(hasTargets bool) string {
	switch {
	case hasWord("backup ship handover promote", c.command):
		return c.repository
	case hasWord("status check serve", c.command) && (c.data != "" || hasTargets):
		return transport.LocalDir(c.repository)
	case c.command == "repair" && isKey(c.key) && (isEncrypted(c.repository) || isEncrypted(c.from)):
		// The key is for the one whose URL has a key.
		return cmp.Or(transport.LocalDir(c.repository), transport.LocalDir(c.from))
	}
	return ""
}
