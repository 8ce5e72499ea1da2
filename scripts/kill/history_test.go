package kill

import (
	"bytes"
	"compress/gzip"
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"sort"
	"strings"
	"syscall"

	"github.com/klauspost/compress/zstd"

	"zodbrepl/internal/testing/sitetest"
)

// What is checked here is read with nothing of zodbrepl's own: the format of a Data.fs, and how repozo reads a
// repository, are written down once more, as short as they can be.

func inode(fi os.FileInfo) uint64 { return fi.Sys().(*syscall.Stat_t).Ino }

// history is every file that ever was the master's Data.fs: those beside its path, and those that were linked into a
// directory.
type history struct{ data, kept string }

// each calls do with the files, the newest first: what was copied from the master before this call is in one of them.
func (h history) each(do func(f *os.File) error) error {
	seen := map[uint64]bool{}
	one := func(path string) error {
		f, err := os.Open(path)
		if err != nil {
			return err
		}
		defer f.Close()
		fi, err := f.Stat()
		if err != nil || seen[inode(fi)] {
			return err
		}
		seen[inode(fi)] = true
		return do(f)
	}
	for _, path := range []string{h.data, h.data + ".old", h.data + ".pack"} {
		if err := one(path); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	entries, err := os.ReadDir(h.kept)
	for _, e := range entries {
		err = errors.Join(err, one(filepath.Join(h.kept, e.Name())))
	}
	return err
}

// begins says why no state of the master's file begins with raw, or nil.
func (h history) begins(what string, raw []byte) error {
	found := false
	var near []string
	err := h.each(func(f *os.File) error {
		if found {
			return nil
		}
		n, err := common(f, raw)
		found = n == len(raw)
		near = append(near, fmt.Sprintf("%s: the first %d bytes are the same", filepath.Base(f.Name()), n))
		return err
	})
	if err != nil || found {
		return err
	}
	return fmt.Errorf("%s (%d bytes) is the prefix of nothing that the master ever was:\n%s", what, len(raw),
		strings.Join(near, "\n"))
}

// explain says why raw is no state that a master's Data.fs was ever in, or nil.
func (h history) explain(what string, raw []byte) error {
	if err := whole(raw); err != nil {
		return fmt.Errorf("%s (%d bytes) is no Data.fs of whole transactions: %w", what, len(raw), err)
	}
	return h.begins(what, raw)
}

// common returns how many bytes of raw a file begins with.
func common(f io.Reader, raw []byte) (n int, err error) {
	for b := make([]byte, 64<<10); n < len(raw); {
		got, err := io.ReadFull(f, b[:min(len(b), len(raw)-n)])
		if !bytes.Equal(b[:got], raw[n:n+got]) {
			for ; raw[n] == b[0]; n, b = n+1, b[1:] {
			}
			return n, nil
		}
		n += got
		if err == io.EOF || err == io.ErrUnexpectedEOF {
			return n, nil
		}
		if err != nil {
			return n, err
		}
	}
	return n, nil
}

// whole says why raw does not consist of committed transactions, or nil.
func whole(raw []byte) error {
	const header, magic = 23, 4
	if len(raw) < magic {
		return fmt.Errorf("only %d bytes", len(raw))
	}
	last := uint64(0)
	for pos := uint64(magic); pos < uint64(len(raw)); {
		if pos+header > uint64(len(raw)) {
			return fmt.Errorf("%d: short header", pos)
		}
		b := raw[pos:]
		tid, length, status := binary.BigEndian.Uint64(b), binary.BigEndian.Uint64(b[8:]), b[16]
		switch {
		case length < header || length > uint64(len(raw)) || pos+length+8 > uint64(len(raw)):
			return fmt.Errorf("%d: length %d beyond the end", pos, length)
		case status != ' ' && status != 'p':
			return fmt.Errorf("%d: status %q", pos, status)
		case binary.BigEndian.Uint64(raw[pos+length:]) != length:
			return fmt.Errorf("%d: the two lengths differ", pos)
		case tid <= last:
			return fmt.Errorf("%d: tid %016x after %016x", pos, tid, last)
		}
		last = tid
		pos += length + 8
	}
	return nil
}

// entry is what is checked of an entry of a log.
type entry struct {
	Epoch    int
	Number   int64
	Previous struct {
		Number int64
		SHA256 string
	}
	Kind    string
	Content struct {
		File     string
		Start    int64
		Position int64
		SHA256   string `json:"stored_sha256"`
		Blobs    struct{ File, SHA256 string }
		Patch    struct {
			SHA256 string `json:"stored_sha256"`
		}
	}
}

// readLog returns the entries of a repository by their names, and the name of the newest increment, "" for none. The
// error says in what an entry is not what it promises: all that it names is there, and it follows the one before it. A
// target may lack those between the first one and the full from which it was begun.
func readLog(dir string, target bool) (entries map[string]string, newest string, err error) {
	names, err := filepath.Glob(filepath.Join(dir, "log", "?????-??????????"))
	if err != nil {
		return nil, "", err
	}
	sort.Strings(names)
	entries = make(map[string]string)
	var before entry
	hash := ""
	for i, path := range names {
		b, err := os.ReadFile(path)
		if err != nil {
			return nil, "", err
		}
		name := filepath.Base(path)
		entries[name] = string(b)
		var e entry
		if err := json.Unmarshal(b, &e); err != nil {
			return nil, "", fmt.Errorf("entry %s: %w", name, err)
		}
		continued := e.Number == before.Number+1
		full := e.Kind == "full" && e.Content.Start == 0
		switch {
		case fmt.Sprintf("%05d-%010d", e.Epoch, e.Number) != name:
			return nil, "", fmt.Errorf("entry %s says that it is %d of epoch %d", name, e.Number, e.Epoch)
		case i == 0 && e.Kind == "begin" && e.Number == 0:
		case i == 0, !continued && !(target && i == 1 && full):
			return nil, "", fmt.Errorf("entry %s, a %s, is behind a hole", name, e.Kind)
		case continued && e.Previous.SHA256 != hash:
			return nil, "", fmt.Errorf("entry %s does not follow the one before it", name)
		case !full && (e.Kind != "delta" || e.Content.Start != before.Content.Position):
			return nil, "", fmt.Errorf("entry %s, a %s, continues nothing", name, e.Kind)
		default:
			newest = name
			files := map[string]string{e.Content.File: e.Content.SHA256, e.Content.Blobs.File: e.Content.Blobs.SHA256}
			delete(files, "") // without blobs
			if e.Content.Position == e.Content.Start {
				delete(files, e.Content.File) // it only lists blobs
			}
			for file, want := range files {
				if b, err = os.ReadFile(filepath.Join(dir, file)); err != nil {
					return nil, "", fmt.Errorf("entry %s: %w", name, err)
				}
				if sitetest.IsPatch(string(b)) {
					if want = e.Content.Patch.SHA256; !continued {
						return nil, "", fmt.Errorf("entry %s has a patch, and its base has no entries", name)
					}
				}
				if sum := sha256.Sum256(b); hex.EncodeToString(sum[:]) != want {
					return nil, "", fmt.Errorf("entry %s: %s has other bytes", name, file)
				}
			}
		}
		sum := sha256.Sum256([]byte(entries[name]))
		before, hash = e, hex.EncodeToString(sum[:])
	}
	return entries, newest, nil
}

// asRepozo returns the Data.fs that repozo -R gives: the newest full in the directory and all deltas after it,
// whatever the .dat and the log say. ok is false when there is no full. Of a repository of zstd, which repozo does not
// see, it gives what the same rule would. A patch, on which repozo fails, is applied to the files before it.
func asRepozo(dir string) (raw []byte, ok bool, err error) {
	names, err := increments(dir)
	for i, name := range slices.Backward(names) {
		if ok = isFull(name) && !isPatch(filepath.Join(dir, name)); ok {
			names = names[i:]
			break
		}
	}
	if !ok {
		return nil, false, err
	}
	for _, name := range names {
		if raw, err = apply(raw, filepath.Join(dir, name)); err != nil {
			return nil, false, fmt.Errorf("%s: %w", name, err)
		}
	}
	return raw, true, nil
}

// increments returns the names of the data files in a directory, the oldest first.
func increments(dir string) (names []string, _ error) {
	entries, err := os.ReadDir(dir)
	for _, e := range entries {
		switch filepath.Ext(e.Name()) {
		case ".fs", ".fsz", ".deltafs", ".deltafszst", ".deltafsz", ".fszst":
			names = append(names, e.Name())
		}
	}
	return names, err
}

func isFull(name string) bool { return strings.HasPrefix(filepath.Ext(name), ".fs") }

func isPatch(path string) bool {
	b, _ := os.ReadFile(path) // stored reports that
	return sitetest.IsPatch(string(b))
}

// apply returns the Data.fs that a data file makes of the one before it.
func apply(raw []byte, path string) ([]byte, error) {
	if b, _ := os.ReadFile(path); sitetest.IsPatch(string(b)) {
		return sitetest.Unpatch(raw, b)
	}
	part, err := stored(path)
	if isFull(path) {
		return part, err
	}
	return append(raw, part...), err
}

func stored(path string) ([]byte, error) {
	b, err := os.ReadFile(path)
	if err == nil && strings.HasSuffix(path, "zst") {
		d, err := zstd.NewReader(nil)
		if err != nil {
			return nil, err
		}
		defer d.Close()
		return d.DecodeAll(b, nil)
	}
	if err != nil || !strings.HasSuffix(path, "z") {
		return b, err
	}
	z, err := gzip.NewReader(bytes.NewReader(b))
	if err != nil {
		return nil, err
	}
	return io.ReadAll(z)
}
