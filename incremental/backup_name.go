package incremental

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"slices"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/internal/dirstate"
	"zodbrepl/incremental/internal/layout"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/crashpoint"
	"zodbrepl/internal/durable"
	"zodbrepl/internal/fault"
)

// place gives the stored files their names, and the increment its line in the .dat. A delta without a line is right
// for repozo, but a full without a .dat makes its -V fail, so the .dat of a full comes first: without the full nobody
// reads it.
func (b *backup) place(ctx context.Context, stamp repository.Stamp, d *history.Data) error {
	line := repository.DatLine{File: d.File, Start: d.Start, End: d.Position, MD5: d.MD5}
	if d.Blobs != nil {
		if err := b.name(ctx, b.listName(d.Blobs.File), d.Blobs.File); err != nil {
			return err
		}
	}
	if d.Empty() { // it has no other file
		crashpoint.At(ctx, "named")
		return nil
	}
	if d.Start == 0 {
		if err := b.writeDat(ctx, stamp, repository.Dat{line}); err != nil {
			return err
		}
		b.files.Chain, b.files.Dat = stamp, 0
	}
	if err := b.name(ctx, b.temporary(d.File), d.File); err != nil {
		return err
	}
	crashpoint.At(ctx, "named")
	if d.Start > 0 {
		if err := b.extendDat(ctx, line); err != nil {
			return err
		}
		crashpoint.At(ctx, "listed")
	}
	b.files.Dat += int64(len(line.String()))
	return nil
}

// name gives a temporary file of this run its name.
func (b *backup) name(ctx context.Context, temp, file string) error {
	err := b.change(func() error { return b.Repository.Publish(ctx, temp, file) })
	if errors.Is(err, backend.ErrExists) {
		return b.notAlone(b.Repository.Path(file) + " appeared")
	}
	if err != nil {
		return b.unwritable(err)
	}
	b.named = append(b.named, b.Repository.Path(file))
	return nil
}

// withdraw takes back what place did. Data.fs has all that the increment held.
func (b *backup) withdraw(ctx context.Context, d *history.Data) error {
	if d.Start == 0 {
		b.named = append(b.named, b.Repository.Path(string(repository.StampOf(d.File))+layout.DatExt))
	} else if err := b.extendDat(context.WithoutCancel(ctx)); err != nil {
		return err // the next run publishes the increment
	}
	if d.Blobs != nil && slices.Contains(b.named, b.Repository.Path(d.Blobs.File)) {
		if err := b.keepList(ctx, d.Blobs.File); err != nil {
			return err
		}
	}
	return errors.Join(durable.Remove(b.named...), b.removeTemporary(d))
}

// writeDat replaces the .dat of a chain as a whole.
func (b *backup) writeDat(ctx context.Context, chain repository.Stamp, lines repository.Dat) error {
	b.announce()
	if b.repo != nil {
		b.repo.ForgetDat(chain)
	}
	err := b.change(func() error {
		return backend.WriteFile(ctx, b.Repository, string(chain)+layout.DatExt, lines.Bytes())
	})
	if err != nil {
		return b.unwritable(err)
	}
	crashpoint.At(ctx, "listed")
	return nil
}

// extendDat makes lines the end of the newest chain's .dat, behind what this run has found there.
func (b *backup) extendDat(ctx context.Context, lines ...repository.DatLine) error {
	err := b.Repository.Extend(ctx, string(b.files.Chain)+layout.DatExt, b.files.Dat, repository.Dat(lines).Bytes())
	if !errors.Is(err, fs.ErrPermission) {
		return b.unwritable(err)
	}
	// It is of another account, which ships into this repository. In the directory, this one may replace it.
	there, err := repository.ReadDat(ctx, b.Repository, b.files.Chain)
	if err != nil {
		return err
	}
	return b.writeDat(ctx, b.files.Chain, append(there, lines...))
}

// mustBeAlone refuses to continue a chain that repozo has continued since this run has looked.
func (b *backup) mustBeAlone() error {
	dat := b.Repository.Path(string(b.files.Chain) + layout.DatExt)
	if fi, err := os.Stat(dat); err != nil {
		return b.unwritable(err)
	} else if fi.Size() != b.files.Dat {
		return b.notAlone(dat + " was changed")
	}
	return nil
}

func (b *backup) notAlone(what string) error {
	return fault.New(nil, "%s while an increment was made: another program writes to the repository", what).
		Keeping("every earlier increment is unchanged; nothing new was published").
		Remedy("find and stop that program")
}

// change runs a change of the repository's own directory or its log. Their state stays known, unless somebody else has
// changed them.
func (b *backup) change(do func() error) error {
	was, err := dirstate.Of(b.Repository)
	known := err == nil && was == b.files.State
	b.files.State = dirstate.State{}
	if err = do(); err == nil && known {
		b.files.State = dirstate.Mark(b.Repository)
	}
	return err
}
