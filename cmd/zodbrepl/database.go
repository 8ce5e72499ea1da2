package main

import (
	"cmp"
	"errors"
	"os"
	"slices"
	"strings"

	"github.com/urfave/cli/v2"

	"zodbrepl/cmd/zodbrepl/internal/site"
	"zodbrepl/internal/keypipe"
	"zodbrepl/transport"
)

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

// anyFile returns the configuration, also if paths on the command line have turned it off.
func (c *common) anyFile() *configFile {
	return cmp.Or(c.file, &configFile{path: cmp.Or(c.config, os.Getenv("ZODBREPL_CONFIG"), defaultConfig)})
}

// targets returns the targets among the options, which may be changed in place.
func (v *values) targets() []string {
	if f := v.set.Lookup("target"); f != nil {
		return *f.Value.(*list)
	}
	return nil
}

// setDatabase resolves the database of the options, and puts the keys into their URLs.
func (v *values) setDatabase() (err error) {
	c, use, targets := v.options.shared(), v.command.use, v.targets()
	if v.set.Lookup("key") == nil {
		use |= site.Configures
	} else if !v.command.isConfigurable() && c.key == "" && !use.Has(site.Configures) {
		env, err := setting{name: "key"}.variable()
		if c.key = cmp.Or(env.values...); err != nil {
			return err
		}
	}
	file := c.anyFile()
	env, _ := environmentDatabase()
	of := site.Sources{Use: use, IsKeyTyped: c.isKeyTyped, AreTargetsTyped: c.areTargetsTyped,
		Options: site.Settings{Name: c.storage, Data: c.data, Blobs: c.blobs, Key: c.key,
			Repository: site.Parse(c.repository), From: site.Parse(c.from), Targets: site.ParseAll(targets)},
		Environment: site.Of(env), File: file.databases, Path: file.path}
	_, of.TargetsError = setting{name: "targets"}.variable()
	key, _ := setting{name: "key"}.variable() // a command that uses it has refused a wrong one
	of.EnvironmentKey = cmp.Or(key.values...)
	if c.file != nil {
		s, _ := c.file.storage(c.storage) // it was read a moment ago
		of.Selected = new(site.Of(s))
	}
	if c.db, err = site.Resolve(of); err == nil {
		c.repository, c.from = c.db.Repository.String(), c.db.From.String()
		copy(targets, site.Texts(c.db.Targets))
		if !use.Has(site.Configures) {
			c.receiveKeys(of.Options.Addresses())
		}
	}
	return err
}

// receiveKeys reads the keys that come through pipes, before a hook can take the input, and before a timeout runs
// while a password manager asks for its passphrase. given are the addresses as the options had them.
func (c *common) receiveKeys(given []site.Address) {
	if site.IsKey(c.key) {
		keypipe.Receive(c.key)
	}
	for _, a := range given {
		if slices.Contains(c.db.Addresses(), a) { // else --key has replaced its key
			keypipe.Receive(a.Key)
		}
	}
	for _, argument := range c.arguments {
		keypipe.Receive(transport.KeyOf(argument))
	}
}
