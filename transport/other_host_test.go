package transport

import (
	"cmp"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"zodbrepl/incremental"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/testing/sshtest"
	"zodbrepl/transport/ssh"
)

// otherHost is an SSH server, and the home directory of this process, by which the server lets it in.
type otherHost struct {
	*sshtest.Server
	home *sshtest.Home
}

func newOtherHost(t *testing.T, o sshtest.Options) *otherHost {
	t.Helper()
	o.OneAtATime = true
	s, home := sshtest.StartTrusted(t, o)
	return &otherHost{s, home}
}

// hurried has short pauses between attempts, and timeouts that only end a hang.
var hurried = ssh.Timing{Dial: sshtest.Watchdog, Handshake: sshtest.Watchdog, Stall: sshtest.Watchdog,
	Flush: sshtest.Watchdog, Sync: sshtest.Watchdog, Alive: sshtest.Watchdog, Grace: sshtest.Watchdog,
	Pause: time.Millisecond, MaxPause: 5 * time.Millisecond}

// noPatience lets no call try again, as if the process was killed when the connection broke.
const noPatience = time.Nanosecond

// shipTo ships once to the other host. patience 0 lets it retry until it succeeds.
func (m *master) shipTo(h *otherHost, patience time.Duration) (TargetResult, error) {
	return m.shipVia(h, h.Addr, patience)
}

// shipVia is shipTo through another address, a proxy's.
func (m *master) shipVia(h *otherHost, addr string, patience time.Duration) (TargetResult, error) {
	m.t.Helper()
	where := "sftp://" + sshtest.User + "@" + addr + h.Dir
	o := m.to(where)
	o.Connect = Options{SSH: SSHOptions{Timing: hurried}, Timeout: cmp.Or(patience, sshtest.Watchdog)}
	res, err := Ship(m.t.Context(), o)
	h.AwaitIdle(m.t)
	if len(res) == 0 {
		return TargetResult{}, err
	}
	return res[0], err
}

// mustShipTo ships, and requires that everything is there then and nothing is sent by a further run.
func (m *master) mustShipTo(h *otherHost) TargetResult {
	m.t.Helper()
	res, err := m.shipTo(h, 0)
	require.NoError(m.t, err)
	m.arrived(h)
	return res
}

// arrived requires that the other host has the files of the repository and no other, and that a further run sends
// nothing.
func (m *master) arrived(h *otherHost) {
	m.t.Helper()
	m.same(h.Dir)
	written := h.Written()
	again, err := m.shipTo(h, 0)
	require.NoError(m.t, err)
	require.Empty(m.t, again.Increments)
	require.Zero(m.t, again.Sent)
	require.Equal(m.t, written, h.Written(), "a run with nothing new writes nothing")
}

// backupMuch commits about that many bytes in transactions, and backs them up.
func (m *master) backupMuch(bytes int) repository.Increment {
	m.t.Helper()
	for range bytes / 250_000 {
		m.now = m.now.Add(time.Minute)
		_, err := m.g.CommitRandom(m.rng, 1, 250_000)
		require.NoError(m.t, err)
	}
	m.backup(func(o *incremental.BackupOptions) { o.Codec = "none" })
	incs := m.increments()
	return incs[len(incs)-1]
}

func TestAServerThatCannotMakeFilesDurableIsAWarningOnce(t *testing.T) {
	m := newMaster(t)
	h := newOtherHost(t, sshtest.Options{Without: []string{"fsync@openssh.com"}})
	for run := range 3 {
		m.backup()
		log, said := logged()
		_, err := Ship(t.Context(), ShipOptions{Repository: m.repo, Targets: []string{h.URL(h.Dir)}, Log: log,
			Connect: Options{SSH: SSHOptions{Timing: hurried}}})
		require.NoError(t, err)
		require.Contains(t, said.String(), "no fsync@openssh.com")
		require.Equal(t, run == 0, strings.Contains(said.String(), "level=WARN"), "%s", said)
	}
}
