package main

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/hints"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/timeout"
	"zodbrepl/transport"
)

// advisor completes the commands of next steps, which may be typed as they are printed. Most errors do not know the
// options that select the database. The run that has failed does.
type advisor struct {
	storage                       string // with a configuration, the name of the database is enough
	config                        string // its file, unless a command finds that by itself
	data, repository, from, blobs string
	copy                          string // a repository that this host reads, and does not back up into
	nodeName                      string // "": a command finds it by itself
	key                           string // of the command line, which a command with --storage must repeat
	isKeyOfWriter                 bool   // the run ships with it; recovery.key is not suggested for a backup
	// instead is the repository that the run has read in place of the configured one.
	instead  string
	recovery *recoveryAdvice // nil: the run is no recovery
}

// recoveryAdvice has the options of a recovery that has failed. A suggested recovery repeats them: without one of them
// it would write another recovery point, or to another place.
type recoveryAdvice struct {
	output, blobs, at string
	switches          []string
}

// switchesOn returns the names of the switches that are on, sorted.
func switchesOn(switches map[string]bool) []string {
	maps.DeleteFunc(switches, func(_ string, on bool) bool { return !on })
	return slices.Sorted(maps.Keys(switches))
}

// readers are the commands that only read the repository that they are given.
const readers = "recover export drill verify list log"

// shippers are the commands that send backups to targets.
const shippers = "backup ship handover"

// advisor returns that of a run. Only an option that is a setting of the command selects its database.
func (c *common) advisor() advisor {
	if c.storage != "" {
		a := advisor{storage: c.storage, config: c.unusualConfig(), data: c.data, nodeName: c.advisedName}
		if c.isKeyTyped && isKey(c.key) {
			a.key, a.isKeyOfWriter = absolute(c.key), hasWord(shippers, c.command)
		}
		if c.file != nil && hasWord(readers, c.command) {
			s, err := c.file.storage(c.storage)
			if own := first(s, "repository"); err == nil && own != c.repository && !isSamePath(own, c.repository) {
				a.instead = c.repository
			}
		}
		return a
	}
	a := advisor{blobs: c.blobs, nodeName: c.advisedName}
	for _, s := range settingsOf(c.command) {
		switch s.name {
		case "data":
			a.data = c.data
		case "repository":
			a.repository = c.repository
		case "from":
			a.from = c.from
		}
	}
	return a
}

// adviceLimit is how long the file system of a repository may delay a next step. Tests change it.
var adviceLimit = time.Second

// afterRecovery finds out whether this host backs up into the repository that was read. Otherwise it is a copy, and a
// backup into it would be another history. One that does not answer at once counts as a copy.
func (a advisor) afterRecovery() advisor {
	dir := backend.Dir(transport.LocalDir(a.repository))
	backsUp, _ := timeout.Get(context.Background(), timeout.Limit{Where: dir, After: adviceLimit},
		func() (bool, error) {
			_, ok := hints.Backups.LastSuccess(dir)
			return ok, nil
		}, nil)
	if !backsUp {
		a.copy, a.repository = a.repository, ""
	}
	return a
}

// explain adds the complete next step to an error.
func (a advisor) explain(err error) error {
	return fault.New(nil, "").Because(err).Remedy("%s", fault.Advice(err).Map(a.complete))
}

// complete adds to a command the options that it needs and does not have, if all of them are known.
func (a advisor) complete(suggested fault.Command) fault.Command {
	c := findCommand(suggested.Name)
	if c == nil || len(c.arguments) > 0 {
		return suggested
	}
	args := suggested.Args()
	if i := slices.Index(args, "DATA.FS"); i > 0 && args[i-1] == "--data" && cmp.Or(a.data, a.storage) != "" {
		suggested = fault.Run(c.name) // without the placeholder: the database is known
		for _, arg := range slices.Delete(args, i-1, i+1) {
			suggested = suggested.With(arg)
		}
	}
	flags := c.flagsOf(c.options())
	given := optionsIn(suggested.Args(), flags)
	suggested = a.selecting(suggested, c, flags, given)
	if a.nodeName != "" && findFlag(flags, "node-name") != nil && !given["node-name"] {
		suggested = suggested.With("--node-name", a.nodeName)
	}
	if c.name == "recover" {
		suggested = suggested.With(a.recovering(given)...)
	}
	return suggested
}

// recovering returns the options that say what a suggested recovery writes. Only a recovery passes on its output.
// After any other command the output is a placeholder, so that no step names the live Data.fs by accident.
func (a advisor) recovering(given map[string]bool) (args []any) {
	r := a.recovery
	switch {
	case given["output"] || given["blobs"]:
		return nil
	case r == nil:
		return []any{"-o", "FILE"}
	}
	if r.output != "" {
		args = append(args, "-o", r.output)
	}
	if r.blobs != "" {
		args = append(args, "--blobs", r.blobs)
	}
	if r.at != "" && !given["at"] {
		args = append(args, "--at", r.at)
	}
	for _, name := range r.switches {
		if !given[name] {
			args = append(args, "--"+name)
		}
	}
	return args
}

// selecting adds the options that select the database and the repository.
func (a advisor) selecting(suggested fault.Command, c *command, flags []cli.Flag,
	given map[string]bool) fault.Command {
	if a.storage == "" {
		return suggested.With(a.missing(c.name, flags, given)...)
	}
	// Without --storage, a path turns the configuration off, with its blobs and its fencing hook. A backup with
	// paths is meant to: it must not ship to the configured targets.
	isOwn := c.name != "backup" && given["data"] && slices.Contains(suggested.Args(), a.data)
	isOwn = isOwn || hasWord("promote rejoin", c.name) && !given["data"] // their repository does not select a Data.fs
	hasPath := given["data"] || given["repository"] || given["from"]
	if hasPath && !isOwn || given["storage"] || !isConfigurable(c.name) {
		return suggested
	}
	if a.instead != "" && hasWord(readers, c.name) {
		suggested = suggested.With("-r", a.instead)
	}
	if a.key != "" && findFlag(flags, "key") != nil && !given["key"] &&
		(a.isKeyOfWriter || !hasWord(shippers, c.name)) {
		suggested = suggested.With("--key", a.key)
	}
	if a.config != "" && !given["config"] {
		suggested = suggested.With("--config", a.config)
	}
	return suggested.With("--storage", a.storage)
}

// optionsIn returns the long names of the options among the arguments of a suggested command.
func optionsIn(args []string, flags []cli.Flag) map[string]bool {
	given := map[string]bool{}
	for i := 0; i < len(args); i++ {
		name, _, hasValue := strings.Cut(strings.TrimLeft(args[i], "-"), "=")
		if f := findFlag(flags, name); f != nil {
			long, _ := namesOf(f)
			given[long] = true
			if f.(cli.DocGenerationFlag).TakesValue() && !hasValue {
				i++
			}
		}
	}
	return given
}

// missing returns the options, with their values, to add to a command that has the given ones.
func (a advisor) missing(command string, flags []cli.Flag, given map[string]bool) (args []any) {
	known := map[string]string{"data": a.data, "repository": a.repository, "from": a.from}
	if !hasWord("backup handover", command) {
		known["repository"] = cmp.Or(a.repository, a.copy)
	}
	for _, f := range flags {
		name, short := namesOf(f)
		_, isNeeded := f.(needed)
		if given[name] || !isNeeded {
			continue
		}
		if known[name] == "" {
			return nil
		}
		option := "--" + name
		if short != "" {
			option = "-" + short
		}
		args = append(args, option, known[name])
	}
	takesBlobs := findFlag(flags, "blobs") != nil && !hasWord("verify recover check-fs repair", command)
	if args != nil && a.blobs != "" && takesBlobs && !given["blobs"] {
		args = append(args, "--blobs", a.blobs)
	}
	return args
}

// ofComparison returns the advisor of a command that compares a Data.fs with a repository, which may be a copy.
func (c *common) ofComparison() advisor {
	a := c.advisor()
	if a.data = c.data; a.storage == "" && c.data != "" {
		return a.afterRecovery()
	}
	return a
}
