//go:build interop

package cluster

import (
	"bufio"
	"encoding/xml"
	"flag"
	"maps"
	mathrand "math/rand/v2"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"zodbrepl/filestorage"
	"zodbrepl/internal/testkit"
)

// write starts the client.
func (s *site) write() {
	s.t.Helper()
	python, err := filepath.Abs(filepath.Join(root, ".venv/bin/python"))
	require.NoError(s.t, err)
	c := &client{cmd: s.lan.Command(python, "client.py", address, "8100")}
	c.cmd.Stderr = os.Stderr
	out, err := c.cmd.StdoutPipe()
	require.NoError(s.t, err)
	require.NoError(s.t, c.cmd.Start())
	s.t.Cleanup(func() {
		_ = c.cmd.Process.Kill()
		_ = c.cmd.Wait()
	})
	go func() {
		for lines := bufio.NewScanner(out); lines.Scan(); {
			c.mu.Lock()
			c.acks = append(c.acks, ack{lines.Text(), time.Now()})
			c.mu.Unlock()
		}
	}()
	s.client = c
}

// acked returns all commits so far.
func (c *client) acked() []ack {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.Clone(c.acks)
}

// committed waits for a commit that begins now, and returns its tid.
func (s *site) committed() string {
	s.t.Helper()
	begin := time.Now().Add(100 * time.Millisecond)
	var last ack
	s.until("the client commits", func() bool {
		if acks := s.client.acked(); len(acks) > 0 {
			last = acks[len(acks)-1]
		}
		return last.at.After(begin)
	})
	return last.tid
}

// gap returns the longest time without a commit since a moment.
func (c *client) gap(since time.Time) (longest time.Duration) {
	before := since
	for _, a := range c.acked() {
		if a.at.After(since) {
			longest = max(longest, a.at.Sub(before))
		}
		before = a.at
	}
	return longest
}

// tids is a set of transactions.
type tids map[string]bool

// read adds the transactions in the Data.fs of a host, and returns the last one.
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

// during lets something fail, and checks the promises.
func (s *site) during(what string, fail func(s *site, master *host) tids) {
	s.t.Helper()
	begun := time.Now()
	master := s.master()
	require.NotNil(s.t, master)
	s.t.Logf("%s %s (the master is %s)", now(), what, master.Name)
	had := fail(s, master)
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
	s.t.Logf("%s %s: gap %.1f s, whole after %.1f s, %d commits lost and named", now(), what, gap.Seconds(),
		took.Seconds(), lost)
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
	t.Logf("%s the cluster is up", now())
	return s
}

var rounds = flag.Int("cluster.rounds", 0, "play so many random faults in each layout, instead of a few chosen ones")

// play lets a few chosen things fail, or random ones of all, and logs the client's gaps.
func (s *site) play(chosen string, all []fault) {
	if *rounds == 0 {
		for _, f := range all {
			if strings.Contains(chosen, f.name+"\n") {
				s.during(f.name, f.do)
			}
		}
		return
	}
	random := mathrand.New(mathrand.NewPCG(testkit.Seed(s.t), uint64(len(all))))
	for n := range *rounds {
		one := all[random.IntN(len(all))]
		s.t.Logf("round %d", n+1)
		if random.IntN(4) > 0 {
			s.during(one.name, one.do)
			continue
		}
		s.during("several at once", func(s *site, _ *host) tids { return s.several(random) })
	}
	for _, what := range slices.Sorted(maps.Keys(s.gaps)) {
		gaps := s.gaps[what]
		slices.Sort(gaps)
		s.t.Logf("| %s | %d | %.1f | %.1f | %.1f |", what, len(gaps), gaps[0].Seconds(), gaps[len(gaps)/2].Seconds(),
			gaps[len(gaps)-1].Seconds())
	}
}

func TestAClusterWithASharedDirectory(t *testing.T) {
	t.Parallel()
	setUp(t, false).play(`planned move
ZEO hangs
watch is killed
power cut of the master
the master's cable is cut
the share is full
the share hangs, and the master is lost
`, slices.Concat(faults, ofTheShare))
}

func TestAClusterWithoutASharedDirectory(t *testing.T) {
	t.Parallel()
	setUp(t, true).play(`planned move
power cut of a standby
corosync is killed
fencing fails for a while
all machines lose their power
a standby lags, and the master is lost
the former master returns, and nobody can ship to it
`, slices.Concat(faults, ofTheLine))
}
