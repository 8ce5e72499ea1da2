package filestorage_test

import (
	"bytes"
	"compress/zlib"
	"io"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/filestorage"
	"zodbrepl/fixtures"
)

func TestAJudgeAnswersTheSameFromAStreamAndFromAFile(t *testing.T) {
	const (
		no, yes, unknown = filestorage.BlobNo, filestorage.BlobYes, filestorage.BlobUnknown
		blob, page       = "\x80\x03cZODB.blob\nBlob\nq\x00.\x80\x03N.", "\x80\x03capp\nPage\nq\x00.\x80\x03N."
		undo, deletion   = "undo", "deletion"
	)
	compressed := func(data string) string {
		out := bytes.NewBufferString(".z")
		w := zlib.NewWriter(out)
		_, _ = io.WriteString(w, data)
		require.NoError(t, w.Close())
		return out.String()
	}
	type answers = []filestorage.BlobAnswer
	for name, c := range map[string]struct {
		records []string
		want    answers
	}{
		"an upload is undone, redone and undone": {[]string{blob, undo, undo, undo, undo},
			answers{yes, no, yes, no, yes}},
		"a change is undone":              {[]string{blob, blob, undo}, answers{yes, yes, yes}},
		"a deletion is undone and redone": {[]string{blob, deletion, undo, undo}, answers{yes, no, yes, no}},
		"another object is no blob":       {[]string{page, page, undo}, answers{no, no, no}},
		"compression hides nothing": {[]string{compressed(blob), compressed(page), undo},
			answers{yes, no, yes}},
		"encryption hides the class":        {[]string{".e123", ".e456", undo}, answers{unknown, unknown, unknown}},
		"so does a long cipher text":        {[]string{".e" + strings.Repeat("x", 2000)}, answers{unknown}},
		"and a transform below compression": {[]string{compressed(".h8003")}, answers{unknown}},
	} {
		t.Run(name, func(t *testing.T) {
			path := filepath.Join(t.TempDir(), "Data.fs")
			g, err := fixtures.Create(path, fixtures.Options{NoSync: true})
			require.NoError(t, err)
			defer g.Close()
			start := g.Size()
			for _, data := range c.records {
				txn := g.Begin("", "", nil)
				switch data {
				case undo:
					txn.BackTo(7)
				case deletion:
					txn.Delete(7)
				default:
					txn.Store(7, []byte(data))
				}
				require.NoError(t, txn.Vote())
				_, err := txn.Finish()
				require.NoError(t, err)
			}
			f, closer, err := filestorage.Open(path)
			require.NoError(t, err)
			defer closer.Close()
			for _, judge := range []*filestorage.BlobJudge{{}, f.BlobJudge()} {
				var got answers
				check := filestorage.NewChecker(path, start)
				check.OnRecord = func(r filestorage.Record, head []byte) error {
					got = append(got, judge.Judge(r, head))
					return nil
				}
				_, err := io.Copy(check, f.Section(start, g.Size()))
				require.NoError(t, err)
				require.Equal(t, c.want, got)
			}
		})
	}
}
