package backend

import (
	"os"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"zodbrepl/internal/fault"
	"zodbrepl/internal/sys/kernel"
)

func TestAnAbandonedExtensionDoesNotCutOffTheNextOne(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d, ctx := Dir(t.TempDir()), t.Context()
		require.NoError(t, d.Extend(ctx, "journal", 0, []byte("a")))
		server, err := os.Open(d.Path("journal"))
		require.NoError(t, err)
		require.NoError(t, kernel.LeaseRead(server))
		p := Answering(d, Limits{Write: time.Second})
		require.ErrorIs(t, p.Extend(ctx, "journal", 1, []byte("b")), fault.Unreachable)
		require.ErrorIs(t, p.Append(ctx, "journal", 1, []byte("bc")), fault.Unreachable)

		server.Close()
		require.NoError(t, p.Extend(ctx, "journal", 1, []byte("bcd")))
		time.Sleep(time.Minute)
		got, err := d.Tail(ctx, "journal", 0)
		require.NoError(t, err)
		require.Equal(t, "abcd", string(got))
	})
}
