package browse

import (
	"bytes"
	"cmp"
	"compress/zlib"
	"io/fs"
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
	"zodbrepl/internal/browse/graph/graphtest"
	"zodbrepl/internal/browse/timeline"
	"zodbrepl/restore"
	"zodbrepl/restore/restoretest"
)

type (
	tuple = graphtest.Tuple
	dict  = graphtest.Dict
	raw   = graphtest.Raw
	oid   = filestorage.OID
)

var object, mapping, item, smallTree = graphtest.Object, graphtest.Mapping, graphtest.Item, graphtest.SmallTree

// The objects of newSite.
const (
	application oid = iota + 1
	plone
	ploneTree
	news
	newsTree
	page
	pageText
	pdf
	pdfFile
	pdfBlob
	free
)

// site has /Plone/news with the page "page" and the file "a.pdf".
type site struct {
	*restoretest.Vault
	blobs, out string
	pdf        blob.ID
	chains     int // that were read
}

func newSite(t *testing.T) *site {
	s := &site{Vault: restoretest.NewVault(t), blobs: filepath.Join(t.TempDir(), "blobs"), out: t.TempDir()}
	s.pdf = blob.ID{OID: pdfBlob, TID: restoretest.CommitBlobs(t, s.G, s.blobs, pdfBlob)}
	s.commit("creator", mapping(0, "Application", application),
		item(application, "_objects", tuple{dict{"id", "Plone"}}, "Plone", plone),
		item(plone, "_tree", ploneTree), smallTree(ploneTree, "news", news),
		item(news, "_tree", newsTree), smallTree(newsTree, "a.pdf", pdf, "page", page),
		document("First"), item(pageText, "value", "<p>one</p>"), item(pdf, "portal_type", "File", "file", pdfFile),
		item(pdfFile, "filename", "a.pdf", "contentType", "application/pdf", "size", len(s.pdfText()), "_blob",
			pdfBlob))
	return s
}

func document(title string) fixtures.Record {
	return item(page, "portal_type", "Document", "title", title,
		"text", dict{"_raw_holder", pageText, "_mimeType", "text/html"})
}

func zopeFile(id oid, size int, data any) fixtures.Record {
	return object(id, "OFS.Image\nFile", dict{"content_type", "application/x-any", "size", size, "data", data})
}

func compressed(r fixtures.Record) fixtures.Record {
	b := bytes.NewBufferString(".z")
	w, _ := zlib.NewWriterLevel(b, zlib.BestSpeed)
	w.Write(r.Data)
	w.Close()
	return fixtures.Record{OID: r.OID, Data: b.Bytes()}
}

func (s *site) pdfText() string { return string(restoretest.BlobContent(s.pdf)) }

func (s *site) pdfPath() string {
	return filepath.Join(s.blobs, filestorage.Bushy.Path(s.pdf.OID, s.pdf.TID))
}

func (s *site) commit(user string, records ...fixtures.Record) filestorage.TID {
	s.Tick()
	tid, err := s.G.Commit(user, "", records...)
	require.NoError(s.T, err)
	return tid
}

func (s *site) backup() { s.Backup(func(o *incremental.BackupOptions) { o.Blobs.Directory = s.blobs }) }

// pack packs, and backs up the result. Transactions since the last backup are in no chain.
func (s *site) pack() {
	require.NoError(s.T, s.G.Pack(s.G.LastTID()))
	require.NoError(s.T, os.Remove(s.G.Path()+".old"))
	s.backup()
}

// ask returns the request that a configuration gives.
func (s *site) ask(path string, change ...func(*Request)) Request {
	r := Request{Path: path, Source: timeline.Source{Data: s.G.Path(), Blobs: s.blobs, Repository: s.Repo,
		Scratch: s.T.TempDir(), Log: slog.New(slog.DiscardHandler), Tell: func(line string) {
			s.chains += strings.Count(line, "of scratch space")
		}}}
	for _, c := range change {
		c(&r)
	}
	s.chains = 0
	return r
}

func onlyFile(r *Request)       { r.Repository = nil }
func onlyRepository(r *Request) { r.Data, r.Blobs = "", "" }

func at(tid filestorage.TID) func(*Request) {
	return func(r *Request) { r.At, r.IsExact = restore.MomentAt(tid), true }
}
func since(tid filestorage.TID) func(*Request) { return func(r *Request) { r.Since = tid } }
func byOID(id oid) func(*Request)              { return func(r *Request) { r.OID = &id } }

func (s *site) list(path string, change ...func(*Request)) Listing {
	s.T.Helper()
	var items []Item
	l, err := List(s.T.Context(), s.ask(path, change...), func(_ *Answer, some []Item) error {
		items = append(items, some...)
		return nil
	})
	require.NoError(s.T, err)
	l.Items = items
	return l
}

// dump returns the files that a dump to "out" leaves in an empty directory.
func (s *site) dump(path, field string, change ...func(*Request)) (map[string]string, Dumped, error) {
	dir, files := s.T.TempDir(), map[string]string{}
	d, err := Dump(s.T.Context(), s.ask(path, change...), DumpOptions{Field: field, Output: dir + "/out"})
	require.NoError(s.T, fs.WalkDir(os.DirFS(dir), ".", func(name string, e fs.DirEntry, err error) error {
		if err == nil && !e.IsDir() {
			files[name] = string(restoretest.Read(s.T, filepath.Join(dir, name)))
		}
		return err
	}))
	require.Subset(s.T, []string{"out"}, restoretest.FileNames(s.T, dir))
	return files, d, cmp.Or(err, d.Err())
}
