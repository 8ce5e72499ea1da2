package encrypted

import (
	"path"
	"testing"
	"time"

	"zodbrepl/incremental/backend"
	"zodbrepl/internal/sshtest"
	"zodbrepl/transport/sftp"
	"zodbrepl/transport/ssh"
)

func overSFTP(t *testing.T, s *sshtest.Server, sub string) backend.Place {
	const hang = sshtest.Watchdog
	p := sftp.New(sftp.Remote{User: sshtest.User, Host: "127.0.0.1", Port: s.Port(), Path: path.Join(s.Dir, sub)},
		ssh.Options{Patience: hang, Timing: ssh.Timing{Dial: hang, Handshake: hang, Stall: hang, Flush: hang,
			Sync: hang, Alive: hang, Grace: hang, Pause: time.Millisecond, MaxPause: 5 * time.Millisecond}})
	t.Cleanup(func() { p.Close() })
	return p
}
