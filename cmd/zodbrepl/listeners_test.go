package main

import (
	"bufio"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"strings"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/internal/sys/kernel"
	"zodbrepl/internal/testing/testkit"
)

const otherUser = 4711

// dialAs connects as a user. The kernel records who has made a socket.
func dialAs(t *testing.T, uid uint32, address string) (conn net.Conn) {
	t.Helper()
	var err error
	dial := func() { conn, err = net.Dial("tcp", address) }
	require.NoError(t, kernel.RunAs(&syscall.Credential{Uid: uid, Gid: uid}, dial))
	require.NoError(t, err)
	t.Cleanup(func() { conn.Close() })
	return conn
}

func statusFor(t *testing.T, uid uint32, address, path string) int {
	t.Helper()
	conn := dialAs(t, uid, address)
	fmt.Fprintf(conn, "GET %s HTTP/1.0\r\n\r\n", path)
	answer, err := http.ReadResponse(bufio.NewReader(conn), nil)
	require.NoError(t, err)
	return answer.StatusCode
}

func isAdmitted(t *testing.T, uid uint32, address string) bool {
	t.Helper()
	_, err := io.ReadFull(dialAs(t, uid, address), make([]byte, 6))
	return err == nil
}

func TestAListenerAnswersAnotherUserOnlyIfItIsPublic(t *testing.T) {
	testkit.NeedRoot(t, "it connects as another user")
	s := newOffsite(t, "directory")
	s.backup()
	for _, line := range []string{"serve -r repo --http :0", "backup --live A -r repo --http :0",
		"watch B --from TARGET --http :0", "serve -f a/Data.fs --zeo :0",
		"serve -r repo --at latest --scratch out --zeo :0", "watch B --from TARGET --zeo :0"} {
		kind, other := "http", "zeo"
		if strings.Contains(line, "--zeo") {
			kind, other = other, kind
		}
		for _, public := range []string{other, kind} {
			t.Setenv("ZODBREPL_PUBLIC", public)
			p := s.start(line)
			address, isPublic := addressOf(t, p), public == kind
			if kind == "zeo" {
				require.Equal(t, isPublic, isAdmitted(t, otherUser, address), line)
			} else {
				require.Equal(t, http.StatusOK, statusFor(t, 0, address, "/"), line)
				for path, isOpen := range map[string]bool{"/": isPublic, "/transactions": isPublic,
					"/status": isPublic, "/healthz": true, "/role": true, "/metrics": true} {
					isForbidden := statusFor(t, otherUser, address, path) == http.StatusForbidden
					require.Equal(t, isOpen, !isForbidden, "%s: %s", line, path)
				}
			}
			s.stop(p)
		}
	}
}

func TestTheOwnerOfTheSourceIsAdmittedToAListenerOfRoot(t *testing.T) {
	testkit.NeedRoot(t, "it connects as another user")
	s := newOffsite(t, "directory")
	s.backup()
	require.NoError(t, os.Chown(s.data, otherUser, otherUser))
	address := addressOf(t, s.start("serve -f a/Data.fs --zeo :0"))
	require.True(t, isAdmitted(t, otherUser, address))
	require.False(t, isAdmitted(t, otherUser+1, address))
}

func TestAZEOAddressForOtherHostsNeedsCertificatesOrPublic(t *testing.T) {
	s := newOffsite(t, "directory")
	s.backup()
	s.run(0, "watch --once B --from TARGET")
	s.data, s.blobs = "b/Data.fs", "b/blobs"
	const refusal = "other hosts"

	for settings, isRefused := range map[string]bool{"zeo: 0.0.0.0:8100": true, "zeo: :8100": false,
		"zeo: 0.0.0.0:8100\npublic: http": true, "zeo: 0.0.0.0:8100\npublic: [http, zeo]": false} {
		s.configure("from: TARGET\n" + settings)
		var out strings.Builder
		run([]string{"zodbrepl", "check"}, &out, io.Discard)
		require.Equal(t, isRefused, strings.Contains(out.String(), refusal), "%s: %s", settings, out.String())
	}
	require.Contains(t, s.run(2, "serve -f missing.fs --zeo :0 --public yes"), "give http or zeo")
	require.Contains(t, s.run(2, "serve -f missing.fs --zeo 0.0.0.0:0"), refusal)
}
