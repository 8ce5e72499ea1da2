package dirlimit

import (
	"encoding/binary"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestTheNamesOfAHistoryAreRecognized(t *testing.T) {
	for name, want := range map[string]bool{"00001-0000525600": true, "2024-01-01-10-20-30.deltafszst": true,
		"2024-01-01-10-20-30.blobs": true, "2024-01-01-00-00-00": false, "core.1234": false} {
		require.Equal(t, want, IsOfHistory(name), name)
		encoded := append(binary.BigEndian.AppendUint32(nil, uint32(len(name))), name...)
		require.Equal(t, want, CountIn(encoded) > 0, name)
	}
}
