package main

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"

	"github.com/urfave/cli/v2"

	"zodbrepl/cmd/zodbrepl/internal/site"
)

// command is the definition of a command. Its file has this definition, its options struct with the flags, and the
// function that does the work.
type command struct {
	name, usage   string
	arguments     []string // it takes exactly these
	text, example string
	usual         string // the options that most people need, which -h shows
	codes         []int  // its exit codes besides 0, 1 and 2
	ownCodes      string // the help on its exit codes, if they are not those of zodbrepl
	ownShortHelp  string // the text of -h, for a command that has its own parser

	use        site.Use
	is         trait
	selectedBy string // the options that say what it works on, besides the needed ones
	// unchanged is true whenever the command fails; "": it only reads. Errors that know more have their own sentence.
	unchanged string
	grace     int // how many times as long as others it may take to end after a signal; 0 is 1

	// settings are those that it takes besides traitSettings: setting:option if its option has another name.
	settings   string
	unused     []unused
	listedWith string // option:other puts an option into the group of another one in the help

	// options returns new options. Flags are built only for the command that runs.
	options func() options
	run     func(context.Context, *request) error

	once            sync.Once
	optionBySetting map[string]string // see optionOf
}

// trait is what sets a command apart. Shared code asks for a trait or a site.Use, never for the name of a command.
type trait uint

const (
	portable     trait = 1 << iota // it needs no Linux: it reads, or makes a file that no server uses
	forEach                        // it works on each database by itself if none is named
	forAll                         // it works on all of them at once
	serves                         // it runs until it is stopped, in the process that was started
	plugIn                         // it has the exit codes of a monitoring plug-in, and only tries its notifications
	hooked                         // the operator may surround it with commands of his own
	replays                        // its hooks surround each replay, and a promotion by handover
	notifies                       // it tells people or programs of its problems, and of a new role
	pings                          // it runs again and again, so a missing run is a problem
	vouches                        // people take its success for a sign that the data is well
	overlaps                       // it is no failure if another run has the lock: the next one from cron follows
	changesRole                    // its hooks may fence the old master
	recovers                       // its output is a Data.fs
	readsOne                       // damage that names no repository is in its own: it has no other files
	verifies                       // it records the damage that it finds by itself
	spansMoments                   // its --from and --to are moments
	needsTarget                    // it has nothing to do without one
)

func (t trait) has(traits trait) bool { return t&traits != 0 }

// namesWith returns the commands that have any of these traits.
func namesWith(traits trait) (names []string) {
	for _, c := range allCommands {
		if c.is.has(traits) {
			names = append(names, c.name)
		}
	}
	return names
}

// allCommands are built once. The help lists them as in commandGroups.
var allCommands []*command

// The functions of the commands refer to both lists, so their declarations cannot initialize them.
func init() {
	allCommands = []*command{
		backupCommand(), shipCommand(), watchCommand(), promoteCommand(), handoverCommand(), rejoinCommand(),
		statusCommand(), checkCommand(), serveCommand(), recoverCommand(), exportCommand(), verifyCommand(),
		drillCommand(), repairCommand(), listCommand(), logCommand(), pruneCommand(), waitCommand(),
		lsCommand(), showCommand(), dumpCommand(), duCommand(),
		inspectCommand(), diffCommand(), checkFSCommand(), indexCommand(), repozoCommand(),
		initCommand(), keygenCommand(), configCommand(), versionCommand(),
	}
	settings = slices.Concat(plainSettings, hookSettings(), notificationSettings())
}

// findCommand returns nil if no command has the name.
func findCommand(name string) *command {
	for _, c := range allCommands {
		if c.name == name {
			return c
		}
	}
	return nil
}

// commandOf returns the command in args[1], or one without any trait.
func commandOf(args []string) *command {
	if len(args) < 2 {
		return &command{}
	}
	return cmp.Or(findCommand(args[1]), &command{})
}

// options is the options struct of a command. Each embeds common.
type options interface {
	// flags returns the command's own flags, which write to the struct.
	flags() []cli.Flag
	shared() *common
	advisor() advisor
	mode() mode
}

// common has the options that many commands share. Those for which a command has no flag stay zero.
type common struct {
	data, repository, from, blobs string
	dryRun                        bool
	jobs, parallel                int
	storage, config, nodeName     string
	key                           string

	outputOptions
	placeOptions
	hookOptions

	command   string
	use       site.Use
	is        trait
	arguments []string
	given     map[string]bool // the options that the command line, the environment or the configuration has set
	file      *configFile     // nil: no configuration was read
	db        site.Database   // data, repository, from and the targets, parsed; the texts of the options have its keys

	// These options are on the command line.
	isDataTyped, isRepositoryTyped, areTargetsTyped, isKeyTyped bool
	typedKeeps                                                  []string // see givenKeeps

	moment        *sharedMoment // nil: --at is for this database alone
	exactAt       string        // --at as a suggested command repeats it; "": as it was given
	advisedName   string        // the node name, if a suggested command would not find it in the environment
	unconfigured  string        // see noDatabase; "": the run has not looked for a database in such a file
	unset         error         // about the setting without which the only database of the file was not selected
	hasOneAttempt bool          // the run would not fail at a damaged file, or could not take its output back
}

func (c *common) flags() []cli.Flag { return nil }

func (c *common) shared() *common { return c }

// label returns the label of the database in the metrics: its name, or its path if it has none.
func (c *common) label() string { return cmp.Or(c.storage, c.data, c.repository) }

// mode is what hooks, notifications and metrics must know about a run.
type mode struct {
	plan      bool // it changes nothing: no hook runs, and nobody is notified
	service   bool // it runs until it is stopped
	uncounted bool // the metrics do not count its failure
}

func (c *common) mode() mode { return mode{plan: c.dryRun, uncounted: c.dryRun} }

// flagsOf returns all flags of a command, which write to o: its own, and those of hooks and of the configuration.
func (c *command) flagsOf(o options) []cli.Flag {
	flags, shared := o.flags(), o.shared()
	if !c.isConfigurable() {
		return flags
	}
	flags = slices.Concat(flags, shared.hookFlags(c.is),
		[]cli.Flag{shared.storageFlag(), shared.configFlag(), shared.nodeNameFlag()})
	if c.is.has(forEach) {
		flags = append(flags, intFlag(&shared.parallel, "parallel", 1,
			"work on `N` databases of the configuration at the same time"))
	}
	return flags
}

// needs reports whether the command cannot do without an option. ship reports by itself that it has no target.
func (c *command) needs(f cli.Flag) bool {
	_, isNeeded := f.(needed)
	name, _ := namesOf(f)
	return isNeeded || name == "target" && c.is.has(needsTarget)
}

// hasWord reports whether a list of words, separated by spaces, contains one.
func hasWord(list, word string) bool { return strings.Contains(" "+list+" ", " "+word+" ") }

// pairsIn returns the words key:value of a list. A word without a colon is both.
func pairsIn(list string) map[string]string {
	pairs := make(map[string]string, strings.Count(list, " ")+1)
	for word := range strings.FieldsSeq(list) {
		key, value, _ := strings.Cut(word, ":")
		pairs[key] = cmp.Or(value, key)
	}
	return pairs
}

// description returns the help text with the example and the exit codes.
func (c *command) description() string {
	return c.text + "\n\nExample:\n   " + strings.ReplaceAll(c.example, "\n", "\n   ") + "\n\n" +
		cmp.Or(c.ownCodes, exitCodes(c.codes))
}

// exitCodes returns the lines of a help text for 0, 1, 2 and the given codes.
func exitCodes(codes []int) string {
	meanings := [...]string{
		0:  "done",
		1:  "failed",
		2:  "usage: the command line is wrong; nothing was done",
		3:  "refused: this node's role forbids it",
		4:  "verification failed: stored bytes are damaged",
		5:  "divergence: the two histories differ",
		6:  "gap: an increment is missing or incomplete",
		75: "busy: another run holds the lock; try again later",
	}
	text := "Exit codes:"
	for _, code := range append([]int{0, 1, 2}, codes...) {
		text += fmt.Sprintf("\n   %2d  %s", code, meanings[code])
	}
	return text
}
