//go:build interop

package cluster

import (
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/stretchr/testify/require"
)

// fault is something that fails. do returns when it is over, with the transactions of the hosts that the cluster could
// promote: none of them may be lost.
type fault struct {
	name string
	kind kind
	do   func(s *site, master *host) tids
}

// faults are those of every cluster.
var faults = []fault{
	{"planned move", plannedMove, func(s *site, m *host) tids {
		s.ok(m, "pcs node standby "+m.Name)
		s.moved(m)
		s.ok(m, "pcs node unstandby "+m.Name)
		return s.have(s.hosts...)
	}},
	{"ZEO is killed", zeoExits, func(s *site, m *host) tids {
		s.ok(m, "systemctl kill -s KILL zeo")
		return s.have(s.hosts...)
	}},
	{"ZEO hangs", zeoHangs, func(s *site, m *host) tids {
		s.ok(m, "systemctl kill -s STOP zeo")
		return s.have(s.hosts...)
	}},
	{"watch is killed", harmless, func(s *site, m *host) tids {
		s.ok(s.others(m)[0], "kill -KILL $(cat /run/resource-agents/zodbrepl-zodb.pid)")
		return s.have(s.hosts...)
	}},
	{"power cut of the master", masterLost, func(s *site, m *host) tids {
		m.cut()
		return s.have(s.others(m)...)
	}},
	{"power cut of a standby", harmless, func(s *site, m *host) tids {
		s.others(m)[1].cut()
		return s.have(s.hosts...)
	}},
	{"power cut of a standby during a request", harmless, func(s *site, m *host) tids {
		s.hold(m)
		s.others(m)[1].cut()
		s.ok(m, "systemctl kill -s CONT zeo")
		return s.have(s.hosts...)
	}},
	{"power cut of the master during a request", awaitsReply, func(s *site, m *host) tids {
		s.hold(m)
		m.cut()
		return s.have(s.others(m)...)
	}},
	{"corosync is killed", masterLost, func(s *site, m *host) tids {
		s.ok(m, "systemctl kill -s KILL corosync")
		return s.have(s.others(m)...)
	}},
	{"the master's cable is cut", masterLost, func(s *site, m *host) tids {
		m.unplug()
		return s.have(s.others(m)...)
	}},
	{"fencing fails for a while", fencingIsLate, func(s *site, m *host) tids {
		return s.cutWithoutFencing(m, 15*time.Second)
	}},
	// By default, Pacemaker gives up after ten attempts.
	{"fencing fails for a minute", fencingIsDown, func(s *site, m *host) tids {
		return s.cutWithoutFencing(m, time.Minute)
	}},
	{"all machines lose their power", allLost, func(s *site, m *host) tids {
		for _, h := range s.hosts {
			h.cut()
		}
		var booted sync.WaitGroup
		for _, h := range s.hosts {
			booted.Go(h.boot)
		}
		booted.Wait()
		return s.have(s.hosts...)
	}},
}

// ofTheShare are the faults of a shared directory.
var ofTheShare = []fault{
	{"the share is full", harmless, func(s *site, m *host) tids {
		path := filepath.Join(s.disk, "full")
		f, err := os.Create(path)
		require.NoError(s.t, err)
		for block := make([]byte, 1<<20); err == nil; {
			_, err = f.Write(block)
		}
		require.ErrorIs(s.t, err, syscall.ENOSPC)
		f.Close()
		s.until("the backup fails", func() bool {
			_, err := m.sh("systemctl is-failed -q zodbrepl-backup")
			return err == nil
		})
		s.committed()
		require.NoError(s.t, os.Remove(path))
		return s.have(s.hosts...)
	}},
	{"the share hangs, and the master is lost", shareHangs, func(s *site, m *host) tids {
		s.lose(m) // a machine does not boot while the share hangs
		had := s.have(s.others(m)...)
		func() {
			require.NoError(s.t, s.server.Signal(syscall.SIGUSR1))
			defer func() { _ = s.server.Signal(syscall.SIGUSR2) }() // no process that waits for the share can end
			begun := time.Now()
			s.committed()
			require.Less(s.t, time.Since(begun), 2*time.Minute+170*time.Second, "the drain limit, and a failover")
		}()
		s.bring(m)
		return had
	}},
}

// ofTheLine are the faults of the way between the repositories of the hosts.
var ofTheLine = []fault{
	{"a standby lags, and the master is lost", masterLost, func(s *site, m *host) tids {
		behind, ahead := s.others(m)[0], s.others(m)[1]
		s.ok(behind, "systemctl stop ssh")
		has := behind.read(s.t, tids{})
		s.until("the other one has more", func() bool { return ahead.read(s.t, tids{}) > has })
		s.lose(m)
		had := s.have(behind, ahead)
		s.moved(m)
		s.bring(m)
		s.ok(behind, "systemctl start ssh")
		return had
	}},
	{"the former master returns, and nobody can ship to it", masterLost, func(s *site, m *host) tids {
		s.lose(m)
		m.Write("/etc/ssh/sshd_not_to_be_run", "", 0o644)
		s.moved(m)
		s.committed()
		s.bring(m)
		s.until("it is in the cluster", func() bool {
			_, err := m.sh("systemctl is-active pacemaker")
			return err == nil
		})
		second := s.master()
		third := s.others(m)[0]
		if third == second {
			third = s.others(m)[1]
		}
		tid := s.committed()
		s.until("the third one follows", func() bool { return third.read(s.t, tids{}) >= tid })
		s.lose(second)
		had := s.have(third)
		s.until("the third one is the master", func() bool { return s.master() == third })
		s.bring(second)
		s.ok(m, "rm /etc/ssh/sshd_not_to_be_run; systemctl start ssh")
		return had
	}},
}

// cutWithoutFencing cuts the power of the master, and lets the power switch fail for some time.
func (s *site) cutWithoutFencing(m *host, outage time.Duration) tids {
	s.fails.Store(true)
	m.cut()
	had := s.have(s.others(m)...)
	time.Sleep(outage) // the cluster tries in vain
	require.Nil(s.t, s.master())
	s.fails.Store(false)
	return had
}

// hold stops ZEO, and returns when its host has acknowledged a request of the client. The client then has nothing to
// retransmit: it waits for the reply.
func (s *site) hold(m *host) {
	s.t.Helper()
	s.until("the client waits for a reply", func() bool {
		s.ok(m, "systemctl kill -s STOP zeo")
		for end := time.Now().Add(500 * time.Millisecond); time.Now().Before(end); time.Sleep(20 * time.Millisecond) {
			unread, _ := m.sh("ss -Htn state established sport 8100")
			if unread != "" && !strings.HasPrefix(unread, "0 ") && s.acknowledged() {
				return true
			}
		}
		// ZEO had read the request already, which no socket shows. A longer wait would be a failure of its own.
		s.ok(m, "systemctl kill -s CONT zeo")
		return false
	})
}

// lose cuts the power of a host, which stays off. One that is only fenced may be back before another one is promoted,
// and go on as the master.
func (s *site) lose(h *host) {
	s.cuts.Store(true)
	h.cut()
}

// bring starts a host that was lost.
func (s *site) bring(h *host) {
	s.cuts.Store(false)
	h.boot()
}

// several lets two or three things fail within seconds, in any order, and after a minute repairs what a person has to.
// Any host may lose data that no other one has.
func (s *site) several(random *rand.Rand) tids {
	for range 2 + random.IntN(2) {
		h := s.hosts[random.IntN(len(s.hosts))]
		what := []string{"systemctl kill -s KILL zeo", "kill -KILL $(cat /run/resource-agents/zodbrepl-zodb.pid)",
			"systemctl kill -s KILL corosync", "systemctl stop ssh", "power", "cable"}[random.IntN(6)]
		s.logf("%s on %s", what, h.Name)
		switch what {
		case "power":
			h.cut()
		case "cable":
			h.unplug()
		default:
			_, _ = h.sh(what)
		}
		time.Sleep(time.Duration(random.IntN(8000)) * time.Millisecond)
	}
	time.Sleep(time.Minute)
	for range 5 {
		repaired := false
		for _, h := range s.hosts {
			_, err := h.sh("systemctl start ssh && systemctl is-active corosync pacemaker && " +
				"grep 1 /sys/class/net/eth0/carrier")
			if err != nil {
				h.cut()
				h.boot()
				repaired = true
			}
		}
		if !repaired {
			break
		}
		// A machine that is back before the cluster knows that it was fenced leaves it again.
		time.Sleep(10 * time.Second)
	}
	return nil
}

// have returns the transactions that the hosts have.
func (s *site) have(hosts ...*host) tids {
	s.t.Helper()
	all := tids{}
	for _, h := range hosts {
		h.read(s.t, all)
	}
	return all
}

// moved waits until another host is the master.
func (s *site) moved(m *host) {
	s.t.Helper()
	s.until("another host is the master", func() bool { h := s.master(); return h != nil && h != m })
}
