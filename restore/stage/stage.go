// Package stage builds a Data.fs beside the one that it replaces, and swaps it in.
//
// It promises that the name holds the whole old file or the whole new one, durable, never beside the index of the
// other. The new file has the rights of the old one. What a crash leaves:
//
//	while it is built   the old file; <data><ext>, perhaps <data>.index.tmp too; the next run removes them
//	unindexed           the same, but the old index is gone: FileStorage scans the file
//	after Swap          the new file without an index; perhaps <data>.index.tmp
//	after PlaceIndex    the new file and its index
package stage

import (
	"bufio"
	"context"
	"errors"
	"os"

	"zodbrepl/filestorage"
	"zodbrepl/incremental/finding"
	"zodbrepl/internal/sys/crashpoint"
	"zodbrepl/internal/sys/durable"
	"zodbrepl/internal/sys/lowimpact"
)

// File is a Data.fs that is being built. Its bytes are written from the beginning to the end.
type File struct {
	*bufio.Writer // many increments are small
	// Damage is that of the chain that the file is built from, if it is known to have any. It becomes a finding.
	Damage error

	out        *lowimpact.Writer
	f          *os.File
	data, path string
	index      string // the file of the index that is staged; "": none is
}

// gathered is how many bytes of small writes become one.
const gathered = 256 << 10

// Create begins the file <data><ext>, which will replace data.
func Create(data, ext string) (*File, error) {
	f, err := durable.Create(data + ext)
	if err != nil {
		return nil, err
	}
	out := lowimpact.Open(f).KeepingWriter()
	return &File{Writer: bufio.NewWriterSize(out, gathered), out: out, f: f, data: data, path: f.Name()}, nil
}

// IndexTemp returns the name under which the index of a Data.fs is staged.
func IndexTemp(data string) string { return data + ".index" + durable.TempSuffix }

// Finish makes the file durable, and, unless it is nil, an index of it up to the position end. Data.fs is unchanged.
func (s *File) Finish(index *filestorage.Index, end int64) error {
	if err := durable.InheritForServer(s.f, s.data); err != nil {
		return err
	}
	if err := s.Flush(); err != nil {
		return err
	}
	if err := s.out.Sync(); err != nil || index == nil {
		return err
	}
	return s.stageIndex(index, end)
}

func (s *File) stageIndex(index *filestorage.Index, end int64) error {
	f, err := durable.Create(IndexTemp(s.data))
	if err != nil {
		return err
	}
	defer f.Close()
	s.index = f.Name()
	if err := filestorage.WriteIndex(f, index, end); err != nil {
		return err
	}
	if err := durable.Inherit(f, s.data); err != nil {
		return err
	}
	return f.Sync()
}

// Swap puts the finished file in the place of Data.fs. After an error the old file or the new one is there, whole,
// perhaps without its index.
func (s *File) Swap(ctx context.Context) error {
	if s.Damage != nil {
		found := finding.New(finding.AlteredData, finding.Broad, s.data, s.Damage)
		if errors.As(s.Damage, new(*filestorage.CorruptError)) { // no comparison with the backup may clear it
			found.Kind = finding.DamagedData
		}
		if err := finding.Open(ctx, s.data, nil).Add(ctx, found); err != nil {
			return err
		}
	}
	// The old index must not meet the new file: FileStorage reads a few records only before it trusts it.
	if err := durable.Remove(s.data + ".index"); err != nil {
		return err
	}
	crashpoint.At(ctx, "unindexed")
	if err := durable.Rename(s.path, s.data); err != nil {
		return err
	}
	if s.Damage == nil {
		_ = finding.ClearRebuilt(ctx, s.data) // a finding that stays is reported with the command that clears it
	}
	return nil
}

// PlaceIndex gives the staged index its name, after Swap.
func (s *File) PlaceIndex() error { return durable.Rename(s.index, s.data+".index") }

// End closes the file. When *failed is an error, it removes what was not swapped in.
func (s *File) End(failed *error) {
	s.out.Close()
	s.f.Close()
	if *failed == nil {
		return
	}
	_ = durable.Remove(s.path)
	if s.index != "" {
		_ = durable.Remove(s.index)
	}
}
