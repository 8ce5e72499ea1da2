// Package browsetest has the small site about which the tests of browse and of its questions ask. Tests import it with
// a dot: nearly each of their lines builds a record with its names.
package browsetest

import (
	"bytes"
	"compress/zlib"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/filestorage"
	"zodbrepl/fixtures"
	"zodbrepl/incremental"
	"zodbrepl/incremental/blob"
	"zodbrepl/incremental/catalog"
	"zodbrepl/restore/browse"
	"zodbrepl/restore/browse/graph/graphtest"
	"zodbrepl/restore/browse/timeline"
	"zodbrepl/restore/restoretest"
)

// Short names for the values of records.
type (
	Tuple = graphtest.Tuple
	Dict  = graphtest.Dict
	Raw   = graphtest.Raw
	OID   = filestorage.OID
)

// Short names for the records of graphtest.
var Object, Mapping, Item, SmallTree = graphtest.Object, graphtest.Mapping, graphtest.Item, graphtest.SmallTree

// The objects of NewSite.
const (
	Application OID = iota + 1
	Plone
	PloneTree
	News
	NewsTree
	Page
	PageText
	PDF
	PDFFile
	PDFBlob
	Free
)

// Site has /Plone/news with the page "page" and the file "a.pdf".
type Site struct {
	*restoretest.Vault
	Blobs, Out string
	PDF        blob.ID
	Chains     int // that were read
}

// NewSite returns a site with an empty repository.
func NewSite(t *testing.T) *Site {
	s := &Site{Vault: restoretest.NewVault(t), Blobs: filepath.Join(t.TempDir(), "blobs"), Out: t.TempDir()}
	s.PDF = blob.ID{OID: PDFBlob, TID: restoretest.CommitBlobs(t, s.G, s.Blobs, PDFBlob)}
	s.Store("creator", Mapping(0, "Application", Application),
		Item(Application, "_objects", Tuple{Dict{"id", "Plone"}}, "Plone", Plone),
		Item(Plone, "_tree", PloneTree), SmallTree(PloneTree, "news", News),
		Item(News, "_tree", NewsTree), SmallTree(NewsTree, "a.pdf", PDF, "page", Page),
		Document("First"), Item(PageText, "value", "<p>one</p>"), Item(PDF, "portal_type", "File", "file", PDFFile),
		Item(PDFFile, "filename", "a.pdf", "contentType", "application/pdf", "size", len(s.PDFText()), "_blob",
			PDFBlob))
	return s
}

// Document returns a state of the page.
func Document(title string) fixtures.Record {
	return Item(Page, "portal_type", "Document", "title", title,
		"text", Dict{"_raw_holder", PageText, "_mimeType", "text/html"})
}

// ZopeFile returns an OFS.Image.File that states a size.
func ZopeFile(id OID, size int, data any) fixtures.Record {
	return Object(id, "OFS.Image\nFile", Dict{"content_type", "application/x-any", "size", size, "data", data})
}

// Compressed returns a record as zc.zlibstorage stores it.
func Compressed(r fixtures.Record) fixtures.Record {
	b := bytes.NewBufferString(".z")
	w, _ := zlib.NewWriterLevel(b, zlib.BestSpeed)
	w.Write(r.Data)
	w.Close()
	return fixtures.Record{OID: r.OID, Data: b.Bytes()}
}

// PDFText returns the content of a.pdf.
func (s *Site) PDFText() string { return string(restoretest.BlobContent(s.PDF)) }

// PDFPath returns the file of its blob.
func (s *Site) PDFPath() string {
	return filepath.Join(s.Blobs, filestorage.Bushy.Path(s.PDF.OID, s.PDF.TID))
}

// Store commits records as a user, a minute later.
func (s *Site) Store(user string, records ...fixtures.Record) filestorage.TID {
	s.Tick()
	tid, err := s.G.Commit(user, "", records...)
	require.NoError(s.T, err)
	return tid
}

// BackupAll backs up Data.fs with its blobs.
func (s *Site) BackupAll() {
	s.Backup(func(o *incremental.BackupOptions) { o.Blobs.Directory = s.Blobs })
}

// Pack packs, and backs up the result. Transactions since the last backup are in no chain.
func (s *Site) Pack() {
	require.NoError(s.T, s.G.Pack(s.G.LastTID()))
	require.NoError(s.T, os.Remove(s.G.Path()+".old"))
	s.BackupAll()
}

// Ask returns the request that a configuration gives.
func (s *Site) Ask(path string, change ...func(*browse.Request)) browse.Request {
	r := browse.Request{Path: path, Source: timeline.Source{Data: s.G.Path(), Blobs: s.Blobs, Repository: s.Repo,
		Scratch: s.T.TempDir(), Log: slog.New(slog.DiscardHandler), Tell: func(line string) {
			s.Chains += strings.Count(line, "of scratch space")
		}}}
	for _, c := range change {
		c(&r)
	}
	s.Chains = 0
	return r
}

// OnlyFile leaves the backups out of a request.
func OnlyFile(r *browse.Request) { r.Repository = nil }

// OnlyRepository leaves Data.fs and its blobs out of a request.
func OnlyRepository(r *browse.Request) { r.Data, r.Blobs = "", "" }

// At gives a request an exact moment.
func At(tid filestorage.TID) func(*browse.Request) {
	return func(r *browse.Request) { r.At, r.IsExact = catalog.MomentAt(tid), true }
}

// Since gives a request the beginning of its period.
func Since(tid filestorage.TID) func(*browse.Request) {
	return func(r *browse.Request) { r.Since = tid }
}

// ByOID gives a request an oid in place of its path.
func ByOID(id OID) func(*browse.Request) { return func(r *browse.Request) { r.OID = &id } }

// Collect backs up, and packs some objects away.
func (s *Site) Collect(garbage ...OID) {
	s.BackupAll()
	var records []fixtures.Record
	for _, id := range garbage {
		records = append(records, fixtures.Record{OID: id})
	}
	s.Store("", append(records, Mapping(0, "Application", Application))...)
	s.Pack()
}

// Bucket returns a bucket of a BTree, with keys and values.
func Bucket(id OID, items ...any) fixtures.Record {
	return Object(id, "BTrees.OOBTree\nOOBucket", Tuple{Tuple(items)})
}

// Tree returns a BTree of buckets, with the keys between them.
func Tree(id OID, children ...any) fixtures.Record {
	return Object(id, "BTrees.OOBTree\nOOBTree", Tuple{Tuple(children), children[0]})
}

// PlainBlock returns a block of Volto that has only a text.
func PlainBlock(text any) Dict { return Dict{"@type", "slate", "plaintext", text} }
