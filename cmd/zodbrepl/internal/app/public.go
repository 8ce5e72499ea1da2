package app

import (
	"context"
	"fmt"
	"net"
	"slices"
	"strings"

	"github.com/urfave/cli/v2"

	"zodbrepl/cmd/zodbrepl/internal/gate"
	"zodbrepl/cmd/zodbrepl/internal/site"
	"zodbrepl/internal/fault"
)

// Public is the value of --public: the listeners that anyone may read. Each is named, so that opening the status page
// does not open the whole database.
type Public []string

// Flag returns the option.
func (p *Public) Flag() cli.Flag {
	return ListFlag((*[]string)(p), "public", "let anyone read the `LISTENER` http or zeo without a login")
}

func (p *Public) has(listener string) bool {
	return slices.ContainsFunc(*p, func(name string) bool { return strings.EqualFold(name, listener) })
}

func checkListener(name string) error {
	if !HasWord("http zeo", strings.ToLower(name)) {
		return fmt.Errorf("%q is not valid: give http or zeo", name)
	}
	return nil
}

// admission returns the check of the clients of a listener, and nil for a public one.
func (p *Public) admission(listener string, sources []gate.Source) (func(context.Context, net.Conn) error, error) {
	for _, name := range *p {
		if err := checkListener(name); err != nil {
			return nil, fault.New(fault.Usage, "--public").Because(err)
		}
	}
	if p.has(listener) {
		return nil, nil
	}
	return (&gate.Gate{Sources: sources}).Admit, nil
}

// PageSource returns what the status page and its search read.
func PageSource(c *Common) gate.Source {
	return gate.Source{Data: c.Data, Files: []string{c.Data}, HasNeighbours: hostOf(c).HasNamedSites(),
		Repositories: []site.Address{c.DB.Repository, c.DB.From}}
}
