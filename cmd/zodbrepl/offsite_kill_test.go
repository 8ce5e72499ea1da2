package main

import (
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"zodbrepl/internal/testing/s3test"
	"zodbrepl/internal/testing/testkit"
)

// storedParts returns the numbers of the parts that the bucket has accepted.
func (s *offsite) storedParts() (numbers []string) {
	for _, r := range s.bucket.Requests() {
		if r.Query.Has("partNumber") && r.Status == 200 {
			numbers = append(numbers, r.Query.Get("partNumber"))
		}
	}
	slices.Sort(numbers)
	return numbers
}

func TestAnEncryptedUploadThatIsKilledIsResumed(t *testing.T) {
	testkit.Long(t, "it needs files of three parts")
	for name, commit := range map[string]func(*offsite){
		"a full backup": func(s *offsite) {
			for len(s.read(s.data)) < 11<<20 {
				require.NoError(s.t, grow(s.data, false, 3, 100_000, "", false))
			}
		},
		"a blob": func(s *offsite) { s.upload(2, string(testkit.Noise(11<<20))) },
	} {
		t.Run(name, func(t *testing.T) {
			s := newOffsite(t, "encrypted bucket")
			commit(s)
			s.run(0, "backup A -r repo --codec none")
			s.bucket.Intercept(func(r *s3test.Request) (f s3test.Fault) {
				if r.Query.Get("partNumber") == "2" {
					f.Delay = time.Hour
				}
				return f
			})
			ship := s.start("ship -r repo --target WRITE")
			until(t, "the parts 1 and 3", func() bool { return slices.Equal(s.storedParts(), []string{"1", "3"}) })
			ship.stop(t, syscall.SIGKILL)
			s.bucket.Drain()
			s.bucket.Intercept(nil)
			s.bucket.Reset()

			s.run(0, "ship -r repo --target WRITE")
			require.Equal(t, []string{"2"}, s.storedParts())
			require.Empty(t, s.bucket.Uploads())
			s.run(0, "verify --quick -r WRITE") // by the checksum of the ciphertext
			s.requireRecovered("-r READ")
		})
	}
}
