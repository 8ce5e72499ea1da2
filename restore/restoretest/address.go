package restoretest

import (
	"context"
	"net/netip"

	"zodbrepl/internal/sys/crashpoint"
	"zodbrepl/restore/node"
)

// ResolveTo returns a resolver that finds these addresses for every name.
func ResolveTo(ips ...string) node.Resolver {
	return func(context.Context, string) (out []netip.Addr, err error) {
		for _, ip := range ips {
			out = append(out, netip.MustParseAddr(ip))
		}
		return out, nil
	}
}

// WithResolver returns a context in which find resolves names; the usual resolver when find is nil.
func WithResolver(ctx context.Context, find node.Resolver) context.Context {
	if find == nil {
		return ctx
	}
	return crashpoint.WithWrapper(ctx, func(node.Resolver) node.Resolver { return find })
}
