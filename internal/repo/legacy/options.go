package legacy

import (
	"slices"
	"strings"
)

// renamedOptions are the options of the first release that have another name today.
var renamedOptions = []struct{ old, today, commands string }{
	{"file", "data", "backup"},
	{"accept-new", "accept-new-host-key", "backup ship watch promote handover rejoin status recover verify list diff"},
	{"local", "offline", "status"},
	{"max-age", "max-quiet", "watch"},
	{"give-up", "yield-promotion", "rejoin"},
	{"ship", "target", "backup"},
	{"to", "target", "ship"},
}

// RenamedOption is an option by its name in the first release, and by today's.
type RenamedOption struct{ Old, Today string }

// RenamedOptions returns those of a command.
func RenamedOptions(command string) (renamed []RenamedOption) {
	for _, o := range renamedOptions {
		if slices.Contains(strings.Fields(o.commands), command) {
			renamed = append(renamed, RenamedOption{o.old, o.today})
		}
	}
	return renamed
}

// OptionOfArgument returns the option that has replaced the only argument of a command, "" if none has.
func OptionOfArgument(command string) string {
	if command == "check-fs" || command == "index" {
		return "data"
	}
	return ""
}
