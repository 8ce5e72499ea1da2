package app

import (
	"cmp"
	"slices"
	"time"

	"github.com/urfave/cli/v2"

	"zodbrepl/internal/fault"
	"zodbrepl/internal/repo/legacy"
	"zodbrepl/internal/text/plain"
)

// aliasFlags returns a flag for each name that an option had in the first release. Only the parser gets them, so
// neither the help nor anything that is made from it shows them.
func (c *Command) aliasFlags(flags []cli.Flag) (aliases []cli.Flag) {
	for _, o := range legacy.RenamedOptions(c.Name) {
		switch today := FindFlag(flags, o.Today); {
		case isListFlag(today): // one list keeps the order of both spellings
			aliases = append(aliases, &cli.GenericFlag{Name: o.Old, Value: today.(*cli.GenericFlag).Value,
				Hidden: true})
		case isTimeFlag(today):
			aliases = append(aliases, TimeFlag(new(time.Duration), o.Old, 0, ""))
		case !today.(cli.DocGenerationFlag).TakesValue():
			aliases = append(aliases, BoolFlag(new(bool), o.Old, ""))
		default:
			aliases = append(aliases, &cli.StringFlag{Name: o.Old, Hidden: true})
		}
	}
	return aliases
}

// respell replaces the spellings of the first release with today's.
func (l *CommandLine) respell() (err error) {
	for _, o := range legacy.RenamedOptions(l.Command.Name) {
		if i := l.indexOf(o.Old); i >= 0 {
			if l.indexOf(o.Today) < 0 {
				l.Given[i].Name = o.Today
				continue
			}
			value := l.Given[i].Values[0]
			l.Given = slices.Delete(l.Given, i, i+1)
			err = cmp.Or(err, l.give(o.Today, value, "--"+o.Old))
		}
	}
	if option := legacy.OptionOfArgument(l.Command.Name); option != "" && len(l.Arguments) == 1 {
		err = cmp.Or(err, l.give(option, l.Arguments[0], "the argument"))
		l.Arguments = nil
	}
	return err
}

func (l *CommandLine) indexOf(option string) int {
	return slices.IndexFunc(l.Given, func(o GivenOption) bool { return o.Name == option })
}

// give adds an option that was given in an older spelling, unless today's spelling has another value.
func (l *CommandLine) give(option, value, spelling string) error {
	i := l.indexOf(option)
	if i < 0 {
		l.Given = append(l.Given, GivenOption{option, []string{value}})
	} else if other := l.Given[i].Values[0]; other != value {
		return fault.New(fault.Usage, "%s: %s is an older spelling of --%s, and they differ: %q and %q",
			l.Command.Name, spelling, option, plain.WithoutPassword(value), plain.WithoutPassword(other)).
			Remedy("give only --%s", option)
	}
	return nil
}
