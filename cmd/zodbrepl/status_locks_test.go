package main

import (
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/internal/testing/s3test"
)

func TestCheckReadsTheLocksFromTheBucket(t *testing.T) {
	const master, alone = "check A -r repo --target WRITE&lock=1d", "check -r WRITE&lock=1d"
	s := newImmutable(t, "encrypted bucket")
	s.run(0, "backup A -r repo --target WRITE&lock=1d")
	s.upload(2, "second")
	s.run(0, "backup A -r repo --target WRITE")
	require.Regexp(t, "has no object lock\n +next: run zodbrepl ship .*lock=1d", s.run(1, master))
	require.Contains(t, s.run(1, alone), "has no object lock")
	require.Contains(t, s.run(0, "status -r WRITE&lock=1d"), " encrypted, not locked")
	require.Regexp(t, "(?s)^OK.*locks not known: this account may not", s.run(0, "status -r READ&lock=1d"))
	s.run(0, "watch --once B --from SPARE&lock=1d --node-name b")
	require.Contains(t, s.run(0, "status B --node-name b"), "has no object lock")

	s.run(0, "ship -r repo --target WRITE&lock=1d")
	s.run(0, alone)
	s.upload(3, "third")
	s.run(0, "backup A -r repo --target WRITE&lock=1d")
	s.run(0, "watch --once B --from SPARE&lock=1d --node-name b")
	s.run(0, master)
	s.bucket.Reset()
	require.Contains(t, s.run(0, "status A -r repo --target WRITE&lock=1d"), "; encrypted, locked until")
	require.LessOrEqual(t, len(s.bucket.Requests()), 3+2, "two are about old versions: %v", s.bucket.Requests())
	require.Regexp(t, "the object lock of .* ends at", s.run(1, "check -r WRITE&lock=35d"))

	s.bucket.Intercept(func(r *s3test.Request) s3test.Fault {
		if r.Query.Has("retention") {
			return s3test.Fault{Status: 400, Code: "InvalidRequest"}
		}
		return s3test.Fault{}
	})
	require.Contains(t, s.run(3, alone), "cannot read the object locks")
}
