//go:build !noasm

package lanes

import (
	"crypto/sha256"
	"os"
	"strings"
	_ "unsafe" // for go:linkname

	"github.com/klauspost/cpuid/v2"
	_ "github.com/minio/sha256-simd" // has hashBlocks
)

// isAvailable reports whether the processor can run hashBlocks.
func isAvailable() bool {
	return cpuid.CPU.Supports(cpuid.AVX512F, cpuid.AVX512DQ, cpuid.AVX512BW, cpuid.AVX512VL)
}

// isFaster reports whether hashBlocks can run, and the standard library has no SHA instructions to use.
func isFaster() bool {
	hasSHA := cpuid.CPU.Supports(cpuid.SHA) && !strings.Contains(os.Getenv("GODEBUG"), "cpu.sha=off")
	return isAvailable() && !hasSHA
}

// hashBlocks adds a block of 64 bytes for each mask to the lanes that have a bit in the mask, and returns the state of
// each lane as a sum. state has the first word of each lane, then the second, and so on.
//
// The library exports this kernel only through a server, whose goroutine polls each microsecond and never ends.
//
//go:linkname hashBlocks github.com/minio/sha256-simd.blockAvx512
func hashBlocks(state *[512]byte, input [laneCount][]byte, masks []uint64) [laneCount][sha256.Size]byte
