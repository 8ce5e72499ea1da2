package diff

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"time"

	"zodbrepl/filestorage"
	"zodbrepl/incremental/legacy"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/streams"
	"zodbrepl/internal/sys/durable"
	"zodbrepl/internal/text/strictjson"
)

// A file Data.fs.diverged-<tid> keeps the bytes that one node alone has behind the last common transaction, so that an
// operator can examine them after Data.fs itself has been cut. Its head describes it:
//
//	zodbrepl diverged 1\n
//	{"position": ..., ...}\n          a Diverged, on one line
//	raw bytes of Data.fs              from position - before on
//
// The raw bytes begin with some common bytes, as many as an end hash covers: they prove that the rest continues
// another Data.fs. When no part of Data.fs is usable, the file is the whole Data.fs, unchanged, without a head.

// Diverged is the head of a file of diverged bytes.
type Diverged struct {
	Lineage             string    `json:"lineage"` // of the history that it left; "" when not known
	Epoch               int       `json:"epoch"`   // of the node that wrote these bytes
	repository.Boundary           // the last common boundary; no increment need end there
	Before              int64     `json:"before_bytes"`   // common bytes in front of the position
	Bytes               int64     `json:"diverged_bytes"` // behind the position
	SHA256              string    `json:"sha256"`         // of all raw bytes here
	Data                string    `json:"data"`           // path of the Data.fs
	Host                string    `json:"host"`
	Saved               time.Time `json:"saved_at,omitzero"`
}

// DivergedFormat is the format of the files of diverged bytes that this program reads and writes.
const DivergedFormat = 1

const (
	DivergedExt   = ".diverged-" // and the last common tid
	ListingExt    = ".txt"       // of the listing for the operator
	BlobsExt      = ".blobs"     // of the directory of the blobs that the file names
	divergedMagic = "zodbrepl diverged "
	divergedLine  = divergedMagic + string('0'+DivergedFormat) + "\n"
	maxDiverged   = 64 << 10 // bytes of a head
)

// OpenData opens a Data.fs or a file of diverged bytes for reading; the caller closes closer. For diverged bytes, d is
// the head and f is a part with the positions of the Data.fs that it was cut from; otherwise d is nil. It returns
// fault.Corrupt when the head is damaged or of a newer zodbrepl, or when the file was cut.
func OpenData(path string) (f *filestorage.File, d *Diverged, closer io.Closer, err error) {
	osf, err := durable.Open(path, os.O_RDONLY, 0)
	if err != nil {
		return nil, nil, nil, err
	}
	if f, d, err = openData(osf, path); err != nil {
		osf.Close()
		return nil, nil, nil, err
	}
	return f, d, osf, nil
}

func openData(osf *os.File, path string) (*filestorage.File, *Diverged, error) {
	magic := make([]byte, len(divergedMagic))
	n, err := osf.ReadAt(magic, 0)
	if err != nil && err != io.EOF {
		return nil, nil, err
	}
	if string(magic[:n]) != divergedMagic {
		f, err := filestorage.NewFile(filestorage.OSFile{File: osf}, path)
		return f, nil, err
	}
	d, start, err := readDiverged(osf)
	if err != nil {
		return nil, nil, fault.New(fault.Corrupt, "%s", path).
			Because(err).
			Remedy("%s", fault.UnlessLater(err, fault.Text("copy the file again from the host on which rejoin "+
				"saved it")))
	}
	r := cutReader{r: io.NewSectionReader(osf, start, d.Before+d.Bytes), from: d.Position - d.Before}
	return filestorage.NewPart(r, path, d.Position), d, nil
}

// readDiverged returns the head of a file of diverged bytes, and the offset at which the raw bytes begin.
func readDiverged(osf *os.File) (d *Diverged, start int64, err error) {
	head := make([]byte, maxDiverged)
	n, err := osf.ReadAt(head, 0)
	if err != nil && err != io.EOF {
		return nil, 0, err
	}
	doc, known := bytes.CutPrefix(head[:n], []byte(divergedLine))
	if !known {
		line, _, _ := bytes.Cut(head[:min(n, 80)], []byte("\n"))
		number := line[min(len(line), len(divergedMagic)):]
		if format, err := strconv.Atoi(string(number)); err == nil && format > DivergedFormat {
			return nil, 0, fault.Later(nil, "diverged bytes", format, DivergedFormat)
		}
		return nil, 0, fmt.Errorf("its header is damaged: it begins with %q", line)
	}
	doc, _, whole := bytes.Cut(doc, []byte("\n"))
	d = &Diverged{}
	start = int64(len(divergedLine) + len(doc) + 1)
	doc = legacy.Diverged(doc, io.NewSectionReader(osf, start, repository.EndHashSpan))
	if err := strictjson.Decode(doc, d); err != nil || !whole {
		return nil, 0, fmt.Errorf("its header cannot be read (%v)", cmp.Or(err, io.ErrUnexpectedEOF))
	}
	fi, err := osf.Stat()
	if err != nil {
		return nil, 0, err
	}
	switch {
	case d.Validate() != nil:
		return nil, 0, fmt.Errorf("its header is damaged: %w", d.Validate())
	case d.Before < 0 || d.Before > d.Position || d.Bytes < 0:
		return nil, 0, fmt.Errorf("its header is damaged: position %d, %d bytes before it", d.Position, d.Before)
	case fi.Size() != start+d.Before+d.Bytes:
		return nil, 0, fmt.Errorf("it should have %d bytes, and has %d: it is truncated or damaged",
			start+d.Before+d.Bytes, fi.Size())
	}
	return d, start, nil
}

// cutReader reads a run of bytes at the positions that they have in a Data.fs.
type cutReader struct {
	r    *io.SectionReader
	from int64 // the first position
}

// Size implements filestorage.Reader.
func (c cutReader) Size() (int64, error) { return c.from + c.r.Size(), nil }

// ReadAt implements io.ReaderAt.
func (c cutReader) ReadAt(p []byte, pos int64) (int, error) {
	if pos < c.from {
		return 0, filestorage.ErrBeforePart
	}
	return c.r.ReadAt(p, pos-c.from)
}

// KeepDiverged copies the bytes of f from the position of d up to size to a file beside Data.fs, and returns its path.
// The file is durable and has been read back. KeepDiverged never changes an existing file: it reuses one that holds
// the same bytes, and takes another name otherwise. A crash leaves a temporary file, which the next run overwrites, or
// the complete file. The caller fills d except for EndHash, Before, Bytes and SHA256. Data.fs is never changed.
func KeepDiverged(ctx context.Context, f *filestorage.File, d Diverged, size int64) (path string, err error) {
	if d.EndHash, err = repository.HashEnd(streams.ReadTwice(f, f.Name()), d.Position); err != nil {
		return "", err
	}
	d.Before = min(d.Position, repository.EndHashSpan)
	d.Bytes = size - d.Position
	raw := func() io.Reader { return &streams.Meter{Ctx: ctx, R: f.Section(d.Position-d.Before, size)} }
	if d.SHA256, err = streams.HexSum(sha256.New(), raw()); err != nil {
		return "", err
	}
	path, there, err := d.place(ctx)
	if err != nil || there {
		return path, err
	}
	doc, err := json.Marshal(d)
	if err != nil {
		return "", err
	}
	err = durable.Write(path, d.Data, func(w io.Writer) error {
		if _, err := io.WriteString(w, divergedLine+string(doc)+"\n"); err != nil {
			return err
		}
		_, err := io.CopyBuffer(struct{ io.Writer }{w}, raw(), make([]byte, 1<<20))
		return err
	})
	if err != nil {
		return "", fault.New(nil, "saving the bytes after position %d to %s", d.Position, path).Because(err).
			Keeping("Data.fs is unchanged").
			Remedy("check the disk (free space, permissions, errors), then run rejoin again; %d bytes are needed",
				d.Bytes)
	}
	return path, d.isIn(ctx, path)
}

// place returns the path to write to; there reports whether an earlier run has already written the same bytes to it.
func (d Diverged) place(ctx context.Context) (path string, there bool, err error) {
	for n := 1; ; n++ {
		path = DivergedPath(d.Data, d.LastTID, n)
		if _, err := os.Lstat(path); errors.Is(err, fs.ErrNotExist) {
			return path, false, nil
		}
		if err := d.isIn(ctx, path); err == nil || ctx.Err() != nil {
			return path, true, errors.Join(durable.SyncDir(filepath.Dir(path)), ctx.Err())
		}
	}
}

// DivergedPath returns the path of the n-th file, counted from 1, of diverged bytes of the Data.fs at data. last is
// the last common transaction.
func DivergedPath(data string, last filestorage.TID, n int) string {
	path := data + DivergedExt + last.String()
	if n > 1 {
		path += fmt.Sprintf(".%d", n)
	}
	return path
}

var divergedName = sync.OnceValue(func() *regexp.Regexp {
	return regexp.MustCompile(`^[0-9a-f]{16}(\.[0-9]+)?$`)
})

// Saved returns the files that keep diverged bytes of the Data.fs at data, or a whole former one.
func Saved(data string) (paths []string, err error) {
	dir, err := durable.OpenDir(filepath.Dir(data))
	if err != nil {
		return nil, err
	}
	defer dir.Close()
	names, err := dir.Readdirnames(-1)
	for _, name := range names {
		tid, ok := strings.CutPrefix(name, filepath.Base(data)+DivergedExt)
		if ok && divergedName().MatchString(tid) {
			paths = append(paths, filepath.Join(filepath.Dir(data), name))
		}
	}
	return paths, err
}

// isIn fails unless the file at path has the bytes that d describes. It reads all of them.
func (d Diverged) isIn(ctx context.Context, path string) error {
	osf, err := durable.Open(path, os.O_RDONLY, 0)
	if err != nil {
		return err
	}
	defer osf.Close()
	got, start, err := readDiverged(osf)
	if err != nil {
		return err
	}
	raw := io.NewSectionReader(osf, start, got.Before+got.Bytes)
	sum, err := streams.HexSum(sha256.New(), &streams.Meter{Ctx: ctx, R: raw})
	if err == nil && (sum != d.SHA256 || got.Position != d.Position || got.Bytes != d.Bytes) {
		err = fault.New(nil, "%s does not have the bytes that were written to it", path).
			Keeping("Data.fs is unchanged").Remedy("check the disk, then run rejoin again")
	}
	return err
}
