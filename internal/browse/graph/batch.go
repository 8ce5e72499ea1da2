package graph

import (
	"bytes"
	"runtime"
	"sync"
	"sync/atomic"

	"zodbrepl/filestorage"
)

// A batch has at most batchSize records. Its workers take only those that need little memory.
const (
	batchSize       = 256
	maxWorkers      = 4
	smallRecord     = 72 << 10 // Zope stores files in parts of 64 KiB
	smallCompressed = 4 << 10
)

// loader reads records with several goroutines.
type loader struct {
	View
	workers [maxWorkers]store
	records [batchSize]Record // one that does not exist is left to Load
}

// loadAll calls each with what Load returns for each object of a batch, in their order, but perhaps without the data.
func (l *loader) loadAll(oids []filestorage.OID, each func(i int, r Record, err error)) {
	var all sync.WaitGroup
	var next atomic.Int64
	clear(l.records[:len(oids)])
	for w := range min(maxWorkers, runtime.GOMAXPROCS(0), len(oids)/8) {
		all.Go(func() {
			for i := next.Add(1) - 1; i < int64(len(oids)); i = next.Add(1) - 1 {
				l.records[i] = l.loadSmall(&l.workers[w], oids[i])
			}
		})
	}
	all.Wait()
	for i, oid := range oids {
		r, err := l.records[i], error(nil)
		if !r.Exists {
			r, err = l.Load(oid)
		}
		each(i, r, err)
	}
}

func (l *loader) loadSmall(worker *store, oid filestorage.OID) (r Record) {
	pos, _ := l.index.Get(oid)
	if pos == 0 || pos >= l.end {
		return r
	}
	if worker.file == nil {
		worker.file, worker.buf = l.file, make([]byte, filestorage.DataHeaderSize+smallRecord)
	}
	header, data, err := worker.read(pos, smallRecord)
	if err != nil || header.OID != oid || len(data) == 0 || data[0] == '.' && len(data) > smallCompressed ||
		worker.parse(&r, data) != nil {
		return Record{}
	}
	r.Record, r.Exists, r.pickles = header, true, nil
	r.Class.Module, r.Class.Name = bytes.Clone(r.Class.Module), bytes.Clone(r.Class.Name)
	return r
}
