package encrypted

import (
	"net/url"
	"path"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"zodbrepl/incremental/backend"
	"zodbrepl/internal/testing/s3test"
	"zodbrepl/internal/testing/sshtest"
	"zodbrepl/internal/testing/testkit"
	"zodbrepl/transport/placetest"
	"zodbrepl/transport/s3"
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

func inBucket(t *testing.T, s *s3test.Server, sub string) backend.Place {
	u, err := url.Parse(s.URL(path.Join("site", sub)))
	require.NoError(t, err)
	at, err := s3.ParseURL(u, u.Query())
	require.NoError(t, err)
	p := s3.New(at, s3.Options{MayBegin: sub == ""})
	t.Cleanup(func() { p.Close() })
	return p
}

func around(t *testing.T, dir string, large int, inner func(sub string) backend.Place) placetest.Place {
	key := newSite(t).recoveryKey
	open := func(sub string) backend.Place {
		p := inner(sub)
		return New(p, key, p.String())
	}
	_, err := open("").(*place).prepare(t.Context()) // the suite plants files, which a new target must not have
	require.NoError(t, err)
	return placetest.Place{Place: open(""), Sub: open, Dir: dir, Large: large}
}

func TestContractInADirectory(t *testing.T) {
	placetest.Contract(t, func(t *testing.T) placetest.Place {
		dir := t.TempDir()
		return around(t, dir, 3*inMemory, func(sub string) backend.Place { return backend.Dir(path.Join(dir, sub)) })
	})
}

func TestContractOverSFTP(t *testing.T) {
	testkit.Long(t, "the short tier has the contract in a directory, and broken connections")
	placetest.Contract(t, func(t *testing.T) placetest.Place {
		s, _ := sshtest.StartTrusted(t, sshtest.Options{})
		return around(t, s.Dir, 3*inMemory, func(sub string) backend.Place { return overSFTP(t, s, sub) })
	})
}

func TestContractInABucket(t *testing.T) {
	placetest.Contract(t, func(t *testing.T) placetest.Place {
		s := s3test.Start(t)
		return around(t, "", 11<<20, func(sub string) backend.Place { return inBucket(t, s, sub) })
	})
}
