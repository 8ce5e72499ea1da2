// Package zeo serves a Data.fs read-only to the clients of ZEO, while a standby is replayed into it or after a
// recovery.
//
// A client sees transactions as the real server shows them: in their order, each as a whole, and first its
// invalidation. Whatever would write is refused with ZODB's ReadOnlyError. The protocol is that of ZEO 5 and 6 (ZEO:
// docs/protocol.rst, asyncio/server.py, StorageServer.py), with pickles as its messages. Only plain values are
// decoded: nothing is looked up or executed. Clients on Python 2 get its str in place of bytes.
//
// The memory for a connection depends neither on the size of a record nor on what the client asks for: a large value
// is read from the file while it is sent.
package zeo
