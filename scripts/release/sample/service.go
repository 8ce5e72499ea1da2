package main

import (
	"syscall"

	"github.com/stretchr/testify/require"
)

// serveUntil runs the service of bms1 until it has reported an event.
func serveUntil(s *site, event, settings string) {
	service := s.start("bms1", "run "+s.configure("notify: '"+notifyCommand+"'\nmin-free: 1\n"+settings))
	defer service.kill()
	s.await("the event "+event, func() bool { return s.contains("events", event) })
	require.NoError(s.t, service.Process.Signal(syscall.SIGTERM))
	s.wait(service, 0)
}

// makeService leaves a master whose service has reported a missing target. The target is back.
func makeService(s *site) {
	startTwoChains(s, "share")
	s.mkdir("scratch")
	s.run("bms1", "verify "+s.configure(""))
	s.run("bms1", "drill -r bms1/repo --scratch scratch")

	s.rename("share", "away")
	s.commit("bms1", "unshipped", small)
	serveUntil(s, "failure", "max-lag: 1s\n")
	s.rename("away", "share")
	s.only("bms1/Data.fs.zodbrepl-service")
}
