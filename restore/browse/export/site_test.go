package export

import (
	"bytes"
	"encoding/binary"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/filestorage"
	"zodbrepl/fixtures"
	"zodbrepl/incremental"
	"zodbrepl/incremental/blob"
	"zodbrepl/restore/browse/graph/graphtest"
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
	picture
	other
	otherPicture
	free
)

// site is /Plone with the folder news, which has a page with a picture, and with another page.
type site struct {
	*restoretest.Vault
	blobs, output string
	records       map[oid][]byte
	pictures      filestorage.TID
}

func newSite(t *testing.T) *site {
	s := &site{Vault: restoretest.NewVault(t), blobs: filepath.Join(t.TempDir(), "blobs"),
		output: filepath.Join(t.TempDir(), "news.zexp"), records: map[oid][]byte{}}
	s.pictures = restoretest.CommitBlobs(t, s.G, s.blobs, picture, otherPicture)
	s.commit("create",
		mapping(0, "Application", application),
		item(application, "_objects", tuple{dict{"id", "Plone"}}, "Plone", plone),
		item(plone, "_tree", ploneTree), smallTree(ploneTree, "news", news, "other", other),
		item(news, "_tree", newsTree, "title", "News"), smallTree(newsTree, "page", page),
		item(page, "image", picture), item(other, "image", otherPicture))
	return s
}

func (s *site) commit(description string, records ...fixtures.Record) filestorage.TID {
	s.Tick()
	tid, err := s.G.Commit("editor", description, records...)
	require.NoError(s.T, err)
	for _, r := range records {
		s.records[r.OID] = r.Data
	}
	return tid
}

func (s *site) deleteNews() filestorage.TID {
	return s.commit("/Plone/news/delete", smallTree(ploneTree, "other", other))
}

func (s *site) backup(change ...func(*incremental.BackupOptions)) {
	s.Backup(append(change, func(o *incremental.BackupOptions) { o.Blobs.Directory = s.blobs })...)
}

func (s *site) pack() { require.NoError(s.T, s.G.Pack(s.G.LastTID())) }

func (s *site) pictureID() blob.ID { return blob.ID{OID: picture, TID: s.pictures} }

// zexp returns the export of objects as they are now.
func (s *site) zexp(order ...oid) []byte {
	return s.zexpWith(restoretest.BlobContent(s.pictureID()), order...)
}

func (s *site) zexpWith(content []byte, order ...oid) []byte {
	b := bytes.NewBufferString("ZEXP")
	sized := func(data []byte) { b.Write(append(binary.BigEndian.AppendUint64(nil, uint64(len(data))), data...)) }
	for _, id := range order {
		b.Write(binary.BigEndian.AppendUint64(nil, uint64(id)))
		if id != picture {
			sized(s.records[id])
			continue
		}
		sized([]byte("\x80\x03cZODB.blob\nBlob\nq\x00.\x80\x03N."))
		b.WriteString("\x00BLOBSTART")
		sized(content)
	}
	return append(b.Bytes(), bytes.Repeat([]byte{0xff}, 16)...)
}

func (s *site) newsExport() []byte { return s.zexp(news, newsTree, page, picture) }

// options are those of the export of /Plone/news from the repository.
func (s *site) options(change ...func(*Options)) Options {
	o := Options{Source: s.Repo, Scratch: s.T.TempDir(), Path: "/Plone/news", Output: s.output}
	for _, c := range change {
		c(&o)
	}
	return o
}

func (s *site) fromFile(o *Options) { o.Source, o.Data, o.Blobs = nil, s.G.Path(), s.blobs }

func withPath(p string) func(*Options) { return func(o *Options) { o.Path = p } }

func (s *site) requireExport(want []byte, change ...func(*Options)) Result {
	s.T.Helper()
	o := s.options(change...)
	res, err := Run(s.T.Context(), o)
	require.NoError(s.T, err)
	restoretest.RequireSame(s.T, want, restoretest.Read(s.T, s.output))
	require.EqualValues(s.T, len(want), res.Size)
	require.Empty(s.T, restoretest.FileNames(s.T, o.Scratch))
	require.NoError(s.T, os.Remove(s.output))
	return res
}

func (s *site) requireRefusal(change ...func(*Options)) error {
	s.T.Helper()
	_, err := Run(s.T.Context(), s.options(change...))
	require.Error(s.T, err)
	require.Empty(s.T, restoretest.FileNames(s.T, filepath.Dir(s.output)))
	return err
}
