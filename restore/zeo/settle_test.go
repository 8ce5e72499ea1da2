package zeo

import (
	"bufio"
	"context"
	"net"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// TestAServerThatEndsFinishesGreetings of clients that have connected.
func TestAServerThatEndsFinishesGreetings(t *testing.T) {
	s := serve(t, limits{})
	server := &Server{Storages: s.server.Storages, Log: s.server.Log, Settle: never,
		limits: limits{clients: 1, waiting: usual.waiting, step: never}}
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	ctx, stop := context.WithCancel(t.Context())
	ended := make(chan error, 1)
	go func() { ended <- server.Serve(ctx, listener) }()
	conn, err := net.Dial("tcp", listener.Addr().String())
	require.NoError(t, err)
	defer conn.Close()
	require.Eventually(t, server.isMet, waitLimit, time.Millisecond)
	require.NoError(t, conn.SetReadDeadline(time.Now().Add(50*time.Millisecond)))
	_, err = conn.Read(make([]byte, 1))
	require.Error(t, err, "it is not greeted yet")
	require.NoError(t, conn.SetReadDeadline(time.Time{}))

	stop()
	p := &peer{conn, bufio.NewReader(conn), t}
	hello, err := frame(p.in, nil, 16)
	require.NoError(t, err)
	p.raw(string(hello))
	p.send(1, "register", "1", true)
	require.NotNil(t, p.reply())
	p.send(2, "get_info")
	require.NotNil(t, p.reply())
	require.True(t, p.ended())
	require.NoError(t, <-ended)
}
