// Package patchmaker derives the patch of a full backup while that is being compressed, and applies it once. A patch
// that it returns is durable, and has given the bytes of the full backup as it was read back from its file.
package patchmaker

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"io"
	"os"

	"zodbrepl/filestorage/patch"
	"zodbrepl/incremental/history"
	"zodbrepl/internal/streams"
)

// ErrTooLarge is the error for a patch that saves too little to depend on a base.
var ErrTooLarge = errors.New("the patch exceeds a quarter of the whole file, or 256 MiB")

// Base returns a reader of the raw bytes of the base. It is called twice.
type Base func(context.Context) (_ io.Reader, stop func())

// Job is a patch that is being made.
type Job struct {
	file   *os.File
	cancel func()
	done   chan struct{}

	steps  *io.SectionReader
	tried  history.Hash // of the steps that were applied
	result patch.Header
	err    error
}

// Start begins to write a patch into an empty file, which is open for reading too.
func Start(ctx context.Context, file *os.File, base Base, packed *io.SectionReader) *Job {
	j := &Job{file: file, done: make(chan struct{}), result: patch.Header{Size: packed.Size()}}
	ctx, j.cancel = context.WithCancel(ctx)
	go func() {
		defer close(j.done)
		if j.err = j.derive(ctx, base, packed); j.err == nil {
			j.err = j.apply(ctx, base)
		}
	}()
	return j
}

// Stop ends the work, and closes the file.
func (j *Job) Stop() {
	j.cancel()
	<-j.done
	j.file.Close()
}

const header = int64(patch.HeaderSize)

func (j *Job) derive(ctx context.Context, base Base, packed *io.SectionReader) error {
	old, stop := base(ctx)
	defer stop()
	out := &limited{w: io.NewOffsetWriter(j.file, header), most: min(patch.MaxSize, packed.Size()/4) - header}
	buffered := bufio.NewWriterSize(out, 64<<10)
	err := cmp.Or(patch.Derive(buffered, old, &streams.Meter{Ctx: ctx, R: packed}), buffered.Flush())
	j.steps = io.NewSectionReader(j.file, header, out.n)
	return err
}

func (j *Job) apply(ctx context.Context, base Base) error {
	old, stop := base(ctx)
	defer stop()
	var tree streams.Tree
	steps := sha256.New()
	stored := io.MultiReader(bytes.NewReader(j.result.Bytes()), io.TeeReader(j.steps, steps))
	stack, err := patch.NewStack(&tree, stored)
	if err == nil {
		_, err = io.CopyBuffer(stack, old, make([]byte, 256<<10))
	}
	if err == nil {
		err = stack.Next()
	}
	j.result.Tree, j.tried = tree.Sum(), history.Hash(steps.Sum(nil))
	return err
}

// Finish waits for the patch, compares its result with the stored full backup, and returns its size and its hash.
func (j *Job) Finish(full *history.Data) (size int64, sum history.Hash, err error) {
	<-j.done
	switch size = header + j.steps.Size(); {
	case j.err != nil:
		return 0, sum, j.err
	case j.result.Tree != full.RawTreeSHA256:
		return 0, sum, errors.New("the patch does not give the bytes of the full backup")
	case size > full.StoredSize/4:
		return 0, sum, ErrTooLarge
	}
	all, steps := sha256.New(), sha256.New()
	_, err = io.MultiWriter(all, io.NewOffsetWriter(j.file, 0)).Write(j.result.Bytes())
	if err == nil {
		_, err = io.Copy(io.MultiWriter(all, steps), io.NewSectionReader(j.steps.Outer()))
	}
	if err == nil && history.Hash(steps.Sum(nil)) != j.tried {
		err = errors.New("two reads of the patch differ")
	}
	return size, history.Hash(all.Sum(nil)), cmp.Or(err, j.file.Sync())
}

// limited fails with ErrTooLarge.
type limited struct {
	w       io.Writer
	n, most int64
}

func (l *limited) Write(p []byte) (int, error) {
	if l.n += int64(len(p)); l.n > l.most {
		return 0, ErrTooLarge
	}
	return l.w.Write(p)
}
