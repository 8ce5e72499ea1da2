//go:build !linux

package supervise

// run needs no child where an unresponsive file system does not keep a process from ending.
func run(_ []string, _ bool, work func() int) int { return work() }
