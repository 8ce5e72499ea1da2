package app

import (
	"cmp"
	"slices"

	"github.com/urfave/cli/v2"
)

// group is a part of a list in the help: its heading, and the names in it, separated by spaces.
type group struct{ Title, Names string }

// commandGroups are the commands by task.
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
	{"Resources", "jobs nice limit-rate"},
	{"Hooks and notifications", "before after before-replay after-replay after-promote on-failure webhook notify " +
		"ping hook-timeout"},
	{"Encryption", "key"},
	{"SSH", "accept-new-host-key ssh-command"},
	{"Output and logging", "json verbose log-format log-level"},
	{"Configuration", "storage config parallel node-name time-zone"},
}

// has reports whether the group has that option of a command.
func (g group) has(c *Command, f cli.Flag) bool {
	name, _ := namesOf(f)
	return HasWord(g.Names, cmp.Or(pairsIn(c.ListedWith)[name], name))
}

// groupedFlags returns the flags of a command that are in no group, and those of each of OptionGroups.
func (c *Command) groupedFlags() (own []cli.Flag, grouped [][]cli.Flag) {
	grouped = make([][]cli.Flag, len(OptionGroups))
	for _, f := range c.FlagsOf(c.Options()) {
		if i := slices.IndexFunc(OptionGroups, func(g group) bool { return g.has(c, f) }); i >= 0 {
			grouped[i] = append(grouped[i], f)
		} else {
			own = append(own, f)
		}
	}
	return own, grouped
}
