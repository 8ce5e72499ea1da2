package encrypted

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/incremental/backend"
	"zodbrepl/internal/testing/sshtest"
	"zodbrepl/internal/testing/testkit"
)

func TestSizesAndProgressAreInPlainBytes(t *testing.T) {
	for _, size := range []int64{0, 1, chunkSize - 1, chunkSize, chunkSize + 1, inMemory, inMemory + 1, 3 * inMemory} {
		s, ctx, content := newSite(t), t.Context(), testkit.Noise(int(size))
		p, temp, reported := s.writer(), transitName(dataName, digest{1}), int64(0)
		sent, err := p.Put(ctx, temp, bytes.NewReader(content), size, func(done, _ int64) { reported = done })
		require.NoError(t, err)
		require.NoError(t, p.Publish(ctx, temp, dataName))
		facts, err := p.Facts(ctx, dataName)
		require.NoError(t, err)
		entries, err := p.List(ctx, "")
		require.NoError(t, err)
		fi, err := entries[0].Info()
		require.NoError(t, err)
		require.Equal(t, []int64{size, size, size, size}, []int64{sent, reported, facts.Size, fi.Size()})
		requireFile(t, s.reader(), dataName, content)

		_, err = p.Open(ctx, dataName)
		var sealed *backend.SealedError
		require.ErrorAs(t, err, &sealed)
		require.True(t, sealed.Is(digest{1}))
		require.False(t, sealed.Is(sha256.Sum256(content)))
	}
}

func TestCreateComparesPlainTexts(t *testing.T) {
	for _, name := range []string{entryName, dataName} {
		for _, size := range []int{1, backend.MaxCreate} {
			s, ctx := newSite(t), t.Context()
			require.NoError(t, s.writer().Create(ctx, name, testkit.Noise(size)))
			before := s.stored(t)
			require.NoError(t, s.writer().Create(ctx, name, testkit.Noise(size)))
			require.ErrorIs(t, s.writer().Create(ctx, name, testkit.Noise(size-1)), backend.ErrExists)
			require.Equal(t, before, s.stored(t))
		}
	}
}

func TestALargeFileGetsThroughAConnectionThatKeepsBreaking(t *testing.T) {
	var writes, cuts atomic.Int64
	server, _ := sshtest.StartTrusted(t, sshtest.Options{OneAtATime: true})
	server.SetRule(func(r sshtest.Request) sshtest.Verdict {
		if r.Op == "write" && writes.Add(1)%24 == 0 { // no connection carries a quarter of the file
			cuts.Add(1)
			return sshtest.CutBefore
		}
		return sshtest.Pass
	})
	s, content := newSite(t), testkit.Noise(4*inMemory)
	s.Dir = backend.Dir(server.Dir)
	write(t, New(overSFTP(t, server, ""), s.writerKey, "target"), dataName, content)
	require.Greater(t, cuts.Load(), int64(3))
	require.NoError(t, verifySealed(t, s.writer()))
	requireFile(t, s.reader(), dataName, content)
}

// A Publish that dies leaves its temporary name as a hard link, which SFTP does not show.
func TestAnotherCiphertextIsNotWrittenOverAPublishedFile(t *testing.T) {
	server, _ := sshtest.StartTrusted(t, sshtest.Options{})
	s := newSite(t)
	s.Dir = backend.Dir(server.Dir)
	p := New(overSFTP(t, server, ""), s.writerKey, "target")
	write(t, p, entryName, []byte("entry"))
	require.NoError(t, os.Link(s.Path(entryName), s.Path(entryName+".tmp")))
	before := s.stored(t)[entryName]
	_, err := p.Put(t.Context(), entryName, bytes.NewReader([]byte("entry")), 5, nil)
	require.NoError(t, err)
	require.Equal(t, before, s.stored(t)[entryName])
}

type countedContent struct {
	io.ReaderAt
	read atomic.Int64
}

func (c *countedContent) ReadAt(b []byte, off int64) (int, error) {
	c.read.Add(int64(len(b)))
	return c.ReaderAt.ReadAt(b, off)
}

func TestALargeFileIsResumedAfterARunThatDied(t *testing.T) {
	const size = 2 * inMemory
	s, temp := newSite(t), transitName(dataName, digest{1})
	for _, want := range []int64{size, 0} {
		content := &countedContent{ReaderAt: bytes.NewReader(testkit.Noise(size))}
		sent, err := s.writer().Put(t.Context(), temp, content, size, nil)
		require.NoError(t, err)
		require.Equal(t, want, sent)
		require.LessOrEqual(t, content.read.Load(), int64(3*size+size/4), "for the keys, the upload and the checksum")
	}
}

func TestAFileIsRenamedOnlyToWhereItStaysReadable(t *testing.T) {
	for _, name := range []string{entryName, dataName, "blobs/01/0000000000000001.0400000000000000"} {
		s := newSite(t)
		for _, to := range []string{name + ".quarantine", name + ".2.quarantine", quarantineDir + name} {
			write(t, s.writer(), name, []byte(to))
			require.ErrorIs(t, s.writer().Rename(t.Context(), name, name+"0"), errors.ErrUnsupported)
			require.NoError(t, s.writer().Rename(t.Context(), name, to))
			requireFile(t, s.reader(), to, []byte(to))
		}
	}
}

func TestATemporaryNameShowsNeitherTheHashNorTheSender(t *testing.T) {
	const sender = "0123456789abcdef"
	s, ctx, sum := newSite(t), t.Context(), sha256.Sum256(nil)
	p := s.writer()
	require.NoError(t, errorOf(p.Put(ctx, backend.TransitName(entryName, sum, sender), bytes.NewReader(nil), 0, nil)))
	before := s.stored(t)
	for name := range before {
		require.NotRegexp(t, fmt.Sprintf("%x|%s", sum, sender), name)
	}
	entries, err := p.List(ctx, "log")
	require.NoError(t, err)
	listed := "log/" + entries[0].Name()
	require.True(t, strings.HasSuffix(listed, sender+".tmp"))
	requireFile(t, p, listed, nil)
	require.NoError(t, p.Remove(ctx, listed))
	require.Len(t, s.stored(t), len(before)-1)
}
