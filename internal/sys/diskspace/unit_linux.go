package diskspace

import "golang.org/x/sys/unix"

// unitOf returns the bytes in each block that statfs counts.
func unitOf(st *unix.Statfs_t) uint64 { return uint64(st.Frsize) }
