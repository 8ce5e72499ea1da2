package main

import (
	"encoding/json"
	"io"
	"net"
	"os"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"zodbrepl/cmd/zodbrepl/internal/datafs"
	"zodbrepl/internal/testing/sshtest"
)

func TestEveryCommandFindsAPrunedMomentOverSFTP(t *testing.T) {
	p := newPair(t, sshtest.Options{})
	p.run(0, "ship", "-r", "repo", "--target", p.url())
	at := p.clock.Add(30 * time.Minute).Format(time.RFC3339)
	tid, err := datafs.LastTID(t.Context(), "Data.fs")
	require.NoError(t, err)
	p.run(0, "export", "-f", "Data.fs", "--oid", "0", "-o", "want.zexp")
	then, err := os.ReadFile("Data.fs")
	require.NoError(t, err)

	p.clock = p.clock.Add(time.Hour)
	require.NoError(t, grow("Data.fs", false, 3, 300, p.clock.Format(time.RFC3339), true))
	p.backup()
	p.run(0, "ship", "-r", "repo", "--target", p.url())
	p.run(0, "prune", "-r", "repo", "--keep-last", "1")

	const said = "using another copy"
	stdout, stderr := p.run(0, "recover", "-r", "repo", "--stdout", "--at", at)
	require.Contains(t, stderr, said)
	require.True(t, string(then) == stdout)

	_, stderr = p.run(0, "export", "-r", "repo", "--oid", "0", "--at", at, "--scratch", ".", "-o", "Data.zexp")
	require.Contains(t, stderr, said)
	want, err := os.ReadFile("want.zexp")
	require.NoError(t, err)
	got, err := os.ReadFile("Data.zexp")
	require.NoError(t, err)
	require.Equal(t, want, got)

	server := start(t, "serve", "-r", "repo", "--at", at, "--scratch", t.TempDir(), "--zeo", "127.0.0.1:0")
	conn, err := net.Dial("tcp", addressOf(t, server))
	require.NoError(t, err)
	defer conn.Close()
	require.Contains(t, server.stderr.String(), said)
	_, err = conn.Write([]byte("\x00\x00\x00\x04ruok"))
	require.NoError(t, err)
	answer, err := io.ReadAll(conn)
	require.NoError(t, err)
	var status map[string]struct {
		Last string `json:"last-transaction"`
	}
	require.NoError(t, json.Unmarshal(answer[len("....Z5...."):], &status), "%q", answer)
	require.Equal(t, tid.String(), status["1"].Last)
}
