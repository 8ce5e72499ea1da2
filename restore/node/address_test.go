package node_test

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/internal/fault"
	"zodbrepl/internal/sys/crashpoint"
	"zodbrepl/restore/node"
	"zodbrepl/restore/restoretest"
	"zodbrepl/restore/standby"
)

var errName = errors.New("no such host")

func TestABackupIsRefusedWithoutTheMastersAddress(t *testing.T) {
	for _, c := range []struct {
		name  string
		given []string
		find  node.Resolver
		code  int
		says  string
	}{
		{"no address is required", nil, nil, 0, ""},
		{"an address of this host", []string{"127.0.0.1"}, nil, 0, ""},
		{"the same, mapped into IPv6", []string{"::ffff:127.0.0.1"}, nil, 0, ""},
		{"an address of another host", []string{"192.0.2.1"}, nil, 3, "does not have the address 192.0.2.1"},
		{"an IPv6 address of another host", []string{"2001:db8::5"}, nil, 3, "does not have the address 2001:db8::5"},
		{"one of two", []string{"127.0.0.1", "192.0.2.1"}, nil, 3, "192.0.2.1"},
		{"a name with an address of this host among others", []string{"zeo.example"},
			restoretest.ResolveTo("2001:db8::5", "127.0.0.1"), 0, ""},
		{"a name of another host", []string{"zeo.example"}, restoretest.ResolveTo("2001:db8::5", "192.0.2.1"), 3,
			"zeo.example (2001:db8::5, 192.0.2.1)"},
		{"a name that cannot be resolved", []string{"zeo.example"},
			func(context.Context, string) ([]netip.Addr, error) { return nil, errName }, 1, "cannot be resolved"},
		{"a name without an address", []string{"zeo.example"}, restoretest.ResolveTo(), 1, "it has no address"},
		{"a mask", []string{"10.0.0.5/8"}, nil, 2, "neither an IP address nor"},
		{"a mistyped address", []string{"10.0.0.555"}, nil, 2, "neither an IP address nor"},
		{"a port", []string{"zeo.example:8100"}, nil, 2, "neither an IP address nor"},
		{"nothing", []string{""}, nil, 2, "neither an IP address nor"},
	} {
		t.Run(c.name, func(t *testing.T) {
			err := node.RequireAddresses(restoretest.WithResolver(t.Context(), c.find), c.given)
			require.Equal(t, c.code, fault.ExitCode(err), err)
			if c.code != 0 {
				require.ErrorContains(t, err, c.says)
				require.NotEmpty(t, fault.Kept(err))
				require.NotEmpty(t, fault.Next(err))
			}
		})
	}
}

func TestIPv6AddressesOfThisHostAreFound(t *testing.T) {
	has, err := net.InterfaceAddrs()
	require.NoError(t, err)
	found := false
	for _, a := range has {
		p, err := netip.ParsePrefix(a.String())
		require.NoError(t, err)
		require.NoError(t, node.RequireAddresses(t.Context(), []string{p.Addr().String()}))
		if p.Addr().Is6() {
			found = true
			require.NoError(t, node.RequireAddresses(t.Context(), []string{p.Addr().WithZone("eth0").String()}))
		}
	}
	t.Logf("an IPv6 address was there: %v", found)
}

func TestAWatchWaitsWhileANameCannotBeResolved(t *testing.T) {
	p := restoretest.Following(t)
	before := p.StandbyBytes()
	p.Step(1)
	var fails atomic.Bool
	fails.Store(true)
	refuse := func(o *standby.WatchOptions) { o.RefuseIfAddress = []string{"zeo.example"} }
	w := p.StartIn(restoretest.WithResolver(t.Context(), func(ctx context.Context, name string) ([]netip.Addr, error) {
		if fails.Load() {
			return nil, errName
		}
		return restoretest.ResolveTo("192.0.2.1")(ctx, name)
	}), refuse)
	p.Until("it says so", func(st node.State) bool { return st.Condition.Name == "address-unknown" })
	require.Contains(t, p.State().Condition.Message, "zeo.example cannot be resolved")
	require.NotEmpty(t, p.State().Condition.Next)
	restoretest.RequireSame(t, before, p.StandbyBytes())
	fails.Store(false)
	p.UntilApplied(p.Newest())
	require.NoError(t, w.Stop(t))

	p.Step(1)
	ctx := restoretest.WithResolver(t.Context(), func(context.Context, string) ([]netip.Addr, error) {
		return nil, errName
	})
	_, err := p.WatchIn(ctx, refuse)
	require.ErrorIs(t, err, errName)
	require.Equal(t, 1, fault.ExitCode(err))
}

// The address may come while many increments are applied: each replay asks for it.
func TestTheAddressIsCheckedBeforeEachReplay(t *testing.T) {
	p := restoretest.Following(t)
	p.Step(1)
	first := p.Newest()
	p.Step(1)
	asked := 0
	ctx := crashpoint.WithWrapper(t.Context(), func(node.Interfaces) node.Interfaces {
		return func() ([]net.Addr, error) {
			if asked++; asked < 4 { // for the watch as a whole, for this poll, and for the first replay
				return nil, nil
			}
			return []net.Addr{&net.IPNet{IP: net.IPv4(192, 0, 2, 1), Mask: net.CIDRMask(24, 32)}}, nil
		}
	})
	res, err := p.WatchIn(ctx, func(o *standby.WatchOptions) { o.RefuseIfAddress = []string{"192.0.2.1"} })
	require.ErrorIs(t, err, fault.Refused)
	require.Equal(t, "master-address", p.State().Condition.Name)
	require.Equal(t, 1, res.Increments)
	require.Equal(t, first, p.State().Applied.Boundary)
}
