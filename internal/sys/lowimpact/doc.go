// Package lowimpact keeps this process from slowing down a server on the same host.
//
// [File] reads and writes large files without evicting the server's pages from the page cache. A page that was in the
// cache before a read stays there. A page that the read brought in from the disk is dropped at once. A page that was
// written is dropped when it is on the disk.
//
// [SetPriority] lowers the CPU and I/O priority of this process.
package lowimpact
