// Package exclusive lets processes race for the same names, on every file system that this machine has:
//
//	make test              // a short race on the file system of $TMPDIR
//	make interop FULL=1    // a thousand names on each file system; needs root
//	EXCLUSIVE_NFS=/mnt/nfs make interop FULL=1    // on an NFS mount of yours, where the kernel has NFS
//
// The file systems are made in files and mounted for the test. Those in user space are served by a process of the test
// binary: one without hard links, one without any exclusive call, and one that repeats each request as an NFS client
// does whose answer was lost.
package exclusive
