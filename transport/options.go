package transport

import (
	"cmp"
	"log/slog"
	"time"

	"zodbrepl/transport/ssh"
)

// Options configure access to a place of any kind. The zero value has the default timeouts and no rate limit.
type Options struct {
	// LimitRate limits the bytes per second in each direction. 0: no limit. The limit-rate of a URL takes precedence.
	LimitRate int64
	// Timeout is how long an operation waits, or reconnects, without progress. 0: the patience of the URL, or 40 s.
	Timeout time.Duration
	// WriteTimeout is the limit while the place may be making files durable, which can take much longer. 0: 5 min.
	WriteTimeout time.Duration
	Log          *slog.Logger // nil: discarded
	SSH          SSHOptions
	// MayBegin is for a writer: an unused prefix of a bucket is then an empty repository, and otherwise an error.
	MayBegin bool
}

// SSHOptions are the options that apply only to places reached over SSH.
type SSHOptions struct {
	// AcceptNew accepts the key of a host that is not in known_hosts, and adds it there.
	AcceptNew bool
	// Command is a shell command, such as ssh with options, that carries the connection instead of the built-in SSH.
	Command string
	// Timing holds the limits of a connection. A zero Flush is Options.WriteTimeout.
	Timing ssh.Timing
}

// The defaults of Options.
const (
	defaultTimeout      = ssh.DefaultPatience
	defaultWriteTimeout = 5 * time.Minute
)

func (o Options) withDefaults() Options {
	o.Timeout = cmp.Or(o.Timeout, defaultTimeout)
	o.WriteTimeout = cmp.Or(o.WriteTimeout, defaultWriteTimeout)
	o.Log = cmp.Or(o.Log, slog.New(slog.DiscardHandler))
	return o
}

// forSSH returns the options as package ssh takes them.
func (o Options) forSSH() ssh.Options {
	timing := o.SSH.Timing
	timing.Flush = cmp.Or(timing.Flush, o.WriteTimeout)
	return ssh.Options{AcceptNew: o.SSH.AcceptNew, Command: o.SSH.Command, LimitRate: o.LimitRate,
		Patience: o.Timeout, Timing: timing, Log: o.Log}
}
