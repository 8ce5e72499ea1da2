package app

import (
	"context"
	"slices"
	"strings"

	"zodbrepl/filestorage/moment"
	"zodbrepl/internal/fault"
)

// refuseMomentAsHook refuses --before MOMENT and --after MOMENT. They are hooks, so a shell would run the moment.
func (l CommandLine) refuseMomentAsHook(ctx context.Context) error {
	now := HostNow(ctx)
	for _, o := range l.Given {
		if !HasWord("before after", o.Name) || !moment.Resembles(o.Values[0], now) {
			continue
		}
		e := fault.New(fault.Usage, "%s: --%s takes a shell command, and %.200q is a recovery point", l.Command.Name,
			o.Name, o.Values[0])
		if next := l.Command.spellingOf(o.Name, o.Values[0]); next != "" {
			return e.Remedy("%s\nto run a program of that name, give its path", next)
		}
		return e.Remedy("omit --%s: %s does not take a recovery point\nto run a program of that name, give its path",
			o.Name, l.Command.Name)
	}
	return nil
}

// explainMomentOption gives the error about an unknown --before or --after the spelling that the command has for it.
func (c *Command) explainMomentOption(err error, name string, words []string) error {
	value := "MOMENT"
	for i, word := range words {
		option, attached, has := strings.Cut(word, "=")
		switch {
		case !slices.Contains([]string{"-" + name, "--" + name}, option):
		case has:
			value = attached
		case i+1 < len(words) && !strings.HasPrefix(words[i+1], "-"):
			value = words[i+1]
		}
	}
	if next := c.spellingOf(name, value); next != "" {
		return fault.New(nil, "").Because(err).Remedy("%s", next)
	}
	return err
}

// spellingOf returns how a command is told "before" or "after" a moment; "" if it takes none.
func (c *Command) spellingOf(option, value string) string {
	before, hasAt := value, FindFlag(c.Options().Flags(), "at") != nil
	if !strings.HasPrefix(strings.ToLower(value), "before:") {
		before = "before:" + value
	}
	switch {
	case option == "before" && hasAt:
		return "for the last state before it, give --at " + fault.Quote(before)
	case option == "after" && hasAt:
		return "for the state right after it, give --at " + fault.Quote(value)
	case option == "before" && c.Is.Has(SpansMoments):
		return "for the transactions before it, give --to " + fault.Quote(before)
	case option == "after" && c.Is.Has(SpansMoments):
		return "for the transactions from then on, give --from " + fault.Quote(value)
	}
	return ""
}
