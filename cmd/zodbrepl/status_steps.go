package main

import (
	"cmp"
	"slices"
	"strings"

	"zodbrepl/internal/fault"
	"zodbrepl/transport"
)

// completion completes the commands in the next steps of a node's problems. A problem names a repository without the
// options of its URL, and has a placeholder for a path that only the options of the node give.
type completion struct {
	advisor
	targets    []string
	own, blobs string   // own is the repository of a master, or else the one that is followed
	places     []string // as they were given
}

func (c *common) completion(from string, targets []string) completion {
	k := completion{advisor: c.advisor(), own: cmp.Or(c.repository, from), blobs: c.blobs, targets: targets,
		places: slices.DeleteFunc(slices.Concat([]string{c.repository}, targets, []string{from}),
			func(where string) bool { return where == "" })}
	k.from = from
	return k
}

func (k completion) complete(c fault.Command) fault.Command {
	args := c.Args()
	for i, arg := range args {
		switch option := args[max(i-1, 0)]; {
		case arg == "REPOSITORY" && option != "--from":
			args[i] = cmp.Or(k.own, arg)
		case arg == "DIR" && option == "--blobs":
			args[i] = cmp.Or(k.blobs, arg)
		case arg == "DIR" && c.Name == "rejoin":
			args[i] = cmp.Or(k.from, arg)
		case arg == "OTHER": // in a finding of an earlier release
			args[i] = cmp.Or(k.other(args[:i]), arg)
		}
	}
	switch other := k.other(args); {
	case k.storage != "": // the command finds the other places by itself
	case c.Name == "repair" && len(args) == 2 && other != "":
		args = append(args, "--from", other)
	case c.Name == "handover":
		for _, target := range k.targets {
			args = append(args, "--target", target)
		}
	}
	filled := fault.Run(c.Name)
	for _, arg := range args {
		if i := slices.IndexFunc(k.places, isNamed(arg)); i >= 0 && strings.Contains(k.places[i], "?") {
			if arg = k.places[i]; slices.Contains(args, "--key") {
				arg = transport.WithoutKey(arg)
			}
		}
		filled = filled.With(arg)
	}
	return k.advisor.complete(filled)
}

// other returns the first place that is not among the arguments of a command, or "".
func (k completion) other(args []string) string {
	for _, where := range k.places {
		if !slices.ContainsFunc(args, isNamed(transport.TargetName(where))) {
			return where
		}
	}
	return ""
}

// isNamed is samePlaceAs without I/O: a mount may hang.
func isNamed(name string) func(string) bool {
	return func(where string) bool { return transport.TargetName(where) == name }
}

// explain adds the complete next step to an error, which may be nil.
func (k completion) explain(err error) error {
	if err == nil {
		return nil
	}
	return fault.New(nil, "").Because(err).Remedy("%s", fault.Advice(err).Map(k.complete))
}
