package repository

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"

	"zodbrepl/filestorage/patch"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/codec"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/streams"
	"zodbrepl/internal/sys/durable"
)

// patchMemory is how many bytes of the patches of a stack stay in memory. The others wait in temporary files: a server
// would not keep all of them open while the base is read.
const patchMemory = 8 << 20

// stack is a full backup that is stored as a patch, with the patches that it rests on.
type stack struct {
	src  backend.Source
	own  *earlier // nil: none
	jobs int

	fulls   []Increment // the oldest first
	patches []io.Reader // of them, verified
	bases   []*base     // of them; nil until it is needed
	rootIn  backend.Source

	inMemory int64
	spooled  []*os.File
}

// copyPatched is Copy for a file that is open, and a patch.
func (i Increment) copyPatched(ctx context.Context, src backend.Source, file storedFile, w io.Writer, jobs int) error {
	s := &stack{src: src, rootIn: src, own: i.own, jobs: jobs}
	defer s.close()
	err := s.add(ctx, i, file)
	for more := true; more && err == nil; {
		more, err = s.descend(ctx)
	}
	if err != nil {
		return err
	}
	out := &streams.Sink{W: w}
	wrong, err := s.result(ctx, i, out)
	switch {
	case wrong != nil && s.own != nil:
		return s.own.differs(wrong)
	case wrong != nil:
		return cmp.Or(s.damageInBase(ctx), i.CorruptError(src.String(), wrong))
	case errors.Is(out.Err, fault.Corrupt) && s.own == nil: // the reader has noticed it first
		return cmp.Or(s.damageInBase(ctx), err)
	}
	return err
}

func (s *stack) close() {
	for _, f := range s.spooled {
		f.Close()
	}
}

// add reads a patch to the bottom of the stack, and verifies its stored bytes.
func (s *stack) add(ctx context.Context, full Increment, file storedFile) error {
	where, size := s.src.String(), int64(patch.MaxSize)
	if len(s.fulls) == patch.MaxDepth {
		return full.CorruptError(where, fmt.Errorf("more than %d patches rest on one another", patch.MaxDepth))
	}
	if full.Entry != nil {
		full.form, size = patchForm, full.patch().StoredSize
	}
	in := &streams.Meter{Ctx: ctx, R: io.LimitReader(file, size+1), Sum: sha256.New()}
	content, err := s.hold(in, size)
	if in.Err != nil {
		return full.readError(where, in, err)
	} else if err != nil {
		return fault.New(nil, "cannot keep the patch %s in a temporary file: %s", full.File, err).
			Remedy("set TMPDIR to a writable directory with free space")
	}
	if err := full.checkStored(where, in.N, in.Sum); err != nil {
		return err
	}
	if h, err := patch.ReadHeader(io.NewSectionReader(content, 0, in.N)); err != nil || h.Size != full.End {
		return full.CorruptError(where, errors.New("the header of the patch is damaged"))
	}
	if full.Entry != nil { // else nothing has verified it yet
		file.markVerified()
	}
	s.fulls = slices.Insert(s.fulls, 0, full)
	s.bases = slices.Insert(s.bases, 0, nil)
	s.patches = slices.Insert(s.patches, 0, io.Reader(io.NewSectionReader(content, 0, in.N)))
	return nil
}

// hold reads a file of about that size.
func (s *stack) hold(in io.Reader, size int64) (io.ReaderAt, error) {
	if s.inMemory+size <= patchMemory {
		s.inMemory += size
		b := bytes.NewBuffer(make([]byte, 0, size+1+bytes.MinRead))
		_, err := b.ReadFrom(in)
		return bytes.NewReader(b.Bytes()), err
	}
	f, err := durable.CreateUnnamed(os.TempDir())
	if err == nil {
		s.spooled = append(s.spooled, f)
		_, err = io.Copy(f, in)
	}
	return f, err
}

// baseAt returns the base of one of the fulls.
func (s *stack) baseAt(ctx context.Context, level int) *base {
	if s.bases[level] == nil {
		s.bases[level] = s.fulls[level].openBase(ctx, s.src)
	}
	return s.bases[level]
}

// descend adds the full backup on which the stack rests, if that is a patch too.
func (s *stack) descend(ctx context.Context) (isAdded bool, _ error) {
	if s.own.hasBaseOf(s.fulls[0]) {
		return false, nil
	}
	full, err := s.baseAt(ctx, 0).first(ctx)
	if err != nil || !full.mayBePatch() {
		return false, err
	}
	if one := full.soleSource(ctx, s.src); one != nil {
		s.rootIn = one
		return false, nil
	}
	full.own = s.own
	file, err := full.openForm(ctx, s.src)
	if err != nil {
		return false, err
	}
	defer file.Close()
	if !file.isPatch {
		return false, nil
	}
	return true, s.add(ctx, full, file)
}

// result writes the raw bytes of the top of the stack, and hashes them on another core. wrong is why they are not the
// recorded ones.
func (s *stack) result(ctx context.Context, top Increment, w io.Writer) (wrong, err error) {
	raw, stop := streams.Produce(ctx, s.apply)
	defer stop()
	sum, check := top.rawSum()
	if _, err = streams.FanOut(raw, slabsDecoded/2, w, sum); errors.Is(err, patch.ErrMisfit) {
		return err, nil
	} else if err != nil {
		return nil, err
	}
	return check(), nil
}

func (s *stack) apply(ctx context.Context, w io.Writer) error {
	into, err := patch.NewStack(w, s.patches...)
	for level := 0; level < len(s.fulls) && err == nil; level++ {
		if err = s.copyBase(ctx, level, into, false); err == nil {
			err = into.Next()
		}
	}
	return err
}

// copyBase writes the part of a patch's base that is not the result of the patch below it. The hash of the last result
// makes that of the whole file needless, except to locate damage.
func (s *stack) copyBase(ctx context.Context, level int, w io.Writer, hashesRoot bool) error {
	full, done := s.fulls[level], int64(0)
	if level > 0 {
		done = s.fulls[level-1].End
	} else if s.own.hasBaseOf(full) {
		done = s.own.end
		if err := s.own.copy(ctx, 0, done, w); err != nil {
			return err
		}
	}
	if p := full.patch(); p != nil && done == p.Boundary.Position {
		return nil
	}
	incs, err := s.baseAt(ctx, level).increments(ctx)
	if err != nil {
		return err
	}
	incs = slices.DeleteFunc(incs, func(inc Increment) bool { return inc.End <= done })
	fetch := func(ctx context.Context, inc Increment) func(context.Context, io.Writer) error {
		if inc.Start > 0 {
			return inc.Fetch(ctx, s.src, s.jobs)
		}
		inc.isUnhashed = !hashesRoot && inc.codec != codec.None{}
		return inc.Fetch(ctx, s.rootIn, s.jobs)
	}
	for _, raw := range streams.Ahead(ctx, slices.Values(incs), FetchAheadOf(s.src, incs), fetch) {
		if err := raw(ctx, w); err != nil {
			return err
		}
	}
	return ctx.Err()
}

// damageInBase returns the error of the first file that does not have its hash. Wrong bytes derail a patch before the
// end of their file shows them.
func (s *stack) damageInBase(ctx context.Context) (err error) {
	for level := 0; level < len(s.fulls) && err == nil; level++ {
		err = s.copyBase(ctx, level, io.Discard, true)
	}
	return err
}

// storedFile is the open file of an increment.
type storedFile struct {
	io.Reader
	opened  io.ReadCloser // from which Reader reads
	isPatch bool
}

func (f storedFile) Close() error { return f.opened.Close() }

func (f storedFile) markVerified() { streams.MarkVerified(f.opened) }

// openForm opens the file, and finds out its form. With an earlier Data.fs it prefers a patch to the whole file.
func (i Increment) openForm(ctx context.Context, src backend.Source) (f storedFile, err error) {
	var r io.ReadCloser
	if i.own != nil {
		r, err = src.Open(ctx, i.PatchFile())
	}
	if i.own == nil || err != nil {
		r, err = i.open(ctx, src)
	}
	f.Reader = r
	f.opened = r
	if err == nil && i.mayBePatch() {
		f.Reader, f.isPatch = patch.Detect(r)
	}
	return f, err
}
