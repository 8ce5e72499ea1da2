package clientcache

import (
	"strconv"

	"zodbrepl/filestorage"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/zconfig"
)

// The default of ZEO's invalidation-queue-size, and the greatest value that is served: 70 MB of transactions.
const (
	DefaultQueueSize = 100
	MaxQueueSize     = 1_000_000
)

// QueueSize returns the number of transactions for Expire: the greatest of ZEO's default, the setting, and the
// invalidation-queue-size of each zeo.conf that is found for the Data.fs at the absolute path data.
func QueueSize(data string, setting int) int {
	size := max(DefaultQueueSize, setting)
	for _, server := range zconfig.ConfiguredServers(data) {
		size = max(size, ParseQueueSize(server.QueueSize))
	}
	return size
}

// ParseQueueSize returns the invalidation-queue-size of a zeo.conf, up to MaxQueueSize; 0 if ZEO would refuse it.
func ParseQueueSize(text string) int {
	size, _ := strconv.Atoi(text)
	return min(size, MaxQueueSize)
}

// Obstacle returns why Expire would not reach the clients of the Data.fs at the absolute path data, or nil.
func Obstacle(data string, setting int) error {
	servers := zconfig.ConfiguredServers(data)
	// RunningServer checks the pid. A test of the lock itself could disturb the start of a server.
	if running, ok := zconfig.RunningServer(filestorage.LockPID(data), data); ok {
		servers = append(servers, running)
	}
	const effect = "after a failover or a rollback, ZEO clients could keep showing commits that are gone"
	for _, s := range servers {
		if age, _ := strconv.ParseFloat(s.Age, 64); age > 0 {
			return fault.New(nil, "%s has invalidation-age: %s", s.File, effect).
				Remedy("remove invalidation-age from that file, and restart ZEO")
		}
		if size := ParseQueueSize(s.QueueSize); size > DefaultQueueSize && size > QueueSize(data, setting) {
			return fault.New(nil, "%s has invalidation-queue-size %d: %s", s.File, size, effect).
				Remedy("add the setting \"invalidation-queue-size: %d\" to zodbrepl's configuration on each host",
					size)
		}
	}
	return nil
}
