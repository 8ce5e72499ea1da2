package incremental

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"io/fs"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
)

// generated is a repository in memory, all of whose files have the same content.
type generated struct {
	backend.Dir
	entries []fs.DirEntry
	content []byte
}

func (g *generated) List(context.Context, string) ([]fs.DirEntry, error) { return g.entries, nil }

func (g *generated) Open(context.Context, string) (io.ReadCloser, error) {
	return io.NopCloser(bytes.NewReader(g.content)), nil
}

type generatedFile struct {
	fs.DirEntry
	name string
}

func (f generatedFile) Name() string    { return f.name }
func (generatedFile) Type() fs.FileMode { return 0 }

func TestTheLinesOfStoredIncrementsHaveNoLimit(t *testing.T) {
	const minutes = 250_001
	g, began, ext := &generated{}, time.Date(2024, 1, 1, 0, 0, 0, 0, time.UTC), ".fs"
	for i := range int64(minutes) {
		name := string(repository.StampAt(began.Add(time.Duration(i)*time.Minute))) + ext
		g.entries, ext = append(g.entries, generatedFile{name: name}), ".deltafs"
		g.content = fmt.Appendf(g.content, "%s %d %d %032d\n", name, i, i+1, 0)
	}
	lines, err := repository.ReadDat(t.Context(), g, repository.StampAt(began))
	require.NoError(t, err)
	require.Equal(t, minutes, len(lines))
}

func TestALogMayHaveAnotherHostNameInEachEntry(t *testing.T) {
	w, g := newWorld(t), &generated{}
	w.grow(1)
	w.backup()
	e, log := *incrementsOf(t, w.repo)[0].Entry.Entry, repository.ReadLog(g)
	for i := range 3000 {
		long := fmt.Sprint(i, strings.Repeat("x", 500))
		e.Host, e.Path, e.Version = long, "/"+long, "v"+long
		var err error
		g.content, err = e.Encode()
		require.NoError(t, err)
		_, err = log.Read(t.Context(), history.Name{Epoch: 1, Number: 1})
		require.NoError(t, err)
	}
}
