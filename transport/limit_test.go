package transport

import (
	"bytes"
	"io"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"zodbrepl/internal/testing/sshtest"
)

func TestARateIsNotExceeded(t *testing.T) {
	const rate, size = 1 << 20, 500_000 // with the fifth of a second that is free: a quarter of a second at least
	dir := t.TempDir()
	h, _ := sshtest.StartTrusted(t, sshtest.Options{})
	for _, where := range []string{dir, h.URL(h.Dir)} {
		target, err := Open(where, Options{LimitRate: rate, SSH: SSHOptions{Timing: hurried}})
		require.NoError(t, err)
		start := time.Now()
		_, err = target.Put(t.Context(), "file", bytes.NewReader(make([]byte, size)), size, nil)
		require.NoError(t, err)
		require.Greater(t, time.Since(start), 250*time.Millisecond, where)
		require.NoError(t, target.Publish(t.Context(), "file", "file"))
		start = time.Now()
		r, err := target.Open(t.Context(), "file")
		require.NoError(t, err)
		n, err := io.Copy(io.Discard, r)
		require.NoError(t, err)
		require.EqualValues(t, size, n)
		require.Greater(t, time.Since(start), 250*time.Millisecond, where)
		require.NoError(t, r.Close())
		start = time.Now()
		require.NoError(t, target.Extend(t.Context(), "journal", 0, make([]byte, size/2)))
		require.NoError(t, target.Append(t.Context(), "journal", size/2, make([]byte, size/2)))
		require.Greater(t, time.Since(start), 250*time.Millisecond, where)
		require.NoError(t, target.Close())
	}
}

func TestRatesAreBytesASecond(t *testing.T) {
	for s, want := range map[string]int64{"1": 1, "200000": 200_000, "500K": 500 << 10, "500k": 500 << 10,
		"2M": 2 << 20, "1.5M": 3 << 19, "1G": 1 << 30, "16MiB": 16 << 20, "2MB/s": 2_000_000, "1kB": 1000,
		"10B": 10, "3KiB/s": 3 << 10} {
		got, err := ParseRate(s)
		require.NoError(t, err, s)
		require.Equal(t, want, got, s)
	}
	for _, s := range []string{"", "0", "-1", "-1K", "K", "1M/h", "x", "NaN", "Inf", "1e300", "0.1"} {
		_, err := ParseRate(s)
		require.Error(t, err, s)
	}
}
