package auditstate

import (
	"bufio"
	"context"
	"crypto/sha256"
	"encoding/gob"
	"errors"
	"io"
	"os"
	"path"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/history"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/streams"
	"zodbrepl/internal/sys/durable"
)

// SaveParts is Save for a large value, which takes the memory of one part to encode. The caller holds a lock.
func SaveParts(ctx context.Context, store backend.Dir, name string, parts []any) error {
	if err := store.MakeDir(ctx, path.Dir(name)); err != nil {
		return err
	}

	return saveLarge(ctx, store, name, func(out *bufio.Writer) error {
		encoder := gob.NewEncoder(out)
		for _, part := range parts {
			if err := encoder.Encode(part); err != nil {
				return err
			}
		}
		return nil
	})
}

// LoadParts reads what SaveParts has stored, into pointers.
func LoadParts(ctx context.Context, store backend.Dir, name string, parts []any) error {
	f, err := store.OpenAt(ctx, name)
	if err != nil {
		return err
	}
	defer f.Close()

	content, err := verifiedContent(ctx, f)
	if err != nil {
		return err
	}

	decoder := gob.NewDecoder(content)
	for _, part := range parts {
		if err := decoder.Decode(part); err != nil {
			return err
		}
	}
	return nil
}

// saveLarge replaces a file with some content, followed by its hash. A crash leaves the old file or the new one. The
// callers hold a lock, since they share the temporary file.
func saveLarge(ctx context.Context, store backend.Dir, name string, write func(*bufio.Writer) error) error {
	f, err := store.CreateTemp(name)
	if err != nil {
		return err
	}
	if err = writeHashed(f, write); err == nil {
		err = f.Sync()
	}
	if err = errors.Join(err, f.Close()); err == nil {
		err = store.Replace(ctx, name)
	}
	if err != nil {
		_ = durable.Remove(store.Path(name + durable.TempSuffix))
	}
	return err
}

func writeHashed(f io.Writer, write func(*bufio.Writer) error) error {
	sum := sha256.New()
	out := bufio.NewWriterSize(io.MultiWriter(f, sum), 64<<10)
	if err := write(out); err != nil {
		return err
	}
	if err := out.Flush(); err != nil {
		return err
	}

	_, err := f.Write(sum.Sum(nil))
	return err
}

// verifiedContent returns the content of a file of saveLarge. The error is fault.Corrupt if it has another hash.
func verifiedContent(ctx context.Context, f *os.File) (*io.SectionReader, error) {
	fi, err := f.Stat()
	if err != nil {
		return nil, err
	}

	size := max(fi.Size()-sha256.Size, 0)
	content := &streams.Meter{Ctx: ctx, R: io.NewSectionReader(f, 0, size), Sum: sha256.New()}
	if _, err := io.Copy(io.Discard, content); err != nil {
		return nil, err
	}

	var sum history.Hash
	if _, err := f.ReadAt(sum[:], size); err != nil || sum != history.Hash(content.Sum.Sum(nil)) {
		return nil, fault.Corrupt
	}
	return io.NewSectionReader(f, 0, size), nil
}
