package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strings"
	"time"

	"zodbrepl/internal/fault"
	"zodbrepl/internal/sys/crashpoint"
)

// Resolver returns the addresses of a name, as net.Resolver.LookupNetIP does. Tests put another into the context: see
// crashpoint.WithWrapper.
type Resolver func(ctx context.Context, name string) ([]netip.Addr, error)

// Interfaces returns the addresses of this host, as net.InterfaceAddrs does. Tests put another into the context.
type Interfaces func() ([]net.Addr, error)

// resolveTimeout bounds a look-up, so that neither a watch nor a backup hangs on a name server.
const resolveTimeout = 10 * time.Second

func resolve(ctx context.Context, name string) ([]netip.Addr, error) {
	ctx, cancel := context.WithTimeout(ctx, resolveTimeout)
	defer cancel()
	return net.DefaultResolver.LookupNetIP(ctx, "ip", name)
}

// The characters of the name of a host. Without a letter it is a mistyped address, which would be looked up.
const (
	letters  = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ"
	nameChar = letters + "0123456789_-."
)

// CheckAddresses returns an error of the kind Usage unless each is an IP address or may be the name of a host. The
// error names the option.
func CheckAddresses(option string, addresses []string) error {
	for _, a := range addresses {
		isName := strings.ContainsAny(a, letters) && strings.Trim(a, nameChar) == ""
		if _, err := netip.ParseAddr(a); err != nil && !isName {
			return fault.New(fault.Usage, "--%s %q is neither an IP address nor a host name", option, a).
				Keeping("nothing was done").
				Remedy("give an address such as 10.0.0.5 or 2001:db8::5, without a port or a mask, or a host name")
		}
	}
	return nil
}

// address is an IP address, or a name, which stands for all addresses that it resolves to.
type address struct {
	given string
	ips   []netip.Addr
	own   netip.Addr // the one of them that this host has; the zero Addr: none
}

// lookUp resolves the names again each time: a cluster may move a name as well as an address. A name without an
// address is an error.
func lookUp(ctx context.Context, given []string) ([]address, error) {
	if len(given) == 0 {
		return nil, nil
	}
	has, err := crashpoint.Wrap[Interfaces](ctx, net.InterfaceAddrs)()
	if err != nil {
		return nil, err
	}
	mine := make(map[netip.Addr]bool)
	for _, h := range has {
		if p, err := netip.ParsePrefix(h.String()); err == nil {
			mine[plain(p.Addr())] = true
		}
	}
	var found []address
	for _, g := range given {
		a := address{given: g}
		if ip, err := netip.ParseAddr(g); err == nil {
			a.ips = []netip.Addr{ip}
		} else if a.ips, err = crashpoint.Wrap[Resolver](ctx, resolve)(ctx, g); err != nil || len(a.ips) == 0 {
			if ctx.Err() != nil {
				return nil, ctx.Err()
			}
			return nil, &conditionError{conditionName, fault.New(nil,
				"the name %s cannot be resolved: cannot determine whether this host has its address", g).
				Because(cmp.Or(err, errors.New("it has no address"))).
				Keeping("nothing was done, to be safe").
				Remedy("check the name server or /etc/hosts\notherwise give the IP address instead")}
		}
		if i := slices.IndexFunc(a.ips, func(ip netip.Addr) bool { return mine[plain(ip)] }); i >= 0 {
			a.own = a.ips[i]
		}
		found = append(found, a)
	}
	return found, nil
}

// plain returns an address as it is compared and printed.
func plain(ip netip.Addr) netip.Addr { return ip.Unmap().WithZone("") }

// addressStep is the next step of conditionAddress.
func addressStep() fault.Step {
	return fault.Stepf("if this host should stay a standby, move the address to the master\n"+
		"if this host should be the master: %s",
		fault.Run("promote"))
}

// RefuseAddresses refuses when this host has one of the addresses, which only the master may have.
func RefuseAddresses(ctx context.Context, given []string) error {
	found, err := lookUp(ctx, given)
	for _, a := range found {
		if a.own.IsValid() {
			return &conditionError{conditionAddress, fault.New(fault.Refused,
				"this host has the address %s, which only the master may have", a.with(a.own)).
				Keeping("nothing was applied").
				Remedy("%s", addressStep())}
		}
	}
	return err
}

// RequireAddresses refuses unless this host has each of the addresses, and of each name at least one: only the master
// has them, so a former master that has lost them is not backed up.
func RequireAddresses(ctx context.Context, given []string) error {
	if err := CheckAddresses("require-address", given); err != nil {
		return err
	}
	found, err := lookUp(ctx, given)
	for _, a := range found {
		if !a.own.IsValid() {
			return fault.New(fault.Refused, "this host does not have the address %s, which the master has",
				a.with(a.ips...)).Keeping("nothing was backed up").
				Remedy("if another host is the master, run the backup there\n" +
					"if this host should be the master, give it the address")
		}
	}
	return err
}

// with returns the address as it was given; a name is followed by some of its addresses.
func (a address) with(ips ...netip.Addr) string {
	if _, err := netip.ParseAddr(a.given); err == nil {
		return a.given
	}
	var texts []string
	for _, ip := range ips {
		texts = append(texts, plain(ip).String())
	}
	return fmt.Sprintf("%s (%s)", a.given, strings.Join(texts, ", "))
}
