package main

import (
	"slices"
	"strings"

	"zodbrepl/internal/fault"
)

// unused names options that a command would not look at in one of its modes. To give one on the command line is an
// error there: who gives --tls-cert must not find out later that there was no TLS. What the configuration has, or the
// environment, is for all modes.
type unused struct {
	options string
	why     string
	when    func(*values) bool
}

func with(name string) func(*values) bool {
	return func(v *values) bool { return v.text(name) != "" }
}

func without(name string) func(*values) bool {
	return func(v *values) bool { return v.text(name) == "" }
}

const (
	forZEO  = "zeo-storage zeo-cert zeo-key zeo-clients"
	forHTTP = "http-name http-users tls-cert tls-key"
)

// checkUsed returns an error if the command would not look at one of the options of its command line.
func (l commandLine) checkUsed(v *values) error {
	for _, u := range l.command.unused {
		for name := range strings.FieldsSeq(u.options) {
			if slices.ContainsFunc(l.given, func(o givenOption) bool { return o.name == name }) && u.when(v) {
				return fault.New(fault.Usage, "%s: --%s %s", l.command.name, name, u.why)
			}
		}
	}
	return nil
}
