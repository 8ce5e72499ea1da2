package diskspace

import (
	"fmt"
	"math"
	"path/filepath"
	"sync"
	"sync/atomic"
)

// simulated has a func() Disk for each directory that a test has passed to Simulate. It is keyed by directory, so
// that parallel tests do not see each other's disks, and code without a context sees them too.
var simulated sync.Map

// simulations counts the calls of Simulate. While it is 0, At does not search.
var simulations atomic.Uint64

// Simulate makes At report one file system for some directories and everything below them, until stop is called. At
// calls measure each time, from any goroutine. The innermost directory wins. Paths are compared as text, without
// following symbolic links. Writes are not limited: they go to the real disk. Only tests call Simulate.
func Simulate(measure func() (size, free int64), dirs ...string) (stop func()) {
	device := math.MaxUint64 - simulations.Add(1)
	state := func() Disk {
		size, free := measure()
		disk := VFS{Frsize: 1, Blocks: uint64(size), Bavail: uint64(max(free, 0))}.Disk()
		disk.Device = device
		disk.ID = fmt.Sprint(device)
		return disk
	}

	var keys []string
	for _, dir := range dirs {
		key := absolute(dir)
		keys = append(keys, key)
		simulated.Store(key, state)
	}
	return func() {
		for _, key := range keys {
			simulated.Delete(key)
		}
	}
}

func simulatedAt(path string) (Disk, bool) {
	if simulations.Load() == 0 {
		return Disk{}, false
	}
	for dir := absolute(path); ; dir = filepath.Dir(dir) {
		if state, ok := simulated.Load(dir); ok {
			return state.(func() Disk)(), true
		}
		if dir == filepath.Dir(dir) {
			return Disk{}, false
		}
	}
}

func absolute(path string) string {
	if abs, err := filepath.Abs(path); err == nil {
		return abs
	}
	return filepath.Clean(path)
}
