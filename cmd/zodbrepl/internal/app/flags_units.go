package app

import (
	"flag"
	"fmt"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"zodbrepl/internal/text/units"
)

func TimeFlag(to *time.Duration, name string, value time.Duration, usage string) cli.Flag {
	*to = value
	return &cli.GenericFlag{Value: parsed[time.Duration]{to, units.ParseDuration}, Name: name,
		Usage: usage + "; m is minutes"}
}

func PercentFlag(to *int, name, usage string) cli.Flag {
	return &cli.GenericFlag{Value: parsed[int]{to, units.ParsePercent}, Name: name, Usage: usage}
}

func BoolFlag(to *bool, names, usage string) cli.Flag {
	all := strings.Fields(names)
	return switchFlag{&cli.BoolFlag{Destination: to, Name: all[0], Aliases: all[1:], Usage: usage}}
}

// switchFlag is an option without a value, or with one after '=': --prune=no.
type switchFlag struct{ *cli.BoolFlag }

// Apply implements cli.Flag.
func (f switchFlag) Apply(set *flag.FlagSet) error {
	for _, name := range append([]string{f.Name}, f.Aliases...) {
		set.Var(parsed[bool]{f.Destination, units.ParseSwitch}, name, f.Usage)
	}
	return nil
}

// parsed is the value of an option that a function parses.
type parsed[T any] struct {
	to    *T
	parse func(string) (T, error)
}

func (p parsed[T]) String() string {
	if p.to == nil { // package flag asks the zero value
		return ""
	}
	return fmt.Sprint(*p.to)
}

// Set implements flag.Value.
func (p parsed[T]) Set(text string) (err error) {
	*p.to, err = p.parse(text)
	return err
}

// IsBoolFlag reports to package flag whether the option needs no value.
func (p parsed[T]) IsBoolFlag() bool {
	_, is := any(p.to).(*bool)
	return is
}
