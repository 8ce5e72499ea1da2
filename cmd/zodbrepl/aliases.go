package main

import (
	"cmp"
	"slices"
	"time"

	"github.com/urfave/cli/v2"

	"zodbrepl/internal/fault"
	"zodbrepl/internal/legacy"
	"zodbrepl/internal/plain"
)

// aliasFlags returns a flag for each name that an option had in the first release. Only the parser gets them, so
// neither the help nor anything that is made from it shows them.
func (c *command) aliasFlags(flags []cli.Flag) (aliases []cli.Flag) {
	for _, o := range legacy.RenamedOptions(c.name) {
		switch today := findFlag(flags, o.Today); {
		case isListFlag(today): // one list keeps the order of both spellings
			aliases = append(aliases, &cli.GenericFlag{Name: o.Old, Value: today.(*cli.GenericFlag).Value,
				Hidden: true})
		case isTimeFlag(today):
			aliases = append(aliases, timeFlag(new(time.Duration), o.Old, 0, ""))
		case !today.(cli.DocGenerationFlag).TakesValue():
			aliases = append(aliases, boolFlag(new(bool), o.Old, ""))
		default:
			aliases = append(aliases, &cli.StringFlag{Name: o.Old, Hidden: true})
		}
	}
	return aliases
}

// respell replaces the spellings of the first release with today's.
func (l *commandLine) respell() (err error) {
	for _, o := range legacy.RenamedOptions(l.command.name) {
		if i := l.indexOf(o.Old); i >= 0 {
			if l.indexOf(o.Today) < 0 {
				l.given[i].name = o.Today
				continue
			}
			value := l.given[i].values[0]
			l.given = slices.Delete(l.given, i, i+1)
			err = cmp.Or(err, l.give(o.Today, value, "--"+o.Old))
		}
	}
	if option := legacy.OptionOfArgument(l.command.name); option != "" && len(l.arguments) == 1 {
		err = cmp.Or(err, l.give(option, l.arguments[0], "the argument"))
		l.arguments = nil
	}
	return err
}

func (l *commandLine) indexOf(option string) int {
	return slices.IndexFunc(l.given, func(o givenOption) bool { return o.name == option })
}

// give adds an option that was given in an older spelling, unless today's spelling has another value.
func (l *commandLine) give(option, value, spelling string) error {
	i := l.indexOf(option)
	if i < 0 {
		l.given = append(l.given, givenOption{option, []string{value}})
	} else if other := l.given[i].values[0]; other != value {
		return fault.New(fault.Usage, "%s: %s is an older spelling of --%s, and they differ: %q and %q",
			l.command.name, spelling, option, plain.WithoutPassword(value), plain.WithoutPassword(other)).
			Remedy("give only --%s", option)
	}
	return nil
}
