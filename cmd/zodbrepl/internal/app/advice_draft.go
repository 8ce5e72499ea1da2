package app

import (
	"cmp"
	"slices"
	"strings"

	"github.com/urfave/cli/v2"

	"zodbrepl/cmd/zodbrepl/internal/site"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/repo/legacy"
)

// Draft is a suggested command while it is completed.
type Draft struct {
	*Command
	flags   []cli.Flag
	Options []draftOption
}

type draftOption struct {
	Name, Spelled, Value string       // Name is the long one
	isOptional           bool         // it is left out if its value is not known
	address              site.Address // the value of a repository or target, or an argument
}

// NewDraft parses the words after the name of a suggested command.
func NewDraft(c *Command, args []string) *Draft {
	d := &Draft{Command: c, flags: c.FlagsOf(c.Options())}
	for _, o := range legacy.RenamedOptions(c.Name) { // a stored finding may have them
		if i := slices.Index(args, "--"+o.Old); i >= 0 {
			args = slices.Replace(slices.Clone(args), i, i+1, "--"+o.Today)
		}
	}
	for _, p := range phrasesOf(args, d.flags) {
		o := draftOption{Name: p.name, Spelled: p.words[0], Value: cmp.Or(p.words[1:]...)}
		if text := cmp.Or(o.Value, o.Spelled); !fault.IsPlaceholder(text) &&
			(!isOption(o.Spelled) || HasWord("repository from to target", o.Name)) {
			o.address = site.Parse(text)
		}
		d.Options = append(d.Options, o)
	}
	return d
}

func (d *Draft) takes(name string) bool { return FindFlag(d.flags, name) != nil }

func (d *Draft) Has(name string) bool {
	return slices.ContainsFunc(d.Options, func(o draftOption) bool { return o.Name == name })
}

// repairsRepository reports whether the command is for a repository alone: --storage would add the Data.fs.
func (d *Draft) repairsRepository() bool { return d.Use.Has(site.Repairs) && !d.Has("data") }

// Path returns the value of an option, unless that is a placeholder for something that the database has.
func (d *Draft) Path(name string) string {
	for _, o := range d.Options {
		if o.Name == name && settingFor[o.Value] == "" {
			return o.Value
		}
	}
	return ""
}

// address returns the repository or target of an option, unless that is a placeholder.
func (d *Draft) address(name string) site.Address {
	for _, o := range d.Options {
		if o.Name == name {
			return o.address
		}
	}
	return site.Address{}
}

// addresses returns the repositories and targets among the options.
func (d *Draft) addresses() (all []site.Address) {
	for _, o := range d.Options {
		if HasWord("repository from "+d.OptionOf("targets"), o.Name) && o.Name != "" && o.address.Name != "" {
			all = append(all, o.address)
		}
	}
	return all
}

// add adds an option with a value, if the command takes it and does not have it yet.
func (d *Draft) add(name, value string) {
	if f := FindFlag(d.flags, name); f != nil && value != "" && !d.Has(name) {
		_, short := namesOf(f)
		d.Options = append(d.Options, draftOption{Name: name, Spelled: dashed(cmp.Or(short, name)), Value: value})
	}
}

func (d *Draft) line() fault.Command {
	line := fault.Run(d.Name)
	for _, o := range d.Options {
		if line = line.With(o.Spelled); o.Value != "" {
			line = line.With(o.Value)
		}
	}
	return line
}

// settingFor has the placeholders that the database may know, and placeholderFor those of the options that select it.
var (
	settingFor = map[string]string{"DATA.FS": "data", "DIR": "blobs", "REPOSITORY": "repository", "TARGET": "targets",
		"OTHER": "copies"}
	placeholderFor = map[string]string{"data": "DATA.FS", "blobs": "DIR", "repository": "REPOSITORY",
		"from": "REPOSITORY", "target": "TARGET"}
)

// fill adds the options that select the database, and replaces the placeholders by the values in s. It leaves out
// those that the command gets from its configuration anyway.
func (d *Draft) fill(k site.Known, s, implied site.Settings) {
	for _, f := range d.flags {
		name, _ := namesOf(f)
		if isNeeded := d.needs(f); !d.Has(name) && (isNeeded || HasWord(d.SelectedBy, name)) {
			d.add(name, placeholderFor[name])
			d.Options[len(d.Options)-1].isOptional = !isNeeded
		}
	}
	if d.repairsRepository() && !cmp.Or(d.address("repository"), s.Repository).Is(k.Shipper) {
		d.add("from", "OTHER") // only the hints of its shipments tell a repository of other copies
	}
	named, wanted := d.addresses(), d.Options
	d.Options = nil
	for _, o := range wanted {
		setting, values := settingFor[o.Value], []site.Address(nil)
		if setting == "repository" && o.Name == "from" {
			setting = "from"
		}
		switch {
		case setting == "" && slices.Contains(named, o.address):
			values = []site.Address{spelledIn(k, o.address)}
		case setting == "copies" && !d.Use.Has(site.Follows): // only the operator knows which one to follow
			values, named = k.Copies(), append(named, d.addresses()...)
		case setting != "blobs" || o.Name == "blobs":
			values = s.Values(setting)
		}
		values = slices.DeleteFunc(values, func(a site.Address) bool {
			return setting != "" && (a.String() == "" || slices.ContainsFunc(named, a.Is) ||
				o.Name == "repository" && d.Use.Has(site.Ships) && a.Local() == "")
		})
		if len(values) > 0 && d.OptionOf(setting) == o.Name && slices.Equal(values, implied.Values(setting)) {
			continue
		}
		if len(values) == 0 && !o.isOptional {
			d.Options = append(d.Options, o)
		}
		for i, a := range values {
			if o.address, o.Value = a, a.String(); d.Is.Has(Serves) && setting != "" {
				o.Value = site.Absolute(o.Value) // a service runs in another directory
			}
			if i == 0 || setting == "targets" && o.Name == d.OptionOf("targets") {
				d.Options = append(d.Options, o)
			}
		}
	}
}

// spelledIn returns a repository with the options and the key of its URL, which a message may have left out.
func spelledIn(k site.Known, where site.Address) site.Address {
	if known := where.Among(k.Copies()...); !strings.Contains(where.String(), "?") &&
		strings.Contains(known.String(), "?") {
		return known
	}
	return where
}
