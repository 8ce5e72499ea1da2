// Package testkit has what the tests of several packages share: the size and the seed of a tier, bytes of known
// kinds, writers that fail, and a comparison that does not print megabytes. No product code imports it.
package testkit

import (
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"math/rand/v2"
	"runtime"
	"testing"

	"github.com/klauspost/compress/gzip"
	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"
)

// ErrBroken is the error of a disk that fails.
var ErrBroken = errors.New("input/output error")

// Foreign returns raw as one gzip member with that header, as other programs write it.
func ForeignGzip(raw []byte, header gzip.Header) []byte {
	var b bytes.Buffer
	z := gzip.NewWriter(&b)
	z.Header = header
	z.Write(raw)
	z.Close()
	return b.Bytes()
}

// Cores limits the test to n cores until it ends.
func Cores(t testing.TB, n int) {
	was := runtime.GOMAXPROCS(n)
	t.Cleanup(func() { runtime.GOMAXPROCS(was) })
}

// FreeAddress returns an address on loopback at which nobody listens. It is the test's until that ends: no other
// process gets the port, but a server of the test can listen there, and again after a restart.
func FreeAddress(t testing.TB) string {
	t.Helper()
	fd, err := unix.Socket(unix.AF_INET, unix.SOCK_STREAM, 0)
	require.NoError(t, err)
	unix.CloseOnExec(fd)
	t.Cleanup(func() { unix.Close(fd) })
	require.NoError(t, unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_REUSEADDR, 1)) // as servers do
	require.NoError(t, unix.Bind(fd, &unix.SockaddrInet4{Addr: [4]byte{127, 0, 0, 1}}))
	name, err := unix.Getsockname(fd)
	require.NoError(t, err)
	return fmt.Sprintf("127.0.0.1:%d", name.(*unix.SockaddrInet4).Port)
}

// Noise returns n bytes that do not compress. They are the same in every run.
func Noise(n int) []byte {
	b := make([]byte, 0, n+sha256.Size)
	for i := uint64(0); len(b) < n; i++ {
		sum := sha256.Sum256(binary.LittleEndian.AppendUint64(nil, i))
		b = append(b, sum[:]...)
	}
	return b[:n]
}

// Text returns n bytes that compress, and differ from one gzip member to the next. They are the same in every run.
func Text(n int) []byte {
	rng := rand.New(rand.NewPCG(uint64(n), 7))
	b := make([]byte, 0, n+20)
	for len(b) < n {
		b = fmt.Appendf(b, "item-%d the page ", rng.IntN(100000))
	}
	return b[:n]
}

// ErrFull is the error of a disk without room.
var ErrFull = errors.New("no space left on device")

// FullAfter accepts N bytes. Each later byte is refused with ErrFull.
type FullAfter struct{ N int }

func (f *FullAfter) Write(p []byte) (int, error) {
	if len(p) > f.N {
		n := f.N
		f.N = 0
		return n, ErrFull
	}
	f.N -= len(p)
	return len(p), nil
}

// RequireSame fails the test at the first byte that differs. It prints the position, not the bytes.
func RequireSame(t testing.TB, want, got []byte) {
	t.Helper()
	if bytes.Equal(want, got) {
		return
	}
	i := 0
	for i < min(len(want), len(got)) && want[i] == got[i] {
		i++
	}
	require.FailNow(t, "bytes differ", "at %d; %d wanted, %d there", i, len(want), len(got))
}
