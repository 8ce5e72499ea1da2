package transport

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"zodbrepl/incremental"
	"zodbrepl/transport/ssh"
)

func TestTheReleasedOptionsReachThePlace(t *testing.T) {
	const where = "vault://top"
	log, _ := logged()
	released := ssh.Options{AcceptNew: true, Command: "ssh -4", LimitRate: 7, Patience: time.Hour,
		Timing: ssh.Timing{Dial: time.Second, Flush: 2 * time.Hour}, Log: log}
	v, m := addVault(t), newMaster(t)
	m.backup()
	require.NoError(t, os.Mkdir(filepath.Join(v.root, "top"), 0o755))
	ship := ShipOptions{Repository: m.repo, Targets: []string{where}, Options: released, Log: log}
	lost := ContinueOptions{Repository: incremental.Dir(t.TempDir()), Data: m.g.Path(), Targets: []string{where},
		Options: released, Log: log}
	for _, c := range []struct {
		name string
		call func() error
	}{
		{"Open", func() error { _, err := Open(where, released); return err }},
		{"Ship", func() error { _, err := Ship(t.Context(), ship); return err }},
		{"Shares", func() error { _, err := Shares(t.Context(), lost, where); return err }},
		{"Continue", func() error { _, err := Continue(t.Context(), lost); return err }},
	} {
		v.opened = nil
		require.NoError(t, c.call(), c.name)
		require.NotEmpty(t, v.opened, c.name)
		for _, o := range v.opened {
			require.Equal(t, released, o.forSSH(), c.name)
			require.Equal(t, 2*time.Hour, o.WriteTimeout, c.name)
		}
	}

	v.opened, ship.Connect = nil, Options{LimitRate: 9}
	_, err := Ship(t.Context(), ship)
	require.NoError(t, err)
	released.LimitRate = 9
	require.Equal(t, released, v.opened[0].forSSH(), "Connect takes precedence, field by field")
}

func TestTheDefaultsAreThoseOfPackageSSH(t *testing.T) {
	require.Equal(t, ssh.Options{}.WithDefaults(), Options{}.withDefaults().forSSH().WithDefaults())
}

func TestWithoutPasswordHidesAPassword(t *testing.T) {
	require.Equal(t, "sftp://zope:***@bms2/x", WithoutPassword("sftp://zope:secret@bms2/x"))
}
