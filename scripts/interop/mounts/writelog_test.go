//go:build interop

package mounts

import (
	"bufio"
	encoding "encoding/binary"
	"io"
	"iter"
	"os"
	"testing"

	"github.com/stretchr/testify/require"
)

// The kernel's dm-log-writes records a write when a disk with a volatile cache would have made it durable: at the next
// flush. Its log is a sector with the number of entries, then for each entry a sector and the data.
const (
	sectorSize = 512
	logMagic   = 0x6a736677736872

	isFlush, isForced, isDiscard, isMark = 1, 2, 4, 8
)

// replay applies a log to the image of a disk. It yields each mark, and "" whenever more has become durable.
func replay(t *testing.T, path string, disk io.WriterAt) iter.Seq[string] {
	return func(yield func(string) bool) {
		f, err := os.Open(path)
		require.NoError(t, err)
		defer f.Close()
		in := bufio.NewReader(f)
		read := func(sectors uint64) []byte {
			b := make([]byte, sectors*sectorSize)
			_, err := io.ReadFull(in, b)
			require.NoError(t, err)
			return b
		}
		number := func(b []byte, i int) uint64 { return encoding.LittleEndian.Uint64(b[8*i:]) }
		head, isChanged := read(1), false
		require.EqualValues(t, logMagic, number(head, 0))
		for range number(head, 2) {
			entry := read(1)
			sector, sectors, flags, mark := number(entry, 0), number(entry, 1), number(entry, 2), ""
			if flags&isMark != 0 {
				mark = string(entry[32:][:number(entry, 3)])
			} else if flags&isDiscard == 0 && sectors > 0 {
				_, err := disk.WriteAt(read(sectors), int64(sector*sectorSize))
				require.NoError(t, err)
				isChanged = true
			}
			if mark != "" || isChanged && flags&(isFlush|isForced) != 0 {
				if isChanged = false; !yield(mark) {
					return
				}
			}
		}
	}
}
