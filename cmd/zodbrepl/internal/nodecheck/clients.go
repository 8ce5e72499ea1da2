package nodecheck

import (
	"context"

	"zodbrepl/cmd/zodbrepl/internal/site"
	"zodbrepl/internal/sys/timeout"
	"zodbrepl/restore/clientcache"
	"zodbrepl/restore/monitor"
)

// ClientCacheFindings warns of a ZEO server whose clients would keep their caches after a failover or a rollback.
func (n Node) ClientCacheFindings(ctx context.Context) []monitor.Finding {
	if n.DB.Data == "" {
		return nil
	}
	data := site.Absolute(n.DB.Data)
	found, _ := timeout.Get(ctx, n.diskLimit(data), func() ([]monitor.Finding, error) {
		return warnings(clientcache.Obstacle(data, n.QueueSize)), nil
	}, nil) // the status reports an unresponsive disk
	return found
}
