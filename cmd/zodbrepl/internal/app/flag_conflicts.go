package app

import (
	"slices"
	"strings"

	"zodbrepl/internal/fault"
)

// Unused names options that a command would not look at in one of its modes. To give one on the command line is an
// error there: who gives --tls-cert must not find out later that there was no TLS. What the configuration has, or the
// environment, is for all modes.
type Unused struct {
	Options string
	Why     string
	When    func(*Values) bool
}

// With returns the condition that an option has a value.
func With(name string) func(*Values) bool {
	return func(v *Values) bool { return v.Text(name) != "" }
}

// Without returns the condition that an option has no value.
func Without(name string) func(*Values) bool {
	return func(v *Values) bool { return v.Text(name) == "" }
}

const (
	ForZEO  = "zeo-storage zeo-cert zeo-key zeo-clients"
	ForHTTP = "http-name http-users tls-cert tls-key"
)

// CheckUsed returns an error if the command would not look at one of the options of its command line.
func (l CommandLine) CheckUsed(v *Values) error {
	for _, u := range l.Command.Unused {
		for name := range strings.FieldsSeq(u.Options) {
			if slices.ContainsFunc(l.Given, func(o GivenOption) bool { return o.Name == name }) && u.When(v) {
				return fault.New(fault.Usage, "%s: --%s %s", l.Command.Name, name, u.Why)
			}
		}
	}
	return nil
}
