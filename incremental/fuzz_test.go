package incremental

import (
	"bytes"
	"context"
	"crypto/md5"
	"encoding/hex"
	"io"
	"io/fs"
	"path"
	"strings"
	"testing"
	"testing/fstest"

	"github.com/stretchr/testify/require"

	"zodbrepl/fixtures/fixturetest"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/codec"
	"zodbrepl/incremental/history"
	"zodbrepl/internal/testkit"
)

func FuzzParseDat(f *testing.F) {
	sum := strings.Repeat("0f", 16)
	f.Add([]byte("2024-05-06-07-08-09.fsz 0 10 " + sum + "\n2024-05-06-07-08-10.deltafsz 10 20 " + sum + "\n"))
	f.Add([]byte("/a b/x 0 10 " + sum))
	f.Add([]byte("x 0 10 " + sum + "\ny 1"))
	f.Add([]byte("\n\n"))
	f.Add([]byte(" 0 0 0 " + sum + "\n"))
	f.Add([]byte("1 1 1 " + sum + "\n"))
	f.Fuzz(func(t *testing.T, b []byte) {
		lines, _, err := parseDat(bytes.NewReader(b), 1000)
		if err != nil {
			return
		}
		for _, l := range lines {
			require.NotEmpty(t, l.file)
			require.True(t, l.file == "/" || !strings.Contains(l.file, "/"))
			require.True(t, 0 <= l.start && l.start <= l.end)
			require.Len(t, l.md5, 32)
		}
		again, torn, err := parseDat(bytes.NewReader(formatDat(lines)), 1000)
		require.NoError(t, err)
		require.False(t, torn)
		require.Equal(t, len(lines), len(again))
		for i := range lines {
			require.Equal(t, lines[i].start, again[i].start)
			require.Equal(t, lines[i].end, again[i].end)
		}
	})
}

// Whatever is stored, only the right bytes come out without error, and never more than there should be.
func FuzzDecode(f *testing.F) {
	for i, c := range codec.All {
		for _, n := range []int{0, 1, 5000} {
			f.Add(i, encoded(f, c, testkit.Text(n)), int64(n))
		}
		two := append(encoded(f, c, testkit.Text(10)), encoded(f, c, testkit.Text(20))...)
		f.Add(i, two, int64(30))
		f.Add(i, two[:len(two)-3], int64(30))
		f.Add(i, append(bytes.Clone(two), 0), int64(30))
		f.Add(i, encoded(f, c, make([]byte, 1<<20)), int64(10))
	}
	f.Fuzz(func(t *testing.T, i int, b []byte, size int64) {
		size &= 1<<20 - 1
		c := codec.All[max(0, i)%len(codec.All)]
		sum := md5.Sum(testkit.Text(int(size)))
		inc := Increment{File: "x.fs" + c.Suffix(), End: size, MD5: hex.EncodeToString(sum[:]), codec: c}
		var out bytes.Buffer
		err := inc.decode(context.Background(), "repository", bytes.NewReader(b), &out, 2, true)
		require.LessOrEqual(t, int64(out.Len()), size+1)
		if err == nil {
			require.Equal(t, string(testkit.Text(int(size))), out.String())
		}
	})
}

// memory is a repository of files in memory.
type memory fstest.MapFS

func (m memory) String() string { return "memory" }

func (m memory) List(_ context.Context, dir string) ([]fs.DirEntry, error) {
	return fstest.MapFS(m).ReadDir(path.Join(".", dir))
}

func (m memory) Open(_ context.Context, name string) (io.ReadCloser, error) {
	return fstest.MapFS(m).Open(name)
}

// A listing of any names, each with one of some contents, is read without a panic, and what is in a chain is whole.
func FuzzListing(f *testing.F) {
	w := newWorld(f)
	for range 3 {
		w.grow(1)
		w.backup()
	}
	var contents [][]byte
	listing := ""
	for _, dir := range []backend.Dir{backend.Dir(fixturetest.Path(f, "repozo/mixed")), w.repo} {
		for _, in := range []string{"", history.Dir} {
			entries, _ := dir.List(context.Background(), in)
			for _, e := range entries {
				if e.IsDir() {
					continue
				}
				name := path.Join(in, e.Name())
				b, err := backend.ReadSmall(context.Background(), dir, name, 1<<20)
				require.NoError(f, err)
				contents = append(contents, b)
				listing += name + "\t" + string(rune('a'+len(contents)-1)) + "\n"
			}
		}
	}
	f.Add(listing)
	f.Add("2024-05-06-07-08-09.fsz\ta\n2024-05-06-07-08-09.fs\tb\nlog/00001-0000000000\tz\n")
	f.Add("2024-05-06-07-08-09.deltafs\ta\n2024-05-06-08-00-00.deltafsz\tb\n" +
		"pruned/00001-0000000001_00001-0000000002\ta\n")
	f.Add("9999-12-31-23-59-59.fs\ta\n.dat\tb\n" +
		"2024-05-06-07-08-09.fsz.quarantine\tc\n2024-05-06-07-08-09.fsz.tmp\tc\n")
	f.Fuzz(func(t *testing.T, listing string) {
		repo := memory{}
		for line := range strings.Lines(listing) {
			name, which, _ := strings.Cut(strings.TrimSuffix(line, "\n"), "\t")
			if !fs.ValidPath(name) || strings.Count(name, "/") > 1 || name == "." {
				continue
			}
			content := []byte(which)
			if len(which) == 1 && int(which[0])-'a' < len(contents) && which[0] >= 'a' {
				content = contents[which[0]-'a']
			}
			file := &fstest.MapFile{Data: content}
			if which == "dir" {
				file = &fstest.MapFile{Mode: fs.ModeDir}
			}
			repo[name] = file
		}
		ctx := context.Background()
		r, err := Open(ctx, repo)
		if err != nil {
			return // a file that is a directory, too
		}
		chains, _, err := r.Chains(ctx)
		if err != nil {
			return
		}
		for _, c := range chains {
			end := int64(0)
			for i, inc := range c.Increments {
				require.Equal(t, i == 0, inc.Kind == history.Full)
				require.Equal(t, end, inc.Start)
				require.Greater(t, inc.End, inc.Start)
				end = inc.End
			}
		}
		_ = r.unpublished(ctx, chains)
		_ = r.newestFiles()
		_, err = List(ctx, repo)
		require.NoError(t, err)
		for _, quick := range []bool{true, false} {
			res, err := Verify(ctx, repo, VerifyOptions{Quick: quick})
			require.Equal(t, err == nil, res.OK)
		}
	})
}
