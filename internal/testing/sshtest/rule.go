package sshtest

import (
	"path/filepath"
	"strings"
	"sync/atomic"
	"time"
)

// Request is a request of a client. Op is "open", "write", "rename", "fstat" and so on, and for extensions
// "posix-rename", "fsync", "statvfs", "hardlink".
type Request struct {
	Op      string
	Path    string // on this host; for a request with a handle that of the open file
	NewPath string // of a rename
	Offset  int64
	Length  int // of a read or write
	Verdict Verdict
}

// Verdict decides about a request.
type Verdict struct {
	kind  verdictKind
	code  uint32
	bytes int
	time  time.Duration
	until <-chan struct{}
}

type verdictKind int

const (
	pass verdictKind = iota
	fail
	drop
	cutBefore
	cutAfter
	hang
	short
	lie
	hold
	late
	deferred
	endless
	empty
	trickle
	size
)

// The verdicts. They affect no other request of the connection, except by a cut or silence.
var (
	Pass      = Verdict{}                // executes the request
	Drop      = Verdict{kind: drop}      // neither executes nor answers it
	CutBefore = Verdict{kind: cutBefore} // cuts the connection and does not execute it
	CutAfter  = Verdict{kind: cutAfter}  // executes it and cuts the connection before the answer
	Hang      = Verdict{kind: hang}      // does not execute it, and the connection falls silent
	Pretend   = Verdict{kind: fail}      // does not execute it, and answers Success
	Endless   = Verdict{kind: endless}   // answers a readdir with a thousand names, each time
	Empty     = Verdict{kind: empty}     // answers a read with no byte
	Trickle   = Verdict{kind: trickle}   // begins an answer, and sends a byte of it from time to time
)

// Size executes the request, and answers that the file has n bytes.
func Size(n uint64) Verdict { return Verdict{kind: size, bytes: int(n)} }

// Fail answers with a status code and does not execute the request.
func Fail(code uint32) Verdict { return Verdict{kind: fail, code: code} }

// Short writes only the first n bytes and answers Failure, as OpenSSH does when the disk fills up.
func Short(n int) Verdict { return Verdict{kind: short, bytes: n} }

// Late executes the request after d. Later requests wait too.
func Late(d time.Duration) Verdict { return Verdict{kind: late, time: d} }

// After executes the request when the channel is closed. Later requests do not wait.
func After(c <-chan struct{}) Verdict { return Verdict{kind: deferred, until: c} }

// Lie writes only the first n bytes and answers Success.
func Lie(n int) Verdict { return Verdict{kind: lie, bytes: n} }

// Rule decides about each request on arrival. It is called for one request of a connection at a time, before the
// request is executed. So it may read the directory, and sees every state in which a client leaves it.
type Rule func(r Request) Verdict

// Full is a disk that is full when n more bytes have been written. A new rule ends it.
func Full(n int64) Rule {
	var used atomic.Int64
	return func(r Request) Verdict {
		switch {
		case r.Op == "statvfs":
			return Verdict{kind: fail, code: noSpace}
		case r.Op != "write", r.Length == 0:
			return Pass
		}
		left := n - (used.Add(int64(r.Length)) - int64(r.Length))
		if left >= int64(r.Length) {
			return Pass
		}
		return Short(int(max(left, 0)))
	}
}

// noSpace makes the filter answer statvfs with no free block.
const noSpace = 1 << 16

// Refuse answers every request with one of the ops by a status code.
func Refuse(code uint32, ops ...string) Rule { return When(Fail(code), ops...) }

// When gives the verdict to every request with one of the ops.
func When(v Verdict, ops ...string) Rule {
	return func(r Request) Verdict {
		for _, op := range ops {
			if r.Op == op {
				return v
			}
		}
		return Pass
	}
}

// Once applies the rule to the nth request (from 1) to which it gives a verdict other than Pass, and to no other.
func Once(n int, rule Rule) Rule {
	var seen atomic.Int64
	return func(r Request) Verdict {
		if v := rule(r); v != Pass && seen.Add(1) == int64(n) {
			return v
		}
		return Pass
	}
}

// OnceAt gives the verdict to the nth request of those kinds, from 1. happened becomes true when it did.
func OnceAt(n int, v Verdict, ops ...string) (rule Rule, happened *atomic.Bool) {
	happened = new(atomic.Bool)
	once := Once(n, When(v, ops...))
	return func(r Request) Verdict {
		v := once(r)
		if v != Pass {
			happened.Store(true)
		}
		return v
	}, happened
}

// On limits the rule to files whose name ends with suffix. It ignores the .tmp of temporary files.
func On(suffix string, rule Rule) Rule {
	return func(r Request) Verdict {
		for _, p := range []string{r.Path, r.NewPath} {
			if p != "" && strings.HasSuffix(strings.TrimSuffix(filepath.Base(p), ".tmp"), suffix) {
				return rule(r)
			}
		}
		return Pass
	}
}

// AfterBytes gives the verdict to the write that brings the content above n bytes, and to all later writes.
func AfterBytes(n int64, v Verdict) Rule {
	var sum atomic.Int64
	return func(r Request) Verdict {
		if r.Op == "write" && sum.Add(int64(r.Length)) > n {
			return v
		}
		return Pass
	}
}

// Reordered executes up to n writes at a time in reverse order.
func Reordered(n int) Rule {
	var seen atomic.Int64
	return func(r Request) Verdict {
		if r.Op == "write" && seen.Add(1)%int64(n) != 0 {
			return Verdict{kind: hold}
		}
		return Pass
	}
}
