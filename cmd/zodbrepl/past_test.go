package main

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestThePageShowsNoArgumentOfTheSSHCommand(t *testing.T) {
	for command, want := range map[string]string{"sshpass -p hunter2 ssh": "SSH-COMMAND", "ssh": "ssh"} {
		var c common
		c.sshCommand.given, c.sshCommand.text = true, command
		options, err := c.shownOptions("sftp://bms2/repo")
		require.NoError(t, err)
		require.Equal(t, []string{"-r", "sftp://bms2/repo", "--ssh-command", want}, options)
	}
}
