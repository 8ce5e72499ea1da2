// Package sshtest provides the other host of a test: an SSH server in this process that serves a directory over SFTP.
// A test can make it fail as a server, a disk or a line fails.
//
//	server, home := sshtest.StartTrusted(t, sshtest.Options{})  // $HOME of this process has a ~/.ssh for it
//	target := server.URL(server.Dir)                            // sftp://zope@127.0.0.1:PORT/...
//
// pkg/sftp's server reads and writes the files. A filter before it makes it behave like OpenSSH's where the two
// differ: it has fsync, a plain rename never replaces, errors have no details. The filter records every request and
// asks the [Rule] of the test about it: Rules are the faults of a server. A [Proxy] has the faults of a line (delay,
// throttle, cut, silence) and works with any server, also a real sshd.
//
// The server is not safe against a hostile client. Use it in tests, on loopback.
package sshtest
