package main

import (
	"context"

	"zodbrepl/cmd/zodbrepl/internal/app"
	"zodbrepl/cmd/zodbrepl/internal/site"
	"zodbrepl/incremental/finding/triage"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/sys/timeout"
	"zodbrepl/restore/clientcache"
	"zodbrepl/restore/monitor"
)

// clientCacheFindings warns of a ZEO server whose clients would keep their caches after a failover or a rollback. The
// status reports a disk that does not answer.
func clientCacheFindings(ctx context.Context, c *app.Common) []monitor.Finding {
	if c.Data == "" {
		return nil
	}
	data, setting := site.Absolute(c.Data), c.QueueSize
	found, _ := timeout.Get(ctx, app.Briefly(data), func() ([]monitor.Finding, error) {
		obstacle := clientcache.Obstacle(data, setting)
		if obstacle == nil {
			return nil, nil
		}
		return []monitor.Finding{{Level: triage.Warning, Text: obstacle.Error(), Next: fault.NextStep(obstacle)}}, nil
	}, nil)
	return found
}
