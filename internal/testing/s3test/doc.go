// Package s3test gives a test a bucket on a real S3 server, behind a proxy that records requests and injects faults.
//
//	s := s3test.Start(t)
//	s.Intercept(func(r *s3test.Request) s3test.Fault { return s3test.Fault{LoseAnswer: r.Method == "PUT"} })
//	ship(s.URL("site"))
//	require.Len(t, s.Requests(), 3)
//
// The server is versitygw, or seaweedfs with TEST_S3=seaweedfs. install.sh installs it on first use; a test fails, and
// is never skipped, if that is impossible. The tests of a binary share one process, which listens on loopback only. It
// ends, and its files are removed, when the binary ends in any way.
//
// With TEST_S3=none, which make test sets and .ci/run refuses, a test that asks for a bucket is skipped.
//
// The first Start replaces every AWS_* variable of the process with [Server.Env]. So no test reads the user's keys or
// instance metadata, and a URL without an endpoint reaches only a listener that refuses it. Call t.Setenv after Start.
package s3test
