package transport

import (
	"cmp"
	"context"

	"zodbrepl/incremental/backend"
	"zodbrepl/internal/text/plain"
	"zodbrepl/transport/ssh"
)

// Released names that only other programs use.

// Open is [OpenWith] with the options of package ssh, which apply to directories, too: Patience is Options.Timeout,
// and Timing.Flush is Options.WriteTimeout.
func Open(where string, o ssh.Options) (backend.Place, error) {
	return OpenWith(where, Options{}.or(o))
}

// Of the first release.

//go:fix inline
type (
	Target        = backend.Place
	TargetOptions = ssh.Options
)

// DefaultPatience is [ssh.DefaultPatience].
//
//go:fix inline
const DefaultPatience = ssh.DefaultPatience

// OpenTarget is [Open].
func OpenTarget(_ context.Context, where string, o ssh.Options) (backend.Place, error) {
	return Open(where, o)
}

// WithoutPassword removes the possible passwords from the URLs in a text: messages are logged and mailed. After the
// host of a web address, everything may be a password.
func WithoutPassword(where string) string { return plain.WithoutPassword(where) }

// or fills the zero fields of o from the released form of the options.
func (o Options) or(released ssh.Options) Options {
	return Options{
		LimitRate:    cmp.Or(o.LimitRate, released.LimitRate),
		Timeout:      cmp.Or(o.Timeout, released.Patience),
		WriteTimeout: cmp.Or(o.WriteTimeout, released.Timing.Flush),
		Log:          cmp.Or(o.Log, released.Log),
		MayBegin:     o.MayBegin,
		SSH: SSHOptions{
			AcceptNew: o.SSH.AcceptNew || released.AcceptNew,
			Command:   cmp.Or(o.SSH.Command, released.Command),
			Timing:    cmp.Or(o.SSH.Timing, released.Timing),
		},
	}
}
