package main

import (
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/cmd/zodbrepl/internal/app"
	"zodbrepl/cmd/zodbrepl/internal/site"
)

func TestThePageShowsNoArgumentOfTheSSHCommand(t *testing.T) {
	for command, want := range map[string]string{"sshpass -p hunter2 ssh": "SSH-COMMAND", "ssh": "ssh"} {
		var c app.Common
		c.SSHCommand.Given, c.SSHCommand.Text = true, command
		options := shownOptions(&c, site.Parse("sftp://bms2/repo"))
		require.Equal(t, []string{"-r", "sftp://bms2/repo", "--ssh-command", want}, options)
	}
}
