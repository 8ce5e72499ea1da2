package peer

import (
	"net"
	"os"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestThePeerIsKnownWhileItHasItsSocket(t *testing.T) {
	for _, c := range []struct{ network, address string }{{"tcp", "127.0.0.1:0"}, {"tcp", "[::1]:0"}, {"unix", "s"}} {
		t.Chdir(t.TempDir())
		l, err := net.Listen(c.network, c.address)
		if err != nil && c.address == "[::1]:0" { // the host may have no IPv6
			continue
		}
		require.NoError(t, err)
		defer l.Close()
		client, err := net.Dial(c.network, l.Addr().String())
		require.NoError(t, err)
		server, err := l.Accept()
		require.NoError(t, err)
		defer server.Close()

		uid, err := UID(server)
		require.NoError(t, err, c)
		require.EqualValues(t, os.Geteuid(), uid)

		require.NoError(t, client.Close())
		if c.network == "tcp" {
			_, err = UID(server)
			require.ErrorIs(t, err, ErrElsewhere, "a closed socket must not pass for one of root")
		}
	}
}
