// Package readtest runs a test once for each way in which each read of a backend.Place can fail.
package readtest

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"slices"
	"sync"
	"syscall"
	"testing/iotest"

	"zodbrepl/incremental/backend"
	"zodbrepl/internal/fault"
)

// Fault is the failure of one read.
type Fault struct {
	Read string // "list DIR" or "open FILE"
	Nth  int    // of the reads of that name, from 1; 0: all of them
	Way  string

	mu    sync.Mutex
	reads map[string]int
}

func (f *Fault) String() string { return fmt.Sprintf("%s, read %d: %s", f.Read, f.Nth, f.Way) }

var failures = map[string]error{"error": syscall.EIO, "permission": fs.ErrPermission,
	"timeout": fault.New(fault.Unreachable, "timed out")}

// Each calls run without a fault, and then with every stride-th fault of the reads that this first call has made.
// An error strikes one read of a name, or all. Short and wrong data strike one: otherwise they are the content.
func Each(stride int, run func(*Fault)) {
	sound, i := &Fault{}, 0
	run(sound)
	for _, read := range slices.Sorted(maps.Keys(sound.reads)) {
		for nth := range sound.reads[read] + 1 {
			for _, way := range []string{"error", "permission", "timeout", "empty", "short", "wrong"} {
				if nth == 0 && failures[way] == nil {
					continue
				}
				if i++; i%stride == 0 {
					run(&Fault{Read: read, Nth: nth, Way: way})
				}
			}
		}
	}
}

// In returns p with the fault.
func (f *Fault) In(p backend.Place) backend.Place { return place{p, f} }

func (f *Fault) strikes(read string) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.reads == nil {
		f.reads = map[string]int{}
	}
	f.reads[read]++
	return read == f.Read && (f.Nth == 0 || f.Nth == f.reads[read])
}

type place struct {
	backend.Place
	fault *Fault
}

func (p place) List(ctx context.Context, dir string) ([]fs.DirEntry, error) {
	entries, err := p.Place.List(ctx, dir)
	switch way := p.fault.Way; {
	case !p.fault.strikes("list " + dir):
		return entries, err
	case way == "short":
		return entries[:len(entries)/2], err
	case way == "wrong":
		n := 0
		return slices.DeleteFunc(entries, func(fs.DirEntry) bool { n++; return n%2 == 0 }), err
	default:
		return nil, failures[way]
	}
}

func (p place) Open(ctx context.Context, name string) (io.ReadCloser, error) {
	if !p.fault.strikes("open " + name) {
		return p.Place.Open(ctx, name)
	}
	b, err := backend.ReadSmall(ctx, p.Place, name, 1<<30)
	switch way := p.fault.Way; {
	case way == "error" && err == nil:
		return io.NopCloser(io.MultiReader(bytes.NewReader(b[:len(b)/2]), iotest.ErrReader(syscall.EIO))), nil
	case failures[way] != nil:
		return nil, failures[way]
	case err != nil:
		return nil, err
	case way == "empty" || len(b) == 0:
		b = nil
	case way == "short":
		b = b[:len(b)/2]
	case bytes.Contains(b, []byte(`_at":"2`)): // the file stays valid JSON
		b = bytes.Replace(b, []byte(`_at":"2`), []byte(`_at":"1`), 1)
	default:
		b[len(b)*9/10] ^= 1
	}
	return io.NopCloser(bytes.NewReader(b)), nil
}
