//go:build !linux

package supervise

import "context"

// run needs no child where an unresponsive file system does not keep a process from ending.
func run(ctx context.Context, _ []string, o Options, work func(context.Context) int) int {
	return o.bounded(ctx, work)
}
