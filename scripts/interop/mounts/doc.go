// Package mounts tests zodbrepl under real kernels (package guest): a pair of hosts that shares a directory by
// NFS 4.2, NFS 3 or Samba, and power cuts on ext4.
//
//	make mounts
//
// It needs root, and Debian on amd64.
package mounts
