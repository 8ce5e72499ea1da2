// Package placetest is the suite of tests that every incremental.Place must pass: in the tests of its package, and
// against real servers.
//
// A test passes a function that makes an empty place, together with the local directory behind it, which the suite
// reads and changes:
//
//	placetest.Contract(t, func(t *testing.T) placetest.Place {
//		dir := t.TempDir()
//		return placetest.Place{Place: incremental.Dir(dir), Dir: dir, Sub: func(name string) incremental.Place {
//			return incremental.Dir(filepath.Join(dir, name))
//		}}
//	})
//
// [ReadOnly] and [Full] test places that refuse changes, or that have no room.
package placetest

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"
	"sync"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"zodbrepl/incremental"
	"zodbrepl/internal/durable"
	"zodbrepl/internal/testkit"
)

// Place is an empty place and the local directory behind it, which the suite reads and changes.
type Place struct {
	incremental.Place
	Dir string
	// Sub returns the place of a directory below Dir, which need not exist.
	Sub func(name string) incremental.Place
}

func (p Place) path(name string) string { return filepath.Join(p.Dir, name) }
func (p Place) temp(name string) string { return p.path(name) + durable.TempSuffix }

// Contract tests the promises of a place. fresh makes an empty one for each test.
func Contract(t *testing.T, fresh func(t *testing.T) Place) {
	t.Helper()
	for _, c := range []struct {
		name string
		test func(t *testing.T, p Place)
	}{
		{"a file that was put exists for nobody until it is published", contractPublish},
		{"replacing a file is one step", contractReplace},
		{"publishing under a name that exists fails and changes nothing", contractPublishTaken},
		{"publishing or replacing by what was not put fails and changes nothing", contractPublishNothing},
		{"of many that publish one name at once, only one succeeds, and it knows", contractPublishOnce},
		{"publishing completes what a crash left", contractPublishCompletes},
		{"a file is extended in place, and made when it is missing", contractExtend},
		{"what is appended is there soon, and durable when the file is extended again", contractAppend},
		{"extending a file cuts what a torn extension left", contractExtendTorn},
		{"extending a file that is too short fails and changes nothing", contractExtendShort},
		{"something else in the place of the file is not extended", contractExtendOdd},
		{"what a file has gained is read behind what was read", contractTail},
		{"a directory is listed", contractListDirectory},
		{"the directory in a name is made, with the mode of the repository", contractMakeDirectory},
		{"a file in a directory that is missing is missing", contractMissingDirectory},
		{"empty content makes an empty file", contractEmpty},
		{"a partly sent file is resumed, and only the rest is sent", contractResume},
		{"a temporary file that differs is not trusted", contractDiffers},
		{"a temporary file that is longer is cut", contractLonger},
		{"content that ends early is an error and published files stay", contractShort},
		{"content that fails is an error with its cause", contractFails},
		{"a cancelled context stops every call", contractCancelled},
		{"a context cancelled in the middle stops a put, which can be resumed", contractCancelledPut},
		{"a symbolic link in the place of the temporary file is not followed", contractTempLink},
		{"a directory in the place of the temporary file is unchanged", contractTempDirectory},
		{"a symbolic link in the place of the file is replaced, not followed", contractLink},
		{"a symbolic link is not read", contractReadLink},
		{"a missing file cannot be opened", contractMissing},
		{"a file that is renamed has the new name only, and replaces what had it", contractRename},
		{"renaming what is not there fails and changes nothing", contractRenameNothing},
		{"of many that rename one file at once, only one succeeds", contractRenameOnce},
		{"removing is idempotent and takes the temporary file too", contractRemove},
		{"an empty directory is removed, and one with a file stays", contractRemoveDirectory},
		{"puts of different names at once do not disturb each other", contractConcurrent},
		{"progress grows to the size and may be nil", contractProgress},
		{"the list is sorted and names the files only as they are", contractList},
		{"a missing directory fails the first use, not the construction, and is found once it exists",
			contractNoDirectory},
		{"a file in the place of the directory fails the first use", contractFileForDirectory},
		{"a place that was never used can be closed", contractUnused},
		{"the name is an absolute path or a URL", contractName},
		{"a created file has its bytes and mode, and its directory is made", contractCreate},
		{"creating the same again succeeds and changes nothing", contractCreateAgain},
		{"creating a name that exists with other bytes fails and changes nothing", contractCreateExists},
		{"names and content that cannot be created are refused", contractCreateRefused},
		{"of many that create one name at once, only one succeeds, and it knows", contractCreateOnce},
		{"many that create one name with the same bytes at once all succeed", contractCreateSame},
		{"a reader sees all of a created file or nothing", contractCreateWhole},
		{"something else in the place of the name is not touched", contractCreateOdd},
		{"something else in the place of a directory is not followed", contractOddDirectory},
		{"creating leaves alone what was put under the same name", contractCreateBesidePut},
		{"exclusive creation can be proven", contractProve},
		{"blobs arrive whole, and are not sent again", contractBlobs},
		{"a blob that is missing or altered in the repository is not sent", contractBlobsOdd},
	} {
		t.Run(c.name, func(t *testing.T) {
			p := fresh(t)
			t.Cleanup(func() { p.Close() })
			c.test(t, p)
		})
	}
}

const file = "2024-03-01-10-00-00.fsz"

// large is the size of a file that takes many requests.
func large() int { return testkit.Size(384<<10, 3<<20) }

// text returns n random bytes.
func text(seed uint64, n int) []byte {
	b := make([]byte, n)
	var key [32]byte
	binary.LittleEndian.PutUint64(key[:], seed)
	_, _ = rand.NewChaCha8(key).Read(b) // never fails
	return b
}

func mustPut(t *testing.T, p Place, name string, content []byte) (sent int64) {
	t.Helper()
	sent, err := p.Put(t.Context(), name, bytes.NewReader(content), int64(len(content)), nil)
	require.NoError(t, err)
	return sent
}

func mustWrite(t *testing.T, p Place, name string, content []byte) {
	t.Helper()
	mustPut(t, p, name, content)
	require.NoError(t, p.Replace(t.Context(), name))
}

func get(t *testing.T, p Place, name string) []byte {
	t.Helper()
	r, err := p.Open(t.Context(), name)
	require.NoError(t, err)
	defer r.Close()
	b, err := io.ReadAll(r)
	require.NoError(t, err)
	return b
}

func sameBytes(t *testing.T, want, got []byte) {
	t.Helper()
	require.True(t, bytes.Equal(want, got), "%d bytes, want %d, or others", len(got), len(want))
}

// names lists the published files.
func names(t *testing.T, p Place) (names []string) {
	t.Helper()
	entries, err := p.List(t.Context(), "")
	require.NoError(t, err)
	for _, e := range entries {
		if filepath.Ext(e.Name()) != durable.TempSuffix {
			names = append(names, e.Name())
		}
	}
	return names
}

func contractReplace(t *testing.T, p Place) {
	mustWrite(t, p, file, []byte("the old one, which is longer"))
	old, err := p.Open(t.Context(), file)
	require.NoError(t, err)
	defer old.Close()
	mustPut(t, p, file, []byte("the new one"))
	sameBytes(t, []byte("the old one, which is longer"), get(t, p, file))
	require.NoError(t, p.Replace(t.Context(), file))
	sameBytes(t, []byte("the new one"), get(t, p, file))
	b, err := io.ReadAll(old)
	require.NoError(t, err)
	require.Equal(t, "the old one, which is longer", string(b), "a reader saw the exchange: it was not a rename")
}

func contractEmpty(t *testing.T, p Place) {
	require.Zero(t, mustPut(t, p, file, nil))
	require.NoError(t, p.Replace(t.Context(), file))
	require.Empty(t, get(t, p, file))
}

var errCut = errors.New("the line was cut")

// cutAt is content that fails at byte n.
type cutAt struct {
	content []byte
	n       int64
}

func (c cutAt) ReadAt(p []byte, off int64) (int, error) {
	if off >= c.n {
		return 0, errCut
	}
	n := copy(p[:min(int64(len(p)), c.n-off)], c.content[off:])
	if n < len(p) {
		return n, errCut
	}
	return n, nil
}

// halve leaves n bytes of content in the temporary file, as a broken connection does.
func halve(t *testing.T, p Place, content []byte, n int64) {
	t.Helper()
	sent, err := p.Put(t.Context(), file, cutAt{content, n}, int64(len(content)), nil)
	require.ErrorIs(t, err, errCut)
	require.EqualValues(t, n, sent)
}

func contractResume(t *testing.T, p Place) {
	content := text(2, large()*2/3+3)
	for i, half := range []int64{1, 70_000, int64(large()/3) + 5, int64(len(content)) - 1} {
		require.NoError(t, p.Remove(t.Context(), file))
		halve(t, p, content, half)
		require.EqualValues(t, int64(len(content))-half, mustPut(t, p, file, content), "round %d", i)
		require.Zero(t, mustPut(t, p, file, content), "it is complete")
		require.NoError(t, p.Replace(t.Context(), file))
		sameBytes(t, content, get(t, p, file))
	}
}

func contractDiffers(t *testing.T, p Place) {
	content := text(3, 300_000)
	for _, at := range []int{0, 1, 65_535, 65_536, 150_000} {
		other := bytes.Clone(content[:200_000])
		other[at] ^= 1
		mustPut(t, p, file, other)
		sent := mustPut(t, p, file, content)
		require.GreaterOrEqual(t, sent, int64(100_000), "missing bytes must be sent")
		require.LessOrEqual(t, sent, int64(len(content)))
		require.NoError(t, p.Replace(t.Context(), file))
		sameBytes(t, content, get(t, p, file))
	}
}

func contractLonger(t *testing.T, p Place) {
	content := text(4, 200_000)
	mustPut(t, p, file, content)
	require.Zero(t, mustPut(t, p, file, content[:70_001]))
	require.NoError(t, p.Replace(t.Context(), file))
	sameBytes(t, content[:70_001], get(t, p, file))
	mustPut(t, p, file, content)
	require.Zero(t, mustPut(t, p, file, nil))
	require.NoError(t, p.Replace(t.Context(), file))
	require.Empty(t, get(t, p, file))
}

func contractShort(t *testing.T, p Place) {
	mustWrite(t, p, file, []byte("old"))
	content := text(5, 100_000)
	for _, there := range []int{0, 30_000, 100_000} { // bytes that an earlier run left
		require.NoError(t, os.WriteFile(p.temp(file), content[:there], 0o600))
		require.NoError(t, os.Chmod(p.temp(file), 0o666)) // the server may be of another user
		_, err := p.Put(t.Context(), file, bytes.NewReader(content[:60_000]), 100_000, nil)
		require.ErrorIs(t, err, io.ErrUnexpectedEOF)
		sameBytes(t, []byte("old"), get(t, p, file))
	}
}

func contractFails(t *testing.T, p Place) {
	mustWrite(t, p, file, []byte("old"))
	content := text(6, large())
	halve(t, p, content, int64(large()*2/3)+1)
	// Now the failure meets the comparison.
	sent, err := p.Put(t.Context(), file, cutAt{content, 100_000}, int64(len(content)), nil)
	require.ErrorIs(t, err, errCut)
	require.Zero(t, sent)
	sameBytes(t, []byte("old"), get(t, p, file))
	require.Less(t, mustPut(t, p, file, content), int64(large()/3), "a failed comparison lost the file")
}

func contractCancelled(t *testing.T, p Place) {
	mustWrite(t, p, file, []byte("old"))
	mustPut(t, p, file, []byte("new"))
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	_, err := p.List(ctx, "")
	require.ErrorIs(t, err, context.Canceled)
	_, err = p.Open(ctx, file)
	require.ErrorIs(t, err, context.Canceled)
	_, err = p.Put(ctx, "other", bytes.NewReader(nil), 0, nil)
	require.ErrorIs(t, err, context.Canceled)
	require.ErrorIs(t, p.Publish(ctx, file, "other"), context.Canceled)
	require.ErrorIs(t, p.Replace(ctx, file), context.Canceled)
	require.ErrorIs(t, p.Extend(ctx, "other", 0, nil), context.Canceled)
	require.ErrorIs(t, p.Rename(ctx, file, "other"), context.Canceled)
	require.ErrorIs(t, p.Remove(ctx, file), context.Canceled)
	require.ErrorIs(t, p.Create(ctx, "created", nil), context.Canceled)
	require.NoFileExists(t, p.path("created"))
	require.NoFileExists(t, p.path("other"))
	sameBytes(t, []byte("old"), get(t, p, file))
	require.NoFileExists(t, p.temp("other"))
	require.FileExists(t, p.temp(file))
}

func contractCancelledPut(t *testing.T, p Place) {
	content := text(7, 6<<20)
	var sent int64
	var err error
	put := func(t *testing.T) {
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		sent, err = p.Put(ctx, file, bytes.NewReader(content), int64(len(content)), func(int64, int64) { cancel() })
	}
	if filepath.IsAbs(p.String()) { // a directory has only a moment to report what it has written
		synctest.Test(t, put)
	} else {
		put(t)
	}
	require.ErrorIs(t, err, context.Canceled)
	require.Positive(t, sent)
	require.Less(t, sent, int64(len(content)))
	again := mustPut(t, p, file, content)
	require.GreaterOrEqual(t, again, int64(len(content))-sent)
	// A server that is ended may not have written all that it had received.
	require.Less(t, again, int64(len(content)), "the beginning is not sent again")
}

func contractMissing(t *testing.T, p Place) {
	_, err := p.Open(t.Context(), file)
	require.ErrorIs(t, err, fs.ErrNotExist)
}

func contractRemove(t *testing.T, p Place) {
	mustWrite(t, p, "stays", []byte("stays"))
	mustWrite(t, p, file, []byte("goes"))
	mustPut(t, p, file, []byte("goes too"))
	for range 3 {
		require.NoError(t, p.Remove(t.Context(), file))
		require.NoFileExists(t, p.path(file))
		require.NoFileExists(t, p.temp(file))
	}
	require.Equal(t, []string{"stays"}, names(t, p))
	several := []string{"a", "b", "log/c", "d"}
	for _, name := range several {
		mustWrite(t, p, name, []byte("goes"))
	}
	require.NoError(t, p.Remove(t.Context(), append(several, "missing/e", "f")...))
	for _, name := range several {
		require.NoFileExists(t, p.path(name))
	}
	require.NoError(t, p.Remove(t.Context()))
}

func contractConcurrent(t *testing.T, p Place) {
	const n = 8
	size := testkit.Size(70_000, 400_000)
	var wg sync.WaitGroup
	errs := make([]error, n)
	for i := range n {
		wg.Go(func() {
			name, content := fmt.Sprintf("file-%d", i), text(uint64(i), size+i)
			for range 3 {
				if _, err := p.Put(t.Context(), name, bytes.NewReader(content), int64(len(content)), nil); err != nil {
					errs[i] = err
					return
				}
				if errs[i] = p.Replace(t.Context(), name); errs[i] != nil {
					return
				}
			}
		})
	}
	wg.Wait()
	require.NoError(t, errors.Join(errs...))
	for i := range n {
		sameBytes(t, text(uint64(i), size+i), get(t, p, fmt.Sprintf("file-%d", i)))
	}
	require.Len(t, names(t, p), n)
}

func contractProgress(t *testing.T, p Place) {
	content := text(8, large()+1)
	var last int64
	_, err := p.Put(t.Context(), file, bytes.NewReader(content), int64(len(content)), func(done, total int64) {
		if total != int64(len(content)) || done <= last {
			t.Errorf("progress %d of %d after %d", done, total, last)
		}
		last = done
	})
	require.NoError(t, err)
	require.EqualValues(t, len(content), last)
}

func contractList(t *testing.T, p Place) {
	for _, name := range []string{"b.dat", "a.fsz", "Ä ö.blobs", "c"} {
		mustWrite(t, p, name, []byte(name))
	}
	require.NoError(t, os.Mkdir(p.path("d"), 0o755))
	require.Equal(t, []string{"a.fsz", "b.dat", "c", "d", "Ä ö.blobs"}, names(t, p))
	entries, err := p.List(t.Context(), "")
	require.NoError(t, err)
	for _, e := range entries {
		fi, err := e.Info()
		require.NoError(t, err)
		require.Equal(t, e.Name() != "d", fi.Mode().IsRegular(), e.Name())
		if e.Name() != "d" {
			require.EqualValues(t, len(e.Name()), fi.Size())
		}
	}
}
