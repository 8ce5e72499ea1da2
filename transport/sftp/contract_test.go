package sftp_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/incremental/backend"
	"zodbrepl/internal/testing/sshtest"
	"zodbrepl/internal/testing/testkit"
	"zodbrepl/transport/placetest"
	"zodbrepl/transport/sftp"
	"zodbrepl/transport/ssh"
)

var _ backend.Place = (*sftp.Target)(nil)

// place is the served directory.
func place(t *testing.T, s *sshtest.Server) placetest.Place {
	t.Helper()
	o := ssh.Options{Timing: hurried}
	return placetest.Place{Place: open(t, s, o), Dir: s.Dir, Sub: func(name string) backend.Place {
		return open(t, s, o, name)
	}}
}

func TestContract(t *testing.T) {
	const fsync, rename, statvfs = "fsync@openssh.com", "posix-rename@openssh.com", "statvfs@openssh.com"
	const hardlink = "hardlink@openssh.com"
	for _, c := range []struct {
		name string
		o    sshtest.Options
	}{
		{"as OpenSSH has it", sshtest.Options{}},
		{"without hard links", sshtest.Options{Without: []string{hardlink}}},
		{"in a chroot, without any extension, doing writes in another order",
			sshtest.Options{Chroot: true, Without: []string{fsync, rename, statvfs, hardlink},
				Rule: sshtest.Reordered(7)}},
	} {
		t.Run(c.name, func(t *testing.T) {
			if len(c.o.Without) == 1 {
				testkit.Long(t, "the server without any extension has no hard links either")
			}
			placetest.Contract(t, func(t *testing.T) placetest.Place {
				s, _ := sshtest.StartTrusted(t, c.o)
				return place(t, s)
			})
		})
	}
}

func TestATargetConnectsAtItsFirstUse(t *testing.T) {
	s, _ := sshtest.StartTrusted(t, sshtest.Options{})
	p := place(t, s)
	require.NoError(t, p.Sub("missing").Close())
	require.Zero(t, s.Connections())
	require.Empty(t, s.Users())
	_, err := p.List(t.Context(), "")
	require.NoError(t, err)
	_, err = p.List(t.Context(), "")
	require.NoError(t, err)
	require.Len(t, s.Users(), 1, "it keeps its connection")
}

func TestAReadOnlyServer(t *testing.T) {
	s, _ := sshtest.StartTrusted(t, sshtest.Options{ReadOnly: true})
	placetest.Seed(t, s.Dir)
	placetest.ReadOnly(t, place(t, s))
}

func TestAFullServer(t *testing.T) {
	s, _ := sshtest.StartTrusted(t, sshtest.Options{Rule: sshtest.Full(6 << 20)})
	placetest.Full(t, place(t, s), 7<<20, func() { s.SetRule(nil) })
}
