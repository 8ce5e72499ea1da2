package zeo

import (
	"bufio"
	"context"
	"log/slog"
	"os"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"zodbrepl/filestorage"
	"zodbrepl/restore/node"
)

func readersOf(s *site) *Readers {
	return NewReaders(ReadersOptions{Data: s.g.Path(), Storage: "main", Listen: socketIn(s.t), Log: s.server.Log})
}

func TestReadersServeFromTheFirstFileUntilEnd(t *testing.T) {
	s := serve(t, limits{})
	r := readersOf(s)
	require.Equal(t, standbySettle, r.server.Settle)
	r.server.Settle = 0
	require.Error(t, r.Show(t.Context(), s.g.Path()+".missing", "", &filestorage.Index{}, filestorage.MagicSize))
	require.Nil(t, r.stop, "there is nothing to read yet")

	ctx, stop := context.WithCancel(t.Context())
	for range 2 {
		require.NoError(t, r.Show(ctx, s.g.Path(), "", &filestorage.Index{}, filestorage.MagicSize))
	}
	stop()
	require.NoError(t, r.Extend(t.Context(), s.g.Size()))
	conn := dialWhenListening(t, r.listen)
	p := &peer{conn, bufio.NewReader(conn), t}
	hello, err := frame(p.in, nil, 16)
	require.NoError(t, err)
	p.raw(string(hello))
	p.send(1, "register", "main", true)
	last, _ := idOf(p.reply())
	require.EqualValues(t, s.storage.last, last)

	r.End()
	require.True(t, p.ended())
	require.NoFileExists(t, r.listen.Address)
	require.NotContains(t, s.log.String(), cannotListen, "only one server was started")
	recorded := node.ReadClients(s.g.Path())
	require.Equal(t, []node.Client{{Address: r.listen.Address}}, recorded.Connected)
	require.EqualValues(t, 1, recorded.Requests)
}

func TestReadersThatNeverServedEnd(t *testing.T) {
	s := serve(t, limits{})
	readersOf(s).End()
	require.Empty(t, node.ReadClients(s.g.Path()).Connected)
}

func TestUnchangedClientsAreRecordedOnlyFromTimeToTime(t *testing.T) {
	data := t.TempDir() + "/Data.fs"
	require.NoError(t, os.WriteFile(data, nil, 0o600))
	synctest.Test(t, func(t *testing.T) {
		r := NewReaders(ReadersOptions{Data: data, Storage: "1", Log: slog.New(slog.DiscardHandler)})
		begun := time.Now()
		go r.record(t.Context())
		for _, c := range []struct{ sleep, written time.Duration }{
			{node.ClientsEvery - time.Second, 0}, {2 * time.Second, node.ClientsEvery},
		} {
			time.Sleep(c.sleep)
			synctest.Wait()
			require.Equal(t, c.written, node.ReadClients(data).Updated.Sub(begun))
		}
	})
}
