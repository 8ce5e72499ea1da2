package main

import (
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"zodbrepl/filestorage"
	"zodbrepl/internal/testing/s3test"
	"zodbrepl/internal/testing/testkit"
)

// On a full link, some connection is always waiting to retransmit.
func TestAStalledBlobHoldsUpNoOther(t *testing.T) {
	testkit.Long(t, "it needs more blobs than are sent at once")
	eachOffsite(t, func(t *testing.T, s *offsite) {
		const others = 300
		for i := range filestorage.OID(others) {
			s.upload(2+i, "small")
		}
		s.run(0, "backup A -r repo")
		var sent atomic.Int64
		var stalled atomic.Value
		s.bucket.Intercept(func(r *s3test.Request) (f s3test.Fault) {
			if r.Method != "PUT" || !strings.Contains(r.Key, "/blobs/") {
				return f
			}
			if stalled.CompareAndSwap(nil, r.Key); stalled.Load() == r.Key {
				f.Delay = time.Hour
			} else {
				sent.Add(1)
			}
			return f
		})
		ship := s.start("ship -r repo --target WRITE")
		until(t, "all other blobs", func() bool { return sent.Load() >= others })
		ship.stop(t, syscall.SIGKILL)
		s.bucket.Drain()
	}, bucketKinds()...)
}
