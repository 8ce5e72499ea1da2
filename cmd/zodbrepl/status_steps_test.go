package main

import (
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/internal/fault"
)

func TestTheCommandsOfAProblemGetThePlacesOfTheNode(t *testing.T) {
	const bucket = "s3://b/site?lock=30d&key=/writer.key"
	master := completion{advisor: advisor{data: "/Data.fs", repository: "/repo"}, own: "/repo", blobs: "/blobs",
		targets: []string{bucket}, places: []string{"/repo", bucket}}
	for _, c := range []struct {
		command fault.Command
		want    string
	}{
		{fault.Run("ship", "--to", "s3://b/site"), "ship --to '" + bucket + "' -r /repo"},
		{fault.Run("verify", "-r", "s3://b/site", "--key", "recovery.key"),
			"verify -r 's3://b/site?lock=30d' --key recovery.key"},
		{fault.Run("repair", "-r", "REPOSITORY"), "repair -r /repo --from '" + bucket + "'"},
		{fault.Run("repair", "-r", "s3://b/site", "--from", "OTHER"), "repair -r '" + bucket + "' --from /repo"},
		{fault.Run("backup", "--full", "--blobs", "DIR"), "backup --full --blobs /blobs -f /Data.fs -r /repo"},
		{fault.Run("backup", "-f", "/Data.fs", "-r", "DIR"), "backup -f /Data.fs -r DIR"}, // a new one
		{fault.Run("handover", "--cancel"), "handover --cancel --target '" + bucket + "' -f /Data.fs -r /repo"},
	} {
		require.Equal(t, "zodbrepl "+c.want, master.complete(c.command).String())
	}
}
