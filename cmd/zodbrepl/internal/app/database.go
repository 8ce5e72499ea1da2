package app

import (
	"cmp"
	"errors"
	"slices"
	"strings"

	"github.com/urfave/cli/v2"

	"zodbrepl/cmd/zodbrepl/internal/site"
	"zodbrepl/transport"
	"zodbrepl/transport/encrypted"
)

func (c *Common) KeyFlag() cli.Flag {
	return TextFlag(&c.Key, "key", "", "the key `FILE` of encrypted targets: writer.key or recovery.key of zodbrepl "+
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

// AnyFile returns the configuration of the selected site, or else the first one that the run may be about.
func (c *Common) AnyFile() *ConfigFile {
	if c.File != nil {
		return c.File
	}
	return filesOf(c)[0]
}

// filesOf returns the configuration of the selected site, or else those of all sites that the run may be about.
func filesOf(c *Common) []*ConfigFile {
	if c.File != nil {
		return []*ConfigFile{c.File}
	}
	files, _ := hostOf(c).Select(c.Storage) // a command that needs the list has reported the error
	return files
}

// targets returns the targets among the options, which may be changed in place.
func (v *Values) targets() []string {
	if f := v.set.Lookup("target"); f != nil {
		return *f.Value.(*list)
	}
	return nil
}

// setDatabase resolves the database of the options, and puts the keys into their URLs.
func (v *Values) setDatabase() (err error) {
	c, use, targets := v.options.Shared(), v.command.Use, v.targets()
	if v.set.Lookup("key") == nil {
		use |= site.Configures
	} else if !v.command.IsConfigurable() && c.Key == "" && !use.Has(site.Configures) {
		env, err := Setting{Name: "key"}.variable()
		if c.Key = cmp.Or(env.Values...); err != nil {
			return err
		}
	}
	of := site.Selection{Use: use, IsKeyTyped: c.IsKeyTyped, AreTargetsTyped: c.areTargetsTyped, IsByPath: v.isByPath,
		Options: site.Settings{Name: c.Storage, Data: c.Data, Blobs: c.Blobs, Key: c.Key,
			Repository: site.Parse(c.Repository), From: site.Parse(c.From), Targets: site.ParseAll(targets)}}
	if c.File != nil {
		s, _ := c.File.storage(c.Storage) // it was read a moment ago
		of.Selected = new(site.Of(s))
	}
	if c.DB, err = c.readSite().Resolve(of); err == nil {
		c.Repository, c.From = c.DB.Repository.String(), c.DB.From.String()
		copy(targets, site.Texts(c.DB.Targets))
		if !use.Has(site.Configures) {
			c.receiveKeys(of.Options.Addresses())
		}
	}
	if v.set.Lookup("prune-targets") != nil {
		c.DB.PrunesTargets = new(c.PruneTargets)
	}
	return err
}

// receiveKeys reads the keys that come through pipes, before a hook can take the input, and before a timeout runs
// while a password manager asks for its passphrase. given are the addresses as the options had them.
func (c *Common) receiveKeys(given []site.Address) {
	if site.IsKey(c.Key) {
		encrypted.Receive(c.Key)
	}
	for _, a := range given {
		if slices.Contains(c.DB.Addresses(), a) { // else --key has replaced its key
			encrypted.Receive(a.Key)
		}
	}
	for _, argument := range c.Arguments {
		encrypted.Receive(transport.KeyOf(argument))
	}
}
