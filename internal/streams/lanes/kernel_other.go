//go:build !amd64 || noasm

package lanes

import "crypto/sha256"

func isFaster() bool { return false }

func hashBlocks(*[512]byte, [laneCount][]byte, []uint64) [laneCount][sha256.Size]byte {
	panic("lanes: this processor has no kernel, so NewTree makes no Tree")
}
