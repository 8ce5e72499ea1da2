package stage_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/filestorage"
	"zodbrepl/internal/sys/crashpoint"
	"zodbrepl/restore/stage"
)

func Example() {
	dir, err := os.MkdirTemp("", "")
	if err != nil {
		panic(err)
	}
	defer os.RemoveAll(dir)
	data := filepath.Join(dir, "Data.fs")
	build := func() (err error) {
		s, err := stage.Create(data, ".new")
		if err != nil {
			return err
		}
		defer s.End(&err)
		if _, err := s.Write([]byte("FS21")); err != nil {
			return err
		}
		if err := s.Finish(&filestorage.Index{}, 4); err != nil {
			return err
		}
		if err := s.Swap(context.Background()); err != nil {
			return err
		}
		return s.PlaceIndex()
	}
	fmt.Println(build())
	entries, err := os.ReadDir(dir)
	fmt.Println(entries, err)
	// Output:
	// <nil>
	// [- Data.fs - Data.fs.index] <nil>
}

// files are those beside data, with what they hold.
func files(t *testing.T, data string) map[string]string {
	all, err := filepath.Glob(data + "*")
	require.NoError(t, err)
	out := make(map[string]string)
	for _, path := range all {
		b, err := os.ReadFile(path)
		require.NoError(t, err)
		out[filepath.Base(path)] = string(b)
	}
	return out
}

func TestTheNewFileNeverMeetsTheOldIndex(t *testing.T) {
	data := filepath.Join(t.TempDir(), "Data.fs")
	require.NoError(t, os.WriteFile(data, []byte("old"), 0o640))
	require.NoError(t, os.WriteFile(data+".index", []byte("old index"), 0o640))
	s, err := stage.Create(data, ".new")
	require.NoError(t, err)
	_, err = s.Write([]byte("new"))
	require.NoError(t, err)
	require.NoError(t, s.Finish(&filestorage.Index{}, 4))
	index := files(t, data)["Data.fs.index.tmp"]
	require.NotEmpty(t, index)
	require.Equal(t, map[string]string{
		"Data.fs": "old", "Data.fs.index": "old index", "Data.fs.new": "new", "Data.fs.index.tmp": index,
	}, files(t, data))
	between := false
	ctx := crashpoint.With(t.Context(), func(point string) {
		between = point == "unindexed"
		want := map[string]string{"Data.fs": "old", "Data.fs.new": "new", "Data.fs.index.tmp": index}
		require.Equal(t, want, files(t, data))
	})
	require.NoError(t, s.Swap(ctx))
	require.True(t, between)
	require.Equal(t, map[string]string{"Data.fs": "new", "Data.fs.index.tmp": index}, files(t, data))
	require.NoError(t, s.PlaceIndex())
	require.NoError(t, err)
	s.End(&err)
	require.Equal(t, map[string]string{"Data.fs": "new", "Data.fs.index": index}, files(t, data))
	fi, err := os.Stat(data)
	require.NoError(t, err)
	require.Equal(t, os.FileMode(0o640), fi.Mode(), "the mode of the old file")
}

func TestAFailureLeavesTheOldFilesAndNothingElse(t *testing.T) {
	data := filepath.Join(t.TempDir(), "Data.fs")
	require.NoError(t, os.WriteFile(data, []byte("old"), 0o640))
	require.NoError(t, os.WriteFile(data+".index", []byte("old index"), 0o640))
	s, err := stage.Create(data, ".new")
	require.NoError(t, err)
	require.NoError(t, s.Finish(&filestorage.Index{}, 4))
	failed := errors.New("failed")
	s.End(&failed)
	require.Equal(t, map[string]string{"Data.fs": "old", "Data.fs.index": "old index"}, files(t, data))
}
