// Package filestorage reads and checks a Data.fs, the file of ZODB's FileStorage, and the files beside it. It knows
// no repository, no network and no policy.
//
// Three promises: a scan reads transaction headers, never a whole transaction. It tells a transaction that is still
// being written at the end of a live file from damage in its middle. No forged length makes it allocate, loop or
// panic.
//
// All reads go through [Reader], so a file may grow during a scan and tests can inject faults:
//
//	f, closer, err := filestorage.Open("Data.fs")
//	...
//	defer closer.Close()
//	for t, err := range f.Transactions(filestorage.MagicSize) {
//		fmt.Println(t.Pos, t.TID, t.TID.Time(), err)
//	}
//
// [File.Committed] finds the last commit boundary. [Checker] checks a stream of bytes against the format. [Index] is
// Data.fs.index, [Lock] is Data.fs.lock. [BlobJudge] decides which records name a blob, and [BlobLayout] says where a
// blob directory has them.
//
// All positions and lengths are in bytes. A position is an offset from the start of Data.fs.
//
// The facts of the format come from ZODB: src/ZODB/FileStorage/format.py, FileStorage.py and fsIndex.py.
package filestorage
