package ssh

import (
	"cmp"
	"log/slog"
	"time"
)

// Options configure connections and the work on them. The zero value connects as ssh does, with the default limits.
type Options struct {
	// AcceptNew accepts the key of a host that is not in known_hosts, and adds it there. A key that differs from the
	// known one is refused all the same.
	AcceptNew bool
	// Command is a shell command, such as ssh with options, that carries the connection instead of the built-in SSH.
	Command string
	// LimitRate limits the bytes per second in each direction. 0: no limit.
	LimitRate int64
	// Patience is how long a call tries again after its connection broke, counted from its last progress. 0:
	// DefaultPatience.
	Patience time.Duration
	// Timing holds the limits of each wait. The zero value holds the defaults.
	Timing Timing
	Log    *slog.Logger // nil: discarded
}

// DefaultPatience is the Patience of the zero Options.
const DefaultPatience = 40 * time.Second

// Timing holds the limits of waiting. A zero field has the default that its comment names. With the defaults, a call
// to a peer that falls silent ends within a minute, attempts on new connections included.
type Timing struct {
	Dial      time.Duration // for a connection to the host; 10 s
	Handshake time.Duration // for keys, authentication, and the start of a subsystem; 15 s
	Stall     time.Duration // without a byte, while the peer owes an answer; 20 s
	Flush     time.Duration // the same while the peer makes a file durable; 5 min
	Sync      time.Duration // for a command that makes many files durable at once; 3 s
	Alive     time.Duration // between keep-alives, and for the answer to one; 15 s
	Grace     time.Duration // for requests under way when a call is cancelled; 2 s
	Pause     time.Duration // before the first new attempt after a connection broke; 250 ms
	MaxPause  time.Duration // the limit of the pause, which doubles with each attempt; 10 s
}

// WithDefaults returns the options with the default in every zero field.
func (o Options) WithDefaults() Options {
	t := o.Timing
	o.Timing = Timing{
		Dial:      cmp.Or(t.Dial, 10*time.Second),
		Handshake: cmp.Or(t.Handshake, 15*time.Second),
		Stall:     cmp.Or(t.Stall, 20*time.Second),
		Flush:     cmp.Or(t.Flush, 5*time.Minute),
		Sync:      cmp.Or(t.Sync, 3*time.Second),
		Alive:     cmp.Or(t.Alive, 15*time.Second),
		Grace:     cmp.Or(t.Grace, 2*time.Second),
		Pause:     cmp.Or(t.Pause, 250*time.Millisecond),
		MaxPause:  cmp.Or(t.MaxPause, 10*time.Second),
	}
	o.Patience = cmp.Or(o.Patience, DefaultPatience)
	o.Log = cmp.Or(o.Log, slog.New(slog.DiscardHandler))
	return o
}
