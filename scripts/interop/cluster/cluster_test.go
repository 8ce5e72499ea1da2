//go:build interop

package cluster

import (
	"encoding/xml"
	"errors"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"zodbrepl/filestorage"
)

// tids is a set of transactions.
type tids map[string]bool

// read adds the transactions in the Data.fs of a host, and returns the last one; "" if the file shrinks meanwhile.
func (h *host) read(t *testing.T, into tids) (last string) {
	t.Helper()
	h.mu.Lock()
	defer h.mu.Unlock()
	osf, err := os.Open(h.Path(data))
	require.NoError(t, err)
	defer osf.Close()
	f, err := filestorage.NewFile(filestorage.OSFile{File: osf}, h.Name)
	require.NoError(t, err)
	for txn, err := range f.Transactions(f.First()) {
		if errors.As(err, new(*filestorage.ShrunkError)) { // a rejoin has cut off the rest
			return ""
		}
		require.NoError(t, err)
		last = txn.TID.String()
		into[last] = true
	}
	return last
}

var tid = regexp.MustCompile(`\b[0-9a-f]{16}\b`)

// named adds the transactions that are listed as the host's alone.
func (h *host) named(t *testing.T, into tids) {
	t.Helper()
	h.mu.Lock()
	defer h.mu.Unlock()
	found, err := filepath.Glob(h.Path(data) + ".diverged-*.txt")
	require.NoError(t, err)
	for _, path := range found {
		b, err := os.ReadFile(path)
		require.NoError(t, err)
		for _, tid := range tid.FindAllString(string(b), -1) {
			into[tid] = true
		}
	}
}

const data = "/srv/zeo/Data.fs"

// status is what crm_mon shows.
type status struct {
	Nodes []struct {
		Online bool `xml:"online,attr"`
	} `xml:"nodes>node"`
	Members []struct {
		Role string `xml:"role,attr"`
	} `xml:"resources>clone>resource"`
	Failures []struct {
		Text string `xml:",innerxml"`
		Key  string `xml:"op_key,attr"`
		Why  string `xml:"exitreason,attr"`
		Node string `xml:"node,attr"`
	} `xml:"failures>failure"`
}

// whole reports whether all machines are in the cluster, with one master and two standbys.
func (s *site) whole() (st status, ok bool) {
	h := s.master()
	if h == nil {
		return st, false
	}
	out, err := h.sh("crm_mon -1 --output-as=xml")
	if err != nil || xml.Unmarshal([]byte(out), &st) != nil {
		return st, false
	}
	roles := map[string]int{}
	for _, m := range st.Members {
		roles[m.Role]++
	}
	for _, n := range st.Nodes {
		if !n.Online {
			return st, false
		}
	}
	return st, roles["Promoted"] == 1 && roles["Unpromoted"]+roles["Slave"] == len(s.hosts)-1
}

// settled waits until everything is as it should be, without a person: a master, two standbys that follow it and a
// client that commits.
func (s *site) settled() {
	s.t.Helper()
	s.until("one master and two standbys", func() bool { _, ok := s.whole(); return ok })
	tid := s.committed()
	s.until("everybody has what was committed", func() bool {
		for _, h := range s.hosts {
			if h.read(s.t, tids{}) < tid {
				return false
			}
		}
		return true
	})
}

// during lets something fail, and checks the promises. A broken promise about data ends the test. It reports whether
// the client was interrupted no more than the manual says.
func (s *site) during(f fault) bool {
	s.t.Helper()
	what, begun, connection := f.name, time.Now(), s.connection()
	s.client.orphaned.Store(false)
	master := s.master()
	require.NotNil(s.t, master)
	s.logf("%s (the master is %s)", what, master.Name)
	had := f.do(s, master)
	s.settled()
	took := time.Since(begun)
	gap := s.client.gap(begun)

	acks := s.client.acked() // before the files are read
	kept, saved := tids{}, tids{}
	s.master().read(s.t, kept)
	for _, h := range s.hosts {
		h.named(s.t, saved)
	}
	lost := 0
	for _, a := range acks {
		if kept[a.tid] || s.lost[a.tid] {
			continue
		}
		lost++
		s.lost[a.tid] = true
		require.True(s.t, saved[a.tid], "the lost commit %s is named nowhere", a.tid)
		require.False(s.t, had[a.tid], "another node had the lost commit %s", a.tid)
	}
	require.False(s.t, s.twice.Load(), "two ZEO servers ran at the same time")
	s.gaps[what] = append(s.gaps[what], gap)
	s.logf("%s: gap %.1f s, whole after %.1f s, %d commits lost and named", what, gap.Seconds(), took.Seconds(), lost)
	return s.checkEvents(f.kind, begun, connection) && (!searching() || s.checkGap(f.kind, gap))
}

func (s *site) others(h *host) []*host {
	return slices.DeleteFunc(slices.Clone(s.hosts), func(o *host) bool { return o == h })
}

// setUp makes a cluster as the chapter describes, with a client that writes. own: each host has its own repository.
func setUp(t *testing.T, own bool) *site {
	t.Helper()
	s := newSite(t)
	s.ok(s.hosts[0], `setpriv --reuid zope --regid zope --init-groups /opt/zope/bin/python -c '
import ZODB.FileStorage
ZODB.DB(ZODB.FileStorage.FileStorage("/srv/zeo/Data.fs")).close()'`)
	if own {
		s.follow("Without a shared directory")
		s.ok(s.hosts[0], "systemctl start zodbrepl-backup")
	} else {
		s.follow("A cluster of three")
	}
	s.follow("The cluster")
	s.follow("The first backup")
	s.until("all nodes are online", func() bool {
		out, _ := s.hosts[0].sh("crm_mon -1 | grep Online:")
		return strings.Contains(out, "bms1 bms2 bms3")
	})
	s.follow("The resources")
	s.write()
	s.settled()
	s.logf("the cluster is up")
	return s
}

func TestAClusterWithASharedDirectory(t *testing.T) {
	t.Parallel()
	play(t, false, slices.Concat(faults, ofTheShare),
		"planned move",
		"ZEO hangs",
		"watch is killed",
		"corosync is killed",
		"power cut of a standby during a request",
		"power cut of the master",
		"the master's cable is cut",
		"the share is full",
		"the share hangs, and the master is lost")
}

func TestAClusterWithoutASharedDirectory(t *testing.T) {
	t.Parallel()
	play(t, true, slices.Concat(faults, ofTheLine),
		"planned move",
		"power cut of a standby",
		"corosync is killed",
		"fencing fails for a while",
		"all machines lose their power",
		"a standby lags, and the master is lost",
		"the former master returns, and nobody can ship to it")
}
