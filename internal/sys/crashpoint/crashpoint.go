// Package crashpoint lets a test stop a command between two steps, or put a fault under it, without a hook in the
// command's structs. The test puts the hook into the context that it passes; the command names its points:
//
//	crashpoint.At(ctx, "renamed")                            // in the product
//	ctx = crashpoint.With(ctx, func(point string) { ... })   // in a test: panic, kill the process, look at the files
//
// The comment of each function that has points lists their names, in its table of the state that a crash leaves.
// Commands that run within one another, as a backup does within a handover, share the context and the hook, so a
// name that both need is told apart by its words.
//
// A point costs one context lookup, and so does [Wrap]: nothing beside the fsync that stands next to it. Without a
// hook they do nothing.
package crashpoint

import (
	"context"
	"io"
)

type hookKey struct{}

// With returns a context that carries hook. At calls it with the name of each point, in the goroutine of the command.
func With(ctx context.Context, hook func(point string)) context.Context {
	return context.WithValue(ctx, hookKey{}, hook)
}

// At calls the hook that ctx carries. Without one it does nothing.
func At(ctx context.Context, point string) {
	if hook := hookOf(ctx); hook != nil {
		hook(point)
	}
}

func hookOf(ctx context.Context) func(string) {
	hook, _ := ctx.Value(hookKey{}).(func(string))
	return hook
}

type readHookKey struct{}

// WithReads returns a context that carries hook. Reading calls it in the goroutine that reads. Reads are not among the
// points of [With]: a crash at a read leaves no state of its own, but another job may run there.
func WithReads(ctx context.Context, hook func(place, name string)) context.Context {
	return context.WithValue(ctx, readHookKey{}, hook)
}

// Reading calls the hook of [WithReads] before a file of a repository or target is opened.
func Reading(ctx context.Context, place, name string) {
	if hook, ok := ctx.Value(readHookKey{}).(func(place, name string)); ok {
		hook(place, name)
	}
}

// partSize is how much a test lets a large write do at once, in bytes.
const partSize = 1 << 20

// Writer returns w. When ctx carries a hook, each write is split into parts of 1 MiB with the point behind each, so
// that a test can stop in the middle.
func Writer(ctx context.Context, point string, w io.Writer) io.Writer {
	if hookOf(ctx) == nil {
		return w
	}
	return &partWriter{ctx, point, w}
}

type partWriter struct {
	ctx   context.Context
	point string
	w     io.Writer
}

func (p *partWriter) Write(b []byte) (n int, err error) {
	for n < len(b) && err == nil {
		var m int
		m, err = p.w.Write(b[n:min(len(b), n+partSize)])
		n += m
		At(p.ctx, p.point)
	}
	return n, err
}

// wrapperKey has one wrapper for each type.
type wrapperKey[T any] struct{}

// WithWrapper returns a context in which Wrap passes each T through wrap: one that fails, counts or returns other
// results.
func WithWrapper[T any](ctx context.Context, wrap func(T) T) context.Context {
	return context.WithValue(ctx, wrapperKey[T]{}, wrap)
}

// Wrap returns v, or the result of the wrapper for its type that ctx carries.
func Wrap[T any](ctx context.Context, v T) T {
	if wrap, ok := ctx.Value(wrapperKey[T]{}).(func(T) T); ok {
		return wrap(v)
	}
	return v
}
