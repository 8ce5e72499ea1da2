package export

import (
	"bytes"
	"compress/zlib"
	"context"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"zodbrepl/filestorage"
	"zodbrepl/filestorage/objects"
	"zodbrepl/fixtures"
	"zodbrepl/incremental"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/blob"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/sys/crashpoint"
	"zodbrepl/internal/text/units"
	"zodbrepl/restore/restoretest"
)

func TestObjectsAreWrittenBreadthFirstAndOnce(t *testing.T) {
	s := newSite(t)
	s.commit("link", item(news, "a", newsTree, "b", free, "c", free+1, "d", newsTree), item(free, "back", news))
	var log bytes.Buffer
	res := s.requireExport(s.zexp(news, newsTree, free, page, picture), s.fromFile,
		func(o *Options) { o.Log = slog.New(slog.NewTextHandler(&log, nil)) })
	assert.EqualValues(t, 1, res.MissingObjects)
	assert.Contains(t, log.String(), "oid="+(free+1).String())
}

func TestAWeakReferenceIsNotFollowedAndIsReported(t *testing.T) {
	s := newSite(t)
	s.commit("link", item(page, "weak", raw("](X\x01\x00\x00\x00wC\x08\x00\x00\x00\x00\x00\x00\x00\x02\x85eQ")))
	res := s.requirePartial(s.zexp(news, newsTree, page), "ZODB cannot import", s.fromFile)
	assert.EqualValues(t, 1, res.Unimportable)
}

func TestAReferenceToAContainerIsReportedBeforeAnythingIsWritten(t *testing.T) {
	s := newSite(t)
	s.commit("link", item(page, "site", plone), smallTree(ploneTree, "news", news))
	for _, object := range []func(*Options){withPath("/Plone/news"), func(o *Options) { o.OID = new(news) }} {
		err := s.requireRefusal(s.fromFile, object)
		assert.Contains(t, err.Error(), "to /Plone, so the export has all that is in there: 5 objects")
		assert.Contains(t, err.Error(), "site.Item (0x4) -> BTrees.OOBTree.OOBTree (0x5) -> site.Item (0x6) -> "+
			"site.Item (0x2)")
		s.requireExport(s.zexp(news, newsTree, page, plone, ploneTree), s.fromFile, object,
			func(o *Options) { o.WithParents = true })
	}
}

func compressed(r fixtures.Record) fixtures.Record {
	b := bytes.NewBufferString(".z")
	z, _ := zlib.NewWriterLevel(b, zlib.BestSpeed)
	z.Write(r.Data)
	z.Close()
	return fixtures.Record{OID: r.OID, Data: b.Bytes()}
}

func TestARecordOfAnySizeIsExportedAsZODBLoadsIt(t *testing.T) {
	for _, size := range []int{10, objects.MaxRecord} {
		s := newSite(t)
		plain := item(news, "text", strings.Repeat("x", size), "_tree", newsTree)
		for _, stored := range []fixtures.Record{plain, compressed(plain)} {
			s.commit("edit", stored)
			s.records[news] = plain.Data
			s.requireExport(s.newsExport(), s.fromFile)
			s.requireExport(s.zexp(page, picture), s.fromFile, withPath("/Plone/news/page"))
		}
	}
}

func TestARecordThatCannotBeReadIsNotLeftOut(t *testing.T) {
	s := newSite(t)
	s.commit("encrypt", fixtures.Record{OID: page, Data: []byte(".eciphertext")})
	require.ErrorIs(t, s.requireRefusal(s.fromFile), objects.ErrNotExamined)
	s.commit("damage", fixtures.Record{OID: page, Data: item(page, "image", picture).Data[:30]})
	require.ErrorIs(t, s.requireRefusal(s.fromFile), fault.Corrupt)
}

// opens records the blobs that are opened.
type opens struct {
	backend.Source
	mu    sync.Mutex
	blobs []string
}

func (o *opens) Open(ctx context.Context, name string) (io.ReadCloser, error) {
	if o.mu.Lock(); strings.HasPrefix(name, "blobs/") {
		o.blobs = append(o.blobs, name)
	}
	o.mu.Unlock()
	return o.Source.Open(ctx, name)
}

func TestOnlyTheExportedBlobsAreRead(t *testing.T) {
	s := newSite(t)
	s.pictures = restoretest.CommitBlobs(t, s.G, s.blobs, picture) // the first revision is not needed either
	s.backup()
	source := &opens{Source: s.Repo}
	res, err := Run(t.Context(), s.options(func(o *Options) { o.Source, o.DryRun = source, true }))
	require.NoError(t, err)
	assert.EqualValues(t, len(s.newsExport()), res.Size)
	assert.Empty(t, source.blobs)
	assert.NoFileExists(t, s.output)

	s.requireExport(s.newsExport(), func(o *Options) { o.Source = source })
	assert.Equal(t, []string{blob.Store.Path(picture, s.pictures)}, source.blobs)
}

func TestABlobThatIsLostOrDamagedIsNeverExportedSilently(t *testing.T) {
	for name, spoil := range map[string]func(*testing.T, string){
		"lost": func(t *testing.T, file string) { require.NoError(t, os.Remove(file)) },
		"damaged": func(t *testing.T, file string) {
			require.NoError(t, os.Chmod(file, 0o600))
			restoretest.Overwrite(t, file, 3, []byte("!"))
		},
	} {
		t.Run(name, func(t *testing.T) {
			s := newSite(t)
			s.backup()
			spoil(t, s.Repo.Path(blob.Store.Path(picture, s.pictures)))
			assert.Equal(t, 4, fault.ExitCode(s.requireRefusal()))
			s.requireExport(s.newsExport(), func(o *Options) { o.Blobs = s.blobs })
			res := s.requireExport(s.zexpWith(nil, news, newsTree, page, picture),
				func(o *Options) { o.SkipMissingBlobs = true })
			assert.EqualValues(t, 1, res.LackingBlobs)
		})
	}
}

func TestBlobsThatAnotherToolBacksUpComeFromTheirDirectory(t *testing.T) {
	s := newSite(t)
	s.Backup(func(o *incremental.BackupOptions) { o.Blobs.None = true })
	assert.Contains(t, fault.Next(s.requireRefusal()), "--blobs")
	s.requireExport(s.newsExport(), func(o *Options) { o.Blobs = s.blobs })

	require.NoError(t, os.Rename(s.blobs, s.blobs+".old")) // where a pack moves them
	require.NoError(t, filestorage.MakeBlobDir(s.blobs, filestorage.Bushy))
	s.requireExport(s.newsExport(), s.fromFile)
}

func TestOnlyAnExportIsReplaced(t *testing.T) {
	s := newSite(t)
	s.backup()
	for _, name := range []string{s.output, s.output + ".tmp"} {
		require.NoError(t, os.WriteFile(name, s.Bytes(), 0o600))
		_, err := Run(t.Context(), s.options())
		require.ErrorIs(t, err, fault.Usage)
		restoretest.RequireSame(t, s.Bytes(), restoretest.Read(t, name))
		require.NoError(t, os.WriteFile(name, []byte("ZEXP of earlier"), 0o600))
		s.requireExport(s.newsExport())
	}
	require.ErrorIs(t, s.requireRefusal(func(o *Options) { o.Output = s.Repo.Path("news.zexp") }), fault.Usage)
}

func TestAnExportThatDiesLeavesTheOldOutput(t *testing.T) {
	s := newSite(t)
	s.backup()
	require.NoError(t, os.WriteFile(s.output, []byte("ZEXP of earlier"), 0o600))
	o, left := s.options(), map[string]string{}
	_, err := Run(crashpoint.With(t.Context(), func(string) {
		left = restoretest.Tree(t, filepath.Dir(s.output))
		assert.Empty(t, restoretest.FileNames(t, o.Scratch))
		assert.Equal(t, "ZEXP of earlier", string(restoretest.Read(t, s.output)))
	}), o)
	require.NoError(t, err)
	assert.Len(t, left, 2)
}

func TestOfTwoExportsToOneNameNoneRenamesTheOthersFile(t *testing.T) {
	s := newSite(t)
	_, err := Run(crashpoint.With(t.Context(), func(string) {
		require.NoError(t, os.Remove(s.output+".tmp"))
		require.NoError(t, os.WriteFile(s.output+".tmp", []byte("ZEXP, half"), 0o600))
	}), s.options(s.fromFile))
	require.ErrorIs(t, err, fault.Busy)
	assert.Equal(t, []string{"news.zexp.tmp"}, restoretest.FileNames(t, filepath.Dir(s.output)))
}

func TestScratchSpaceIsStatedAndCheckedBeforeAChainIsRead(t *testing.T) {
	s := newSite(t)
	s.backup()
	var lines []string
	s.requireExport(s.newsExport(), func(o *Options) {
		o.Tell = func(line string) { lines = append(lines, line) }
		o.Progress = func(int64, int64) { assert.Len(t, lines, 1) }
	})
	assert.Contains(t, lines[0], units.Bytes(s.G.Size())+" of scratch space")

	err := s.requireRefusal(func(o *Options) {
		o.Scratch = filepath.Join(o.Scratch, "missing")
		o.Progress = func(int64, int64) { t.Error("the chain was read") }
	})
	require.ErrorIs(t, err, unix.ENOENT)
	assert.Contains(t, fault.Next(err), "--scratch")
}
