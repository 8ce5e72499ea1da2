// Package timeout bounds operations on a file system that may hang, as NFS does without its server. Such a system
// call cannot be interrupted. So it runs in a goroutine, which is abandoned after the limit and may still complete
// the operation: the caller treats the outcome as unknown.
package timeout

import (
	"context"
	"fmt"
	"runtime"
	"time"

	"zodbrepl/internal/fault"
)

// Limit says when an operation is abandoned, besides at the end of its context.
type Limit struct {
	Where fmt.Stringer    // the directory or the URL, for the error
	After time.Duration   // without progress; 0: never
	Moved <-chan struct{} // receives a value after each progress of the operation; may be nil
}

func (l Limit) expiry() <-chan time.Time {
	if l.After <= 0 {
		return nil
	}
	return time.After(l.After)
}

// Path is a Limit's Where.
type Path string

func (p Path) String() string { return string(p) }

// grace is how long an operation may take to notice that its context has ended, and to return its own result.
const grace = 200 * time.Millisecond

// outcome is the result of an operation that runs in a goroutine of its own.
type outcome[T any] struct {
	value    T
	err      error
	panicked any
}

func (o outcome[T]) result() (T, error) {
	if o.panicked != nil {
		panic(o.panicked)
	}
	return o.value, o.err
}

// Do returns the error of do, that of ctx, or after the limit one of the kind fault.Unreachable.
func Do(ctx context.Context, l Limit, do func() error) error {
	_, err := Get(ctx, l, func() (struct{}, error) { return struct{}{}, do() }, nil)
	return err
}

// Get is Do for an operation with a result. If the operation is abandoned and succeeds later, release receives its
// result, unless release is nil.
func Get[T any](ctx context.Context, l Limit, do func() (T, error), release func(T)) (T, error) {
	done := make(chan outcome[T], 1)
	go func() {
		var o outcome[T]
		defer func() {
			o.panicked = recover()
			done <- o
		}()
		var room [3 << 10]byte // what do needs: a stack that grows in steps costs as much as a system call
		o.value, o.err = do()
		runtime.KeepAlive(&room)
	}()
	for expired := l.expiry(); ; {
		var why error
		select {
		case o := <-done:
			return o.result()
		case <-l.Moved:
			expired = l.expiry()
			continue
		case <-l.nextStall():
			l.reportStall()
			continue
		case <-ctx.Done():
			select {
			case o := <-done:
				return o.result()
			case <-time.After(grace):
				why = ctx.Err()
			}
		case <-expired:
			why = fault.New(fault.Unreachable, "%s is unresponsive", l.Where).
				Because(fmt.Errorf("no progress for %s", l.After)).
				Keeping("the files already published there are unchanged").
				Remedy("check the mount and its file server")
		}
		if release != nil {
			go func() {
				if o := <-done; o.err == nil && o.panicked == nil {
					release(o.value)
				}
			}()
		}
		var none T
		return none, why
	}
}
