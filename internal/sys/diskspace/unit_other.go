//go:build !linux

package diskspace

import "golang.org/x/sys/unix"

// unitOf returns the bytes in each block that statfs counts. macOS has the size of a transfer in another field.
func unitOf(st *unix.Statfs_t) uint64 { return uint64(st.Bsize) }
