package app

import (
	"cmp"
	"slices"

	"github.com/urfave/cli/v2"
)

// group is a part of a list in the help: its heading, and the names in it, separated by spaces.
type group struct{ Title, Names string }

// usualCommands are those that a usual site needs: for backups, for a standby, and to look inside.
const usualCommands = "init run status check backup recover drill prune repair watch promote rejoin " +
	"serve ls find show dump"

// commandGroups are all commands by task.
var commandGroups = []group{
	{"Back up", "backup run ship prune retire"},
	{"Recover and verify", "recover export list log verify drill repair"},
	{"Look inside", "ls find show dump du"},
	{"Standby and failover", "watch wait promote handover rejoin"},
	{"Monitor", "status check serve"},
	{"Work with a Data.fs", "inspect diff check-fs index"},
	{"Other", "init keygen config repozo version"},
}

// OptionGroups are the groups that follow the own options of a command.
var OptionGroups = []group{
	{"Blobs", "blobs no-blobs skip-missing-blobs blob-link blob-grace"},
	{"Full backups", "full full-every full-above full-at"},
	{"Live backup", "live increment-every increment-size durable-every"},
	{"Monitoring limits", "max-age max-lag max-quiet max-drill-age max-verify-age " +
		"max-audit-age max-copy-verify-age min-free min-free-for"},
	{"HTTP", "http refresh public " + ForHTTP},
	{"ZEO clients", "zeo zeo-blobs invalidation-queue-size " + ForZEO},
	{"Resources", "jobs nice"},
	{"Hooks and notifications", "before after before-replay after-replay after-promote on-failure webhook notify " +
		"ping hook-timeout"},
	{"Output", "json verbose"},
	{"Configuration", "storage config parallel"},
}

// has reports whether the group has that option of a command.
func (g group) has(c *Command, f cli.Flag) bool {
	name, _ := namesOf(f)
	return HasWord(g.Names, cmp.Or(pairsIn(c.ListedWith)[name], name))
}

// sharedFlags returns the flags that nearly every command has, and that a usual command line does not need.
func sharedFlags() []cli.Flag {
	c := &Common{}
	return append(c.WithPlace(), nodeNameFlag(&c.NodeName), c.TimeZoneFlag())
}

// groupedFlags returns the flags of a command that are in no group, those of each of OptionGroups, and the names of
// those that are among sharedFlags. A flag that has the name of a shared one, but another description, is not.
func (c *Command) groupedFlags() (own []cli.Flag, grouped [][]cli.Flag, shared []string) {
	grouped = make([][]cli.Flag, len(OptionGroups))
	standard := sharedFlags()
	for _, f := range c.FlagsOf(c.Options()) {
		name, _ := namesOf(f)
		if s := FindFlag(standard, name); s != nil && optionHelp(s) == optionHelp(f) {
			shared = append(shared, "--"+name)
		} else if i := slices.IndexFunc(OptionGroups, func(g group) bool { return g.has(c, f) }); i >= 0 {
			grouped[i] = append(grouped[i], f)
		} else {
			own = append(own, f)
		}
	}
	return own, grouped, shared
}
