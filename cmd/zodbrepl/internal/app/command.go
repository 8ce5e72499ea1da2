package app

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"

	"github.com/urfave/cli/v2"

	"zodbrepl/cmd/zodbrepl/internal/site"
	"zodbrepl/cmd/zodbrepl/internal/ui"
)

// Command is the definition of a command. Its file has this definition, its options struct with the flags, and the
// function that does the work.
type Command struct {
	Name, Usage   string
	Arguments     []string // it takes exactly these
	Text, Example string
	Usual         string // the options that most people need, which -h shows
	Codes         []int  // its exit codes besides 0, 1 and 2
	OwnCodes      string // the help on its exit codes, if they are not those of zodbrepl
	OwnShortHelp  string // the text of -h, for a command that has its own parser

	Use        site.Use
	Is         Trait
	SelectedBy string // the options that say what it works on, besides the needed ones
	// Unchanged is true whenever the command fails; "": it only reads. Errors that know more have their own sentence.
	Unchanged string
	Grace     int // how many times as long as others it may take to end after a signal; 0 is 1

	// Settings are those that it takes besides traitSettings: setting:option if its option has another name.
	Settings   string
	Unused     []Unused
	ListedWith string // option:other puts an option into the group of another one in the help

	// Options returns new options. Flags are built only for the command that runs.
	Options func() Options
	Run     func(context.Context, *Request) error

	once            sync.Once
	optionBySetting map[string]string // see OptionOf
}

// Trait is what sets a command apart. Shared code asks for a trait or a site.Use, never for the name of a command.
type Trait uint

const (
	Portable     Trait = 1 << iota // it needs no Linux: it reads, or makes a file that no server uses
	ForEach                        // it works on each database by itself if none is named
	ForAll                         // it works on all of them at once
	SpansSites                     // those may belong to several sites: it replaces and removes no data
	Serves                         // it runs until it is stopped, in the process that was started
	PlugIn                         // it has the exit codes of a monitoring plug-in, and only tries its notifications
	Hooked                         // the operator may surround it with commands of his own
	Replays                        // its hooks surround each replay, and a promotion by handover
	Notifies                       // it tells people or programs of its problems, and of a new role
	Pings                          // it runs again and again, so a missing run is a problem
	Vouches                        // people take its success for a sign that the data is well
	Overlaps                       // it is no failure if another run has the lock: the next one from cron follows
	ChangesRole                    // its hooks may fence the old master
	Recovers                       // its output is a Data.fs
	ReadsOne                       // damage that names no repository is in its own: it has no other files
	Verifies                       // it records the damage that it finds by itself
	SpansMoments                   // its --from and --to are moments
	NeedsTarget                    // it has nothing to do without one
	Aggregates                     // its processes for several databases may share a dead man's switch
)

func (t Trait) Has(traits Trait) bool { return t&traits != 0 }

// NamesWith returns the commands that have any of these traits.
func NamesWith(traits Trait) (names []string) {
	for _, c := range AllCommands {
		if c.Is.Has(traits) {
			names = append(names, c.Name)
		}
	}
	return names
}

// AllCommands are built once. The help lists them as in commandGroups.
var AllCommands []*Command

var programVersion string

// Register sets the version and the commands of the program. It is called once, before anything is parsed.
func Register(version string, commands ...*Command) {
	programVersion, AllCommands = version, commands
	Settings = slices.Concat(plainSettings, hookSettings(), notificationSettings())
}

// FindCommand returns nil if no command has the name.
func FindCommand(name string) *Command {
	for _, c := range AllCommands {
		if c.Name == name {
			return c
		}
	}
	return nil
}

// CommandOf returns the command in args[1], or one without any trait.
func CommandOf(args []string) *Command {
	if len(args) < 2 {
		return &Command{}
	}
	return cmp.Or(FindCommand(args[1]), &Command{})
}

// Options is the options struct of a command. Each embeds Common.
type Options interface {
	// Flags returns the command's own flags, which write to the struct.
	Flags() []cli.Flag
	Shared() *Common
	Advisor() Advisor
	Mode() Mode
}

// Common has the options that many commands share. Those for which a command has no flag stay zero.
type Common struct {
	Data, Repository, From, Blobs string
	DryRun, PruneTargets          bool
	Jobs, parallel, QueueSize     int
	Storage, ConfigPath, NodeName string
	Key, TimeZone                 string

	ui.OutputOptions
	placeOptions
	hookOptions

	Command   string
	Use       site.Use
	Is        Trait
	Arguments []string
	Given     map[string]bool // the options that the command line, the environment or the configuration has set
	Host      *Host           // nil: the command takes no settings
	File      *ConfigFile     // of the selected site; nil: there is none
	DB        site.Database   // data, repository, from and the targets, parsed; the texts of the options have its keys

	// These options are on the command line.
	IsDataTyped, IsRepositoryTyped, areTargetsTyped, IsKeyTyped bool
	TypedKeeps                                                  []string // see GivenKeeps

	moment         *sharedMoment // nil: --at is for this database alone
	ExactAt        string        // --at as a suggested command repeats it; "": as it was given
	advisedName    string        // the node name, if a suggested command would not find it in the environment
	unconfigured   string        // see noDatabase; "": the run has not looked for a database in such a file
	unset          error         // about the setting without which the only database of the file was not selected
	Unreadable     error         // in a report on all sites: why the configuration of this one cannot be read
	UnknownTargets error         // why it is not known whether the configuration has targets for the given paths
	HasOneAttempt  bool          // the run would not fail at a damaged file, or could not take its output back
}

func (c *Common) Flags() []cli.Flag { return nil }

func (c *Common) Shared() *Common { return c }

// Label returns the label of the database in the metrics: its name, or its path if it has none.
func (c *Common) Label() string { return cmp.Or(c.Storage, c.Data, c.Repository) }

// Mode is what hooks, notifications and metrics must know about a run.
type Mode struct {
	Plan      bool // it changes nothing: no hook runs, and nobody is notified
	Service   bool // it runs until it is stopped
	Uncounted bool // the metrics do not count its failure
}

func (c *Common) Mode() Mode { return Mode{Plan: c.DryRun, Uncounted: c.DryRun} }

// FlagsOf returns all flags of a command, which write to o: its own, and those of hooks and of the configuration.
func (c *Command) FlagsOf(o Options) []cli.Flag {
	flags, shared := o.Flags(), o.Shared()
	if !c.IsConfigurable() {
		return flags
	}
	flags = slices.Concat(flags, shared.hookFlags(c.Is),
		[]cli.Flag{shared.StorageFlag(), shared.ConfigFlag(), nodeNameFlag(&shared.NodeName), shared.TimeZoneFlag()})
	if c.Is.Has(ForEach) {
		flags = append(flags, IntFlag(&shared.parallel, "parallel", 1,
			"work on `N` databases of the configuration at the same time"))
	}
	return flags
}

// needs reports whether the command cannot do without an option. ship reports by itself that it has no target.
func (c *Command) needs(f cli.Flag) bool {
	_, isNeeded := f.(Needed)
	name, _ := namesOf(f)
	return isNeeded || name == "target" && c.Is.Has(NeedsTarget)
}

// HasWord reports whether a list of words, separated by spaces, contains one.
func HasWord(list, word string) bool { return strings.Contains(" "+list+" ", " "+word+" ") }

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
func (c *Command) description() string {
	return c.Text + "\n\nExample:\n   " + strings.ReplaceAll(c.Example, "\n", "\n   ") + "\n\n" +
		cmp.Or(c.OwnCodes, exitCodes(c.Codes))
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
