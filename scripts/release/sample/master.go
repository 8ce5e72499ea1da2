package main

import (
	"bytes"
	endian "encoding/binary"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"

	"github.com/stretchr/testify/require"

	"zodbrepl/filestorage"
	"zodbrepl/fixtures"
)

// moment describes the files of a master after a commit. It is computed from those files, without zodbrepl.
type moment struct {
	TID string `json:"tid"`
	files
}

// files has the hashes of a Data.fs, and of its blobs by their paths in the blob directory.
type files struct {
	Size   int               `json:"size"`
	SHA256 string            `json:"sha256"`
	Blobs  map[string]string `json:"blobs"`
}

// Each commit writes the root, the page and the blob, so a pack keeps the last transaction alone.
const (
	rootOID filestorage.OID = 0 // a drill fails without it
	pageOID filestorage.OID = 1
	blobOID filestorage.OID = 2
	bulkOID filestorage.OID = 3 // only commitBulk writes it

	revisionsDir = "/blobs/0x00/0x00/0x00/0x00/0x00/0x00/0x00/0x02/"
	blobRecord   = "\x80\x03cZODB.blob\nBlob\nq\x00.\x80\x03N."
)

// Sizes of a page.
const (
	small = 20       // does not compress
	large = 70 << 10 // more than an end hash covers
	huge  = 9 << 19  // more than a gzip member, a zstd frame, and a leaf of raw_tree_sha256
)

// pageRecord returns the pickles of an object whose state is these bytes. A drill fails on a record without pickles.
func pageRecord(state []byte) []byte {
	head := endian.LittleEndian.AppendUint32([]byte("\x80\x03csite\nPage\nq\x00.\x80\x03B"), uint32(len(state)))
	return append(append(head, state...), '.')
}

// files hashes the Data.fs and the blobs in a directory.
func (s *site) files(dir string) files {
	data := s.read(dir + "/Data.fs")
	blobs, err := hashFiles(s.path(dir+"/blobs"), func(name string) bool { return strings.HasSuffix(name, ".blob") })
	require.NoError(s.t, err)
	return files{len(data), hash(data), blobs}
}

// create makes the empty database and the empty repository of a master.
func (s *site) create(host string) {
	s.mkdir(host+"/repo", host+"/blobs/tmp")
	require.NoError(s.t, os.WriteFile(s.path(host+"/blobs/.layout"), []byte("bushy"), 0o644))
	require.NoError(s.t, os.WriteFile(s.path(host+"/Data.fs"), []byte("FS30"), 0o644))
}

func (s *site) open(host string) *fixtures.Grower {
	g, err := fixtures.Open(s.path(host+"/Data.fs"), fixtures.Options{Now: s.now, NoSync: true})
	require.NoError(s.t, err)
	return g
}

// commit commits a page of that size and a blob on a host, and records the moment under a label.
func (s *site) commit(host, label string, size int) moment {
	g := s.open(host)
	defer g.Close()
	txn := g.Begin("admin", label, nil)
	tid := txn.TID().String()
	txn.Store(pageOID, pageRecord(bytes.Repeat([]byte(tid), size/len(tid)+1)[:size]))
	txn.Store(blobOID, []byte(blobRecord))
	txn.Store(rootOID, pageRecord(nil))
	s.mkdir(host + revisionsDir)
	require.NoError(s.t, os.WriteFile(s.path(host+revisionsDir+blobName(tid)), []byte("blob of "+tid), 0o440))
	require.NoError(s.t, txn.Vote())
	_, err := txn.Finish()
	require.NoError(s.t, err)
	m := moment{tid, s.files(host)}
	s.Moments[label] = append(s.Moments[label], m)
	return m
}

// commitBulk commits an object that does not compress and that packs keep, so that a patch is much smaller than the
// whole file.
func (s *site) commitBulk(host string) {
	state := make([]byte, 3<<10)
	_, _ = rand.NewChaCha8([32]byte{}).Read(state) // it never fails
	g := s.open(host)
	defer g.Close()
	txn := g.Begin("admin", "bulk", nil)
	txn.Store(bulkOID, pageRecord(state))
	require.NoError(s.t, txn.Vote())
	_, err := txn.Finish()
	require.NoError(s.t, err)
}

// pack packs the database of a host up to its last transaction.
func (s *site) pack(host string) {
	g := s.open(host)
	defer g.Close()
	require.NoError(s.t, g.Pack(g.LastTID()))
	for _, name := range s.glob(host + revisionsDir + "*.blob") {
		if filepath.Base(name) != blobName(g.LastTID().String()) {
			require.NoError(s.t, os.Remove(s.path(name)))
		}
	}
}

func blobName(tid string) string { return fmt.Sprintf("0x%s.blob", tid) }
